# The MLflow server, with PostgreSQL and S3 support. Build from the root of the repository:
#   docker build -f tools/images/mlflow/Dockerfile --tag sluice-mlflow:0.5.0 .
ARG BASE_IMAGE=python:3.11-slim-bookworm

FROM ${BASE_IMAGE} AS uv
COPY tools/images/slim.py tools/images/sync tools/images/uv.txt /uv/
RUN pip install --quiet --no-cache-dir --root-user-action ignore --target /uv --require-hashes --requirement /uv/uv.txt

# Libraries are installed in place, in layers that images share: see docs/operations/images.md.
FROM ${BASE_IMAGE}
RUN useradd --uid 65532 --no-create-home --home-dir /tmp --shell /usr/sbin/nologin sluice && \
    python -c "import compileall, sysconfig; compileall.compile_dir(sysconfig.get_path('stdlib'), quiet=2)"
# Buildah 1.28 can mount a cached stage only if something is also copied from it.
COPY --from=uv /uv/uv.txt /usr/share/sluice/
COPY tools/images/mlflow/pyproject.toml tools/images/mlflow/uv.lock /usr/share/sluice/
RUN --mount=type=cache,target=/var/cache/uv --mount=type=bind,from=uv,source=/uv,target=/uv \
    /uv/sync --project /usr/share/sluice
ENV PATH=/opt/sluice/bin:$PATH \
    HOME=/tmp \
    USER=sluice \
    LANG=C.UTF-8 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONSAFEPATH=1 \
    PYTHONUNBUFFERED=1 \
    MLFLOW_HOST=0.0.0.0 \
    MLFLOW_PORT=5000 \
    MLFLOW_WORKERS=1 \
    MLFLOW_SERVER_ENABLE_JOB_EXECUTION=false
WORKDIR /tmp
USER 65532:65532
ARG VERSION=0.5.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="sluice-mlflow" \
      org.opencontainers.image.description="The MLflow server, for PostgreSQL and S3" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
EXPOSE 5000
ENTRYPOINT ["mlflow", "server"]
