#!/bin/sh
# Runs targets of the Makefile in order until one fails, and prints the time of each: deploy/setup/stages.sh [--keep-going] TARGET...
set -u
row() { printf '\n  %-19s %3d min %02d s' "$1" $(($2 / 60)) $(($2 % 60)); }

keeps_going=false
[ "$1" != --keep-going ] || { keeps_going=true && shift; }
table='' status=0 first=$(date +%s)
for stage in "$@"; do
    start=$(date +%s) result=''
    "${MAKE:-make}" --no-print-directory "$stage" || status=$? result='  FAILED'
    table=$table$(row "$stage" $(($(date +%s) - start)))$result
    [ "$status" -eq 0 ] || [ "$keeps_going" = true ] || break
done
printf '%s%s\n' "$table" "$(row total $(($(date +%s) - first)))"
exit "$status"
