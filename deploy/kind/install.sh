#!/bin/sh
# Tests `isthmus install`, `join`, `upgrade` and `uninstall` on two empty kind clusters.
#
#   deploy/kind/install.sh [--from DIR] [--keep] [PYTEST_ARGUMENT...]
#
#   --from   use the programs in DIR instead of building them
#   --keep   do not remove the lab
#
# ISTHMUS_CLI is another binary of the CLI, for example an installed one. CERT_MANAGER adds the tests with cert-manager; see
# multi-cluster-e2e/pods/cert_manager.py.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

from_and_keep "$@"
[ ! -f "$state/clusters" ] || fail "a kind lab is already running; remove it first: deploy/kind/down.sh"
remove_at_end
"$here/up.sh" --clusters east,west --empty ${from:+--from "$from"} >/dev/null
[ -n "${CERT_MANAGER:-}" ] || say "the tests with cert-manager are skipped: CERT_MANAGER is not set"
# shellcheck disable=SC2086 # arguments
ISTHMUS_BIN=$(cd "${from:-${CARGO_TARGET_DIR:-$root/target}/debug}" && pwd) "$root/multi-cluster-e2e/pods/run.sh" \
    install_faults.py install.py ${CERT_MANAGER:+cert_manager.py} uninstall.py guides.py --capture=no --exitfirst $rest
