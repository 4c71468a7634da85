#!/bin/sh
# Print the path of a server for the online store's tests. Install it first if needed.
# The server is Valkey from conda-forge, in $SLUICE_VALKEY_HOME (~/.cache/sluice/valkey).
# Without micromamba, it is the valkey-server in PATH.
set -eu
version=9.1.0
home=${SLUICE_VALKEY_HOME:-${XDG_CACHE_HOME:-$HOME/.cache}/sluice/valkey}
prefix=$home/$version

fail() {
    echo "tools/valkey.sh: $1" >&2
    exit 1
}

installed() {
    [ -f "$prefix/.complete" ] && echo "$prefix/bin/valkey-server"
}

installed && exit 0
if ! command -v micromamba >/dev/null; then
    command -v valkey-server ||
        fail "no server found: put valkey-server in PATH, or micromamba to install it"
    exit 0
fi
mkdir -p "$home"
exec 9>"$home/lock"
flock 9
installed && exit 0
rm -rf "$prefix"
micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge \
    "valkey-server=$version" >&2 || fail "could not install Valkey $version from conda-forge: see above"
[ -x "$prefix/bin/valkey-server" ] || fail "the package contains no valkey-server; check $prefix"
touch "$prefix/.complete"
installed
