#!/bin/sh
# Install uv into .uv/ using only Python. On Debian, install python3-venv first if it is missing.
# Any Python 3 will do, because uv finds or downloads the version in .python-version.
set -eu
uv_version=0.14.1
python=${PYTHON:-python3}

if ! "$python" -c 'import ensurepip, venv' 2>/dev/null; then
    if [ "$(id -u)" -ne 0 ]; then
        echo "bootstrap: run 'apt-get install python3-venv' as root, then try again" >&2
        exit 1
    fi
    apt-get update -qq
    apt-get install -y -qq python3-venv
fi
rm -rf .uv
"$python" -m venv .uv
.uv/bin/pip install --quiet --disable-pip-version-check "uv==$uv_version"
