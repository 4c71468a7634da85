#!/usr/bin/env bash
# timed.sh NAME COMMAND...: run the command, then print its result and duration.
name=$1
shift
"$@"
status=$?
[ $status -eq 0 ] && result=passed || result=FAILED
printf '%s %s in %d s\n' "$name" "$result" "$SECONDS"
exit $status
