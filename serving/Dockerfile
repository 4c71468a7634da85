# MLServer with the runtime of Sluice: `mlserver` of Seldon Core 2, `SLUICE_SERVER` of Seldon Core 1.
# Build from the root of the repository:
#   docker build -f serving/Dockerfile --tag sluice-serving:0.1.0 .
ARG BASE_IMAGE=python:3.11-slim-bookworm

FROM ${BASE_IMAGE} AS build
ENV UV_PROJECT_ENVIRONMENT=/opt/sluice \
    UV_CACHE_DIR=/var/cache/uv \
    UV_COMPILE_BYTECODE=1 \
    UV_LINK_MODE=copy \
    UV_PYTHON_DOWNLOADS=never \
    SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
COPY tools/images/uv.txt /tmp/
RUN pip install --quiet --no-cache-dir --root-user-action ignore --require-hashes --requirement /tmp/uv.txt
WORKDIR /src
COPY package/pyproject.toml package/
COPY ledger/pyproject.toml ledger/
COPY serving/pyproject.toml serving/uv.lock serving/
RUN --mount=type=cache,target=/var/cache/uv \
    uv sync --quiet --frozen --no-dev --project serving --all-extras --no-install-local
COPY package/ package/
COPY ledger/ ledger/
COPY serving/ serving/
RUN --mount=type=cache,target=/var/cache/uv \
    uv sync --quiet --frozen --no-dev --project serving --all-extras --no-editable

FROM ${BASE_IMAGE}
RUN useradd --uid 65532 --no-create-home --home-dir /tmp --shell /usr/sbin/nologin sluice && \
    install --directory --owner sluice --group sluice /var/lib/sluice/spool
COPY --from=build /opt/sluice/ /opt/sluice/
ENV PATH=/opt/sluice/bin:$PATH \
    HOME=/tmp \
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
ARG VERSION=0.1.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="sluice-serving" \
      org.opencontainers.image.description="Serves model packages by MLServer" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
EXPOSE 9000 9500 8082
# Seldon says by MLSERVER_MODELS_DIR where the models are
CMD ["sh", "-c", "exec mlserver start \"$MLSERVER_MODELS_DIR\""]
