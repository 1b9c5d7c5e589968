#!/bin/sh
# Tests ambient mode, waypoints and virtual machines in a dual-stack kind lab with two clusters, where west has two nodes.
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
"$here/up.sh" --clusters east,west --workers west=1 --dual-stack --no-samples ${from:+--from "$from"} \
    --set ambient.enabled=true,ambient.machines=true,ambient.istioLabel=true,ambient.accessLog=true,ambient.drainSeconds=60,telemetry.enabled=true >/dev/null
ISTHMUS_BIN=$(cd "${from:-${CARGO_TARGET_DIR:-$root/target}/debug}" && pwd)
export ISTHMUS_BIN

# The subject of the two tables, and further files.
run() {
    subject=$1
    shift
    # shellcheck disable=SC2086 # arguments
    ISTHMUS_AMBIENT=$subject "$root/multi-cluster-e2e/pods/run.sh" test_policy_matrix.py test_transparency.py "$@" $rest
}
run waypoint ambient/waypoints.py
run machine ambient/machines.py
run node ambient/security.py ambient/lifecycle.py
