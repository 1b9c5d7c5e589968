#!/bin/sh
# Builds an earlier release from the Git history into the cache, and prints the directory of its checkout.
#
#   deploy/setup/release.sh COMMIT
#
# The binaries are in target/optimized of that directory. Unoptimized ones would take CPU time that a lab on two cores
# needs for its API servers. Later runs take a second.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"
[ $# = 1 ] || fail "usage: release.sh COMMIT" 64

checkout=$(cache_directory)/release-$1
mkdir -p "${checkout%/*}"
one_at_a_time "$checkout.lock"
if [ ! -d "$checkout" ]; then
    git -C "$here" cat-file -e "$1^{commit}" 2>/dev/null || fail "this clone lacks the commit $1; run: git fetch --unshallow" 69
    mkdir -p "$checkout.new"
    git -C "$here/../.." archive "$1" | tar -x -C "$checkout.new"
    mv "$checkout.new" "$checkout"
fi
(cd "$checkout" && CARGO_INCREMENTAL=0 "${CARGO:-cargo}" build --locked --target-dir target --workspace --profile optimized \
    --bin isthmus --bin isthmus-agent --bin isthmus-gateway --bin isthmus-server --bin isthmus-lab --bin isthmus-node) >&2
printf '%s\n' "$checkout"
