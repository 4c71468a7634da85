#!/usr/bin/env bash
# timed.sh NAME COMMAND...: run the command, then print its result and duration.
# With --buffered first, print its output only at the end, so that it can run beside another command.
if [ "$1" = --buffered ]; then
  shift
  output=$("${@:2}" 2>&1)
  status=$?
  printf '\n%s\n' "$output"
else
  "${@:2}"
  status=$?
fi
[ $status -eq 0 ] && result=passed || result=FAILED
printf '== %s: %s in %d s\n' "$1" "$result" "$SECONDS"
exit $status
