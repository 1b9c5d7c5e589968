#!/bin/sh
# Runs a command as it would run in the login shell of an ordinary user: deploy/setup/as-user.sh COMMAND...
#
# Root becomes the user 1000 of a new user namespace. That user has no privileges, but owns the files of root, so the command
# finds the compiler, the cache and the results of earlier builds. The PATH has the directories of a login shell, and those of
# cargo and Python.
set -eu
. "$(dirname "$0")/common.sh"
[ $# -gt 0 ] || fail "usage: as-user.sh COMMAND..." 64
need cargo python3 unshare

PATH=$(dirname "$(command -v cargo)"):$(dirname "$(command -v python3)"):/usr/local/bin:/usr/bin:/bin
# shellcheck disable=SC3045 # dash and bash have these flags
ulimit -S -n 1024

[ "$(id -u)" = 0 ] || exec "$@"
exec unshare --map-user=1000 --map-group=1000 -- "$@"
