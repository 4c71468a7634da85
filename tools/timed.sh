#!/usr/bin/env bash
# timed.sh NAME COMMAND...: run the command, then print its result and duration.
# With --buffered first, print its output only at the end, so that it can run beside another command.
# If a buffered command fails, the timed.sh around it repeats the last lines after all other output.
if [ "$1" = --buffered ]; then
  shift
  output=$("${@:2}" 2>&1)
  status=$?
  printf '\n%s\n' "$output"
  if [ $status -ne 0 ] && [ -f "${TIMED_FAILURES:-}" ]; then
    printf '\n== %s: FAILED, last lines:\n%s\n' "$1" "$(tail -n 30 <<<"$output")" >>"$TIMED_FAILURES"
  fi
else
  failures=$(mktemp) || exit
  trap 'rm -f "$failures"' EXIT
  TIMED_FAILURES=$failures "${@:2}"
  status=$?
  cat "$failures"
fi
[ $status -eq 0 ] && result=passed || result=FAILED
printf '== %s: %s in %d s\n' "$1" "$result" "$SECONDS"
exit $status
