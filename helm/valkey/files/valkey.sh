#!/bin/sh
# valkey.sh serve PASSWORD_FILE CONFIGURATION_FILE [OPTION...]: run the server.
# valkey.sh check PASSWORD_FILE [OPTION...]: succeed if the server has loaded its data.
set -eu
action=$1
password=$(cat "$2")
shift 2
[ -n "$password" ] || { echo "The key password in the Secret is empty" >&2 && exit 1; }

if [ "$action" = check ]; then
    # PING would also fail when the disk is full, although the server still serves reads.
    [ "$(REDISCLI_AUTH=$password valkey-cli "$@" exists sluice:probe)" = 0 ]
    exit
fi
# A hash needs no quoting, and standard input keeps it out of the process list.
hash=$(printf %s "$password" | sha256sum | cut -d ' ' -f 1)
exec valkey-server "$@" - <<END
user default on #$hash ~* &* +@all
END
