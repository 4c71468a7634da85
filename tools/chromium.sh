#!/bin/sh
# Print the path of the browser for the console's tests. Install Debian's Chromium first if needed.
# $CHROME_BIN selects another browser that is based on Chromium.
set -eu

find_browser() {
    for name in ${CHROME_BIN:+"$CHROME_BIN"} chromium chromium-browser google-chrome; do
        command -v "$name" && return 0
    done
    return 1
}

install_browser() {
    DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install --yes --quiet \
        --no-install-recommends chromium fonts-liberation >&2
}

find_browser && exit 0
install_browser || { apt-get update -qq >&2 && install_browser; } || {
    echo "tools/chromium.sh: no browser found: install Chromium, or set CHROME_BIN to its path" >&2
    exit 1
}
find_browser
