#!/bin/sh
# Tests failures of agents, gateways, nodes and the API server under load, in a dual-stack kind lab where west has three nodes.
#
#   deploy/kind/availability.sh [--from DIR] [--keep] [PYTEST_ARGUMENT...]
#
#   --from   use the programs in DIR instead of building them
#   --keep   do not remove the lab
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

from_and_keep "$@"
[ ! -f "$state/clusters" ] || fail "a kind lab is already running; remove it first: deploy/kind/down.sh"
remove_at_end
"$here/up.sh" --clusters east,west --workers west=2 --dual-stack --set gateway.drainSeconds=30 --no-samples ${from:+--from "$from"} >/dev/null
# shellcheck disable=SC2086 # arguments
"$root/multi-cluster-e2e/pods/run.sh" large_mesh.py availability.py --capture=no $rest
