#!/bin/sh
# Runs targets of the Makefile in order until one fails, and prints the time of each: deploy/setup/stages.sh TARGET...
set -u
row() { printf '\n  %-18s %3d min %02d s' "$1" $(($2 / 60)) $(($2 % 60)); }

table='' status=0 first=$(date +%s)
for stage in "$@"; do
    start=$(date +%s)
    "${MAKE:-make}" --no-print-directory "$stage" || status=$?
    table=$table$(row "$stage" $(($(date +%s) - start)))
    [ "$status" -eq 0 ] || { table="$table  FAILED" && break; }
done
printf '%s%s\n' "$table" "$(row total $(($(date +%s) - first)))"
exit "$status"
