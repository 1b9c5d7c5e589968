#!/bin/sh
# Tests resources that were written for Istio in a kind lab with two clusters.
#
#   [BOOKINFO=DIR] deploy/kind/istio.sh [--from DIR] [--keep] [PYTEST_ARGUMENT...]
#
#   BOOKINFO  the directory samples/bookinfo of Istio's repository; its resources are then tested too
#   --from    use the programs in DIR instead of building them
#   --keep    do not remove the lab
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

from_and_keep "$@"
[ ! -f "$state/clusters" ] || fail "a kind lab is already running; remove it first: deploy/kind/down.sh"
remove_at_end
"$here/up.sh" --clusters east,west --no-samples ${from:+--from "$from"} >/dev/null
# shellcheck disable=SC2086 # arguments
"$root/multi-cluster-e2e/pods/run.sh" istio/features.py ${BOOKINFO:+istio/bookinfo.py} $rest
