#!/bin/sh
# Tests `isthmus upgrade` from an earlier release and `helm rollback` under load, in a kind lab where west has three nodes.
#
#   deploy/kind/upgrade.sh COMMIT [--from DIR] [--keep] [PYTEST_ARGUMENT...]
#
#   COMMIT   the earlier release
#   --from   upgrade to the programs in DIR instead of building them
#   --keep   do not remove the lab
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

[ $# -ge 1 ] || fail "the commit of the release is missing; usage: see the top of $0" 64
previous=$("$root/deploy/setup/release.sh" "$1")
shift
from_and_keep "$@"
[ ! -f "$state/clusters" ] || fail "a kind lab is already running; remove it first: deploy/kind/down.sh"
remove_at_end
"$here/up.sh" --clusters east,west --workers west=2 --set gateway.drainSeconds=30 --no-samples --release "$previous" >/dev/null
export "$(grep ^DOCKER_HOST "$state/env")"
image=$("$root/deploy/images/build.sh" --profile dev --tag next ${from:+--from "$from"})
for cluster in east west; do
    load_images "$cluster" "$image"
done
# shellcheck disable=SC2086 # arguments
ISTHMUS_BIN=$(cd "${from:-${CARGO_TARGET_DIR:-$root/target}/debug}" && pwd) "$root/multi-cluster-e2e/pods/run.sh" upgrade.py --capture=no $rest
