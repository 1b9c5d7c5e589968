#!/bin/sh
# Tests telemetry with Prometheus, Jaeger and Flagger in a kind lab with two clusters.
#
#   deploy/kind/telemetry.sh [--from DIR] [--keep] [PYTEST_ARGUMENT...]
#
#   --from   use the programs in DIR instead of building them
#   --keep   do not remove the lab
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

from_and_keep "$@"
[ ! -f "$state/clusters" ] || fail "a kind lab is already running; remove it first: deploy/kind/down.sh"
remove_at_end
"$here/up.sh" --clusters east,west --telemetry --no-samples ${from:+--from "$from"} >/dev/null
# shellcheck disable=SC2086 # arguments
"$root/multi-cluster-e2e/pods/run.sh" telemetry.py monitoring.py canary.py alerts.py $rest
