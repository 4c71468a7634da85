# Serves model packages under Seldon Core 1 with `protocol: seldon`. Build from the root of the repository:
#   docker build -f serving-v1/Dockerfile --tag sluice-serving-v1:0.1.0 .
# Two environments, because what seldon-core 1.17 pins cannot load the models: the wrapper asks a worker.
ARG BASE_IMAGE=python:3.11-slim-bookworm

FROM ${BASE_IMAGE} AS build
ENV UV_CACHE_DIR=/var/cache/uv \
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
COPY serving-v1/pyproject.toml serving-v1/uv.lock serving-v1/
ARG WORKER=/opt/sluice/serving WRAPPER=/opt/sluice/serving-v1
RUN --mount=type=cache,target=/var/cache/uv \
    UV_PROJECT_ENVIRONMENT=$WORKER uv sync --quiet --frozen --no-dev --project serving --all-extras --no-install-local && \
    UV_PROJECT_ENVIRONMENT=$WRAPPER uv sync --quiet --frozen --no-dev --project serving-v1 --no-install-local
COPY package/ package/
COPY ledger/ ledger/
COPY serving/ serving/
COPY serving-v1/ serving-v1/
RUN --mount=type=cache,target=/var/cache/uv \
    UV_PROJECT_ENVIRONMENT=$WORKER uv sync --quiet --frozen --no-dev --project serving --all-extras --no-editable && \
    UV_PROJECT_ENVIRONMENT=$WRAPPER uv sync --quiet --frozen --no-dev --project serving-v1 --no-editable

FROM ${BASE_IMAGE}
RUN useradd --uid 65532 --no-create-home --home-dir /tmp --shell /usr/sbin/nologin sluice && \
    install --directory --owner sluice --group sluice /var/lib/sluice/spool
COPY --from=build /opt/sluice/ /opt/sluice/
ENV PATH=/opt/sluice/serving-v1/bin:$PATH \
    HOME=/tmp \
    LANG=C.UTF-8 \
    ORT_DISABLE_TELEMETRY=1 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1 \
    SLUICE_SPOOL=/var/lib/sluice/spool \
    SLUICE_WORKER_PYTHON=/opt/sluice/serving/bin/python
WORKDIR /tmp
USER 65532:65532
ARG VERSION=0.1.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="sluice-serving-v1" \
      org.opencontainers.image.description="Serves model packages under Seldon Core 1" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
EXPOSE 9000 5000 6000
ENTRYPOINT ["sluice-serve-v1"]
