# Serves model packages under Seldon Core 1 with `protocol: seldon`. Build from the root of the repository:
#   docker build -f packages/serving-v1/Dockerfile --tag sluice-serving-v1:0.5.0 .
# The libraries that seldon-core 1.17 pins cannot load the models, so the wrapper calls a worker in a second environment.
ARG BASE_IMAGE=python:3.11-slim-bookworm

FROM ${BASE_IMAGE} AS uv
COPY tools/images/slim.py tools/images/sync tools/images/uv.txt /uv/
RUN pip install --quiet --no-cache-dir --root-user-action ignore --target /uv --require-hashes --requirement /uv/uv.txt

# Sluice's own packages.
FROM uv AS build
WORKDIR /src
COPY packages/base/ packages/base/
COPY packages/package/ packages/package/
COPY packages/ledger/ packages/ledger/
COPY packages/features/ packages/features/
COPY packages/serving/ packages/serving/
COPY packages/serving-v1/ packages/serving-v1/
RUN --mount=type=cache,target=/var/cache/uv \
    /uv/sync --only-install-local --project packages/serving && \
    UV_PROJECT_ENVIRONMENT=/opt/sluice/serving-v1 /uv/sync --only-install-local --project packages/serving-v1

# Libraries are installed in place, in layers that images share: see docs/operations/images.md.
FROM ${BASE_IMAGE}
RUN useradd --uid 65532 --no-create-home --home-dir /tmp --shell /usr/sbin/nologin sluice && \
    python -c "import compileall, sysconfig; compileall.compile_dir(sysconfig.get_path('stdlib'), quiet=2)"
# Buildah 1.28 can mount a cached stage only if something is also copied from it.
COPY --from=uv /uv/uv.txt /usr/share/sluice/
COPY packages/serving/pyproject.toml packages/serving/uv.lock /usr/share/sluice/serving/
# LightGBM needs the system's OpenMP library, which slim base images lack, so it gets scikit-learn's copy.
RUN --mount=type=cache,target=/var/cache/uv --mount=type=bind,from=uv,source=/uv,target=/uv \
    /uv/sync --project /usr/share/sluice/serving --all-extras \
    --only-install-package=numpy --only-install-package=scipy --only-install-package=pandas \
    --only-install-package=scikit-learn --only-install-package=onnxruntime \
    --only-install-package=lightgbm --only-install-package=xgboost-cpu && \
    ln -s /opt/sluice/lib/python3.11/site-packages/scikit_learn.libs/libgomp-*.so.* /usr/lib/libgomp.so.1
RUN --mount=type=cache,target=/var/cache/uv --mount=type=bind,from=uv,source=/uv,target=/uv \
    /uv/sync --project /usr/share/sluice/serving --all-extras --no-install-local && \
    install --directory --owner sluice --group sluice /var/lib/sluice/spool
COPY packages/serving-v1/pyproject.toml packages/serving-v1/uv.lock /usr/share/sluice/serving-v1/
RUN --mount=type=cache,target=/var/cache/uv --mount=type=bind,from=uv,source=/uv,target=/uv \
    UV_PROJECT_ENVIRONMENT=/opt/sluice/serving-v1 /uv/sync --project /usr/share/sluice/serving-v1 --no-install-local
COPY --from=build /opt/sluice/ /opt/sluice/
ENV PATH=/opt/sluice/serving-v1/bin:$PATH \
    HOME=/tmp \
    USER=sluice \
    LANG=C.UTF-8 \
    ORT_DISABLE_TELEMETRY=1 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1 \
    SLUICE_SPOOL=/var/lib/sluice/spool \
    SLUICE_WORKER_PYTHON=/opt/sluice/bin/python
WORKDIR /tmp
USER 65532:65532
ARG VERSION=0.5.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="sluice-serving-v1" \
      org.opencontainers.image.description="Serves model packages under Seldon Core 1" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
EXPOSE 9000 5000 6000
ENTRYPOINT ["sluice-serve-v1"]
