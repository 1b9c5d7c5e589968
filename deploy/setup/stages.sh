#!/bin/sh
# Runs targets of the Makefile in order until one fails: deploy/setup/stages.sh [--keep-going] TARGET...
# At the end, prints the time of each target, and the tests that this machine could not run.
set -u
row() { printf '\n  %-19s %3d min %02d s' "$1" $(($2 / 60)) $(($2 % 60)); }

keeps_going=false
[ "$1" != --keep-going ] || { keeps_going=true && shift; }

# Each skipped test appends one line.
ISTHMUS_SKIP_LOG=$(mktemp) || exit
export ISTHMUS_SKIP_LOG
trap 'rm -f "$ISTHMUS_SKIP_LOG"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

table='' status=0 first=$(date +%s)
for stage in "$@"; do
    if [ "$status" -ne 0 ] && [ "$keeps_going" = false ]; then
        table=$table$(printf '\n  %-19s did not run' "$stage")
        continue
    fi

    start=$(date +%s) result=''
    "${MAKE:-make}" --no-print-directory "$stage" || status=$? result='  FAILED'
    table=$table$(row "$stage" $(($(date +%s) - start)))$result
done
printf '%s%s\n' "$table" "$(row total $(($(date +%s) - first)))"

if [ -s "$ISTHMUS_SKIP_LOG" ]; then
    printf '\nThis machine could not run these tests. They have not passed, although a summary above may count them:\n'
    sort -u "$ISTHMUS_SKIP_LOG" | sed 's/^/  /'
fi
exit "$status"
