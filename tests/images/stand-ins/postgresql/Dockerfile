# Replaces postgres:15 when no registry is reachable. Uses Debian's PostgreSQL, without an entrypoint.
ARG BASE_IMAGE=python:3.11-slim-bookworm

FROM ${BASE_IMAGE}
# The UID and GID match those in the original image. Packages are only extracted, because configuring them
# would create a database cluster and certificates. The JIT compiler is omitted, because it needs 130 MB of LLVM.
RUN --mount=type=cache,target=/var/lib/apt/lists \
    groupadd --system --gid 999 postgres && \
    useradd --system --uid 999 --gid 999 --home-dir /var/lib/postgresql postgres && \
    apt-get update -qq && \
    cd /tmp && \
    apt-get download -qq postgresql-15 postgresql-client-15 libpq5 libicu72 libldap-2.5-0 libsasl2-2 libxml2 \
      libnss-wrapper && \
    for package in *.deb; do \
      dpkg-deb --fsys-tarfile "$package" | \
      tar -x -C / --keep-directory-symlink --exclude=bitcode --exclude='llvmjit*' \
        --exclude=./usr/share/doc --exclude=./usr/share/locale --exclude=man || exit; \
    done && \
    ldconfig && \
    rm -rf ./*.deb /var/cache/apt && \
    /usr/lib/postgresql/15/bin/postgres --version && \
    /usr/lib/postgresql/15/bin/psql --version
ENV PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin:/bin
USER 999:999
EXPOSE 5432
CMD ["postgres"]
