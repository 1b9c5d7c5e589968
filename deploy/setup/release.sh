#!/bin/sh
# Builds an earlier release from the Git history into the cache, and prints the directory of its checkout.
#
#   deploy/setup/release.sh COMMIT
#
# The binaries are in target/debug of that directory. Later runs take a second.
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
# Release 0.1 has no node proxy.
node=''
[ ! -d "$checkout/east-west-gateway/node" ] || node=--bin=isthmus-node
(cd "$checkout" && CARGO_INCREMENTAL=0 "${CARGO:-cargo}" build --locked --target-dir target --workspace \
    --bin isthmus --bin isthmus-agent --bin isthmus-gateway --bin isthmus-server --bin isthmus-lab $node) >&2
printf '%s\n' "$checkout"
