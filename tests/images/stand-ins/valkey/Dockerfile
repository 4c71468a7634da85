# Replaces valkey/valkey when no registry is reachable. Uses the build that tools/valkey.sh installs.
ARG BASE_IMAGE=python:3.11-slim-bookworm

FROM ${BASE_IMAGE}
COPY files/ /usr/local/
RUN ldconfig && valkey-server --version && valkey-cli --version
USER 999:999
EXPOSE 6379
CMD ["valkey-server"]
