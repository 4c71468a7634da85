# The operator: watches ModelDeployments and moves traffic. Build from the root of the repository:
#   docker build -f operator/Dockerfile --tag sluice-operator:0.5.0 .
ARG BASE_IMAGE=python:3.11-slim-bookworm

FROM ${BASE_IMAGE} AS uv
COPY tools/images/slim.py tools/images/sync tools/images/uv.txt /uv/
RUN pip install --quiet --no-cache-dir --root-user-action ignore --target /uv --require-hashes --requirement /uv/uv.txt

# Sluice's own packages.
FROM uv AS build
WORKDIR /src
COPY pyproject.toml uv.lock ./
COPY packages/base/ packages/base/
COPY packages/ledger/ packages/ledger/
COPY packages/kube/ packages/kube/
COPY packages/core/ packages/core/
COPY packages/judge/ packages/judge/
COPY operator/ operator/
RUN --mount=type=cache,target=/var/cache/uv \
    /uv/sync --only-install-workspace --package sluice-operator --extra cluster

# Libraries are installed in place, in layers that images share: see docs/operations/images.md.
FROM ${BASE_IMAGE}
RUN useradd --uid 65532 --no-create-home --home-dir /tmp --shell /usr/sbin/nologin sluice && \
    python -c "import compileall, sysconfig; compileall.compile_dir(sysconfig.get_path('stdlib'), quiet=2)"
# Buildah 1.28 can mount a cached stage only if something is also copied from it.
COPY --from=uv /uv/uv.txt /usr/share/sluice/
COPY pyproject.toml uv.lock /usr/share/sluice/
RUN --mount=type=cache,target=/var/cache/uv --mount=type=bind,from=uv,source=/uv,target=/uv \
    /uv/sync --project /usr/share/sluice --no-install-workspace --package sluice-operator --extra cluster
COPY --from=build /opt/sluice/ /opt/sluice/
ENV PATH=/opt/sluice/bin:$PATH \
    HOME=/tmp \
    USER=sluice \
    LANG=C.UTF-8 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONSAFEPATH=1 \
    PYTHONUNBUFFERED=1
WORKDIR /tmp
USER 65532:65532
ARG VERSION=0.5.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="sluice-operator" \
      org.opencontainers.image.description="Watches ModelDeployments and moves their traffic" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
EXPOSE 8080 8081
ENTRYPOINT ["python", "-m", "sluice_operator.controller"]
