#!/bin/sh
# Tests ambient mode in a kind lab with two clusters, where west has two nodes.
#
#   deploy/kind/ambient.sh [--from DIR] [--keep] [PYTEST_ARGUMENT...]
#
#   --from    use the programs in DIR instead of building them
#   --keep    do not remove the lab
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

from_and_keep "$@"
[ ! -f "$state/clusters" ] || fail "a kind lab is already running; remove it first: deploy/kind/down.sh"
remove_at_end
"$here/up.sh" --clusters east,west --workers west=1 --no-samples ${from:+--from "$from"} \
    --set ambient.enabled=true,ambient.accessLog=true,ambient.drainSeconds=60 >/dev/null
# shellcheck disable=SC2086 # arguments
ISTHMUS_AMBIENT=1 ISTHMUS_BIN=$(cd "${from:-${CARGO_TARGET_DIR:-$root/target}/debug}" && pwd) "$root/multi-cluster-e2e/pods/run.sh" \
    ambient/security.py test_policy_matrix.py test_transparency.py ambient/lifecycle.py $rest
