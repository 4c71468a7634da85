#!/bin/sh
# Initialize the data directory if needed. Then create each database given as an argument, with its owner, and set the
# passwords from the Secrets. The script is idempotent. SLUICE_SECRETS and SLUICE_SOCKET override the default
# directories.
set -eu
PATH="$PATH:/usr/lib/postgresql/15/bin"
secrets=${SLUICE_SECRETS:-/etc/sluice}
socket=${SLUICE_SOCKET:-/var/run/postgresql}

# initdb refuses a user ID without a name, such as one that the cluster assigns. The image has nss_wrapper for this.
as_named_user() {
    if id -un >/dev/null 2>&1; then
        "$@"
    else
        echo "postgres:x:$(id -u):$(id -g)::/tmp:/bin/false" >/tmp/passwd
        LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD=/tmp/passwd NSS_WRAPPER_GROUP=/etc/group "$@"
    fi
}

if [ ! -s "$PGDATA/PG_VERSION" ]; then
    # An interrupted first attempt leaves a directory that initdb rejects.
    rm -rf "$PGDATA"
    as_named_user initdb --pgdata="$PGDATA" --username=postgres --pwfile="$secrets/administrator/password" \
        --auth-local=trust --auth-host=scram-sha-256 --encoding=UTF8 --locale=C.UTF-8 --data-checksums
fi

# ask NAME FILE: run the SQL on stdin as the administrator, with access to NAME and the password in FILE.
# The password goes in the environment, because arguments are visible in the process list. Errors must not log it.
ask() {
    SLUICE_PASSWORD=$(cat "$2") PGOPTIONS="-c log_min_error_statement=panic" \
        psql --host="$socket" --username=postgres --dbname=postgres --no-psqlrc --quiet --tuples-only \
        --no-align --set=ON_ERROR_STOP=1 --set=name="$1"
}

owner() {
    ask "$1" "$secrets/owners/$1/password" <<'SQL'
\getenv password SLUICE_PASSWORD
SELECT format('CREATE ROLE %I LOGIN', :'name')
WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'name') \gexec
SELECT format('ALTER ROLE %I PASSWORD %L', :'name', :'password') \gexec
SELECT format('CREATE DATABASE %I OWNER %I', :'name', :'name')
WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'name') \gexec
SELECT format('REVOKE ALL ON DATABASE %I FROM PUBLIC', :'name') \gexec
SQL
}

pg_ctl start --wait --timeout=600 --silent \
    --options="-c listen_addresses='' -c unix_socket_directories='$socket'"
trap 'pg_ctl stop --mode=fast --wait --silent' EXIT
ask postgres "$secrets/administrator/password" <<'SQL'
\getenv password SLUICE_PASSWORD
SELECT format('ALTER ROLE %I PASSWORD %L', :'name', :'password') \gexec
SQL
for database in "$@"; do
    owner "$database"
done
