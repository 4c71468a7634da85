# MLServer with Sluice's runtime: `mlserver` of Seldon Core 2, `SLUICE_SERVER` of Seldon Core 1.
# Build from the root of the repository:
#   docker build -f packages/serving/Dockerfile --tag sluice-serving:0.5.0 .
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
RUN --mount=type=cache,target=/var/cache/uv \
    /uv/sync --only-install-local --project packages/serving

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
COPY --from=build /opt/sluice/ /opt/sluice/
ENV PATH=/opt/sluice/bin:$PATH \
    HOME=/tmp \
    USER=sluice \
    LANG=C.UTF-8 \
    ORT_DISABLE_TELEMETRY=1 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONSAFEPATH=1 \
    PYTHONUNBUFFERED=1 \
    MLSERVER_MODELS_DIR=/mnt/models \
    MLSERVER_HTTP_PORT=9000 \
    MLSERVER_GRPC_PORT=9500 \
    MLSERVER_METRICS_PORT=8082 \
    MLSERVER_MODEL_REPOSITORY_IMPLEMENTATION=sluice_serving.repository.PackageRepository \
    MLSERVER_PARALLEL_WORKERS=0 \
    SLUICE_LINGER_SECONDS=60 \
    SLUICE_SPOOL=/var/lib/sluice/spool
WORKDIR /tmp
USER 65532:65532
ARG VERSION=0.5.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="sluice-serving" \
      org.opencontainers.image.description="Serves model packages with MLServer" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
EXPOSE 9000 9500 8082
# Seldon sets MLSERVER_MODELS_DIR to the location of the models
CMD ["sh", "-c", "exec python -m sluice_serving.package_server \"$MLSERVER_MODELS_DIR\""]
