#!/bin/sh
# Runs the tests that need real pods: starts the kind lab, runs `isthmus-lab kind-check`, and removes the lab.
#
#   deploy/kind/test.sh [--from DIR] [--keep] [--long]
#
#   --from   use the programs in DIR, including isthmus-lab, instead of building them
#   --keep   do not remove the lab
#   --long   run the longer suites instead: multi-cluster-e2e/pods, and the steps that kill or restart a component
#
# Without a container engine, it prints how many tests were skipped. The exit code is then 0, or 1 if ISTHMUS_REQUIRE is
# `all`.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

from_and_keep "$@"
names=$(sed -n 's/^    Step { name: "\([^"]*\)".*/\1/p' "$root/multi-cluster-e2e/lab/src/kind/steps.rs")
case $rest in
'') steps=$(echo "$names" | sed '/^server-killed$/,$d') ;;
' --long') steps=$(echo "$names" | sed -n '/^server-killed$/,$p') ;;
*) fail "unknown argument$rest; usage: see the top of $0" 64 ;;
esac

run_tests() {
    [ -z "$rest" ] || ISTHMUS_BIN=$(cd "$from" && pwd) "$root/multi-cluster-e2e/pods/run.sh" || return
    "$("$root/deploy/setup/python.sh")/python" "$root/multi-cluster-e2e/reference/generate.py" --check --lab "$from" || return
    for step in $steps; do
        "$from/isthmus-lab" kind-check --state "$state" --step "$step" || return
    done
}

tests=$(echo "$steps" | wc -l)
if ! engine=$("$root/deploy/setup/engine.sh" 2>&1); then
    printf '%s tests on kind clusters skipped: no container engine (%s)\n' "$tests" "$(printf '%s' "$engine" | tail -n1)"
    [ "${ISTHMUS_REQUIRE:-}" != all ] || exit 1
    exit 0
fi
if [ -z "$from" ]; then
    (cd "$root" && "${CARGO:-cargo}" build --locked --workspace --bins) >&2
    from=${CARGO_TARGET_DIR:-$root/target}/debug
fi
# Do not use or remove a lab that this script did not start.
[ ! -f "$state/clusters" ] || fail "a kind lab is already running; remove it first: deploy/kind/down.sh"
remove_at_end
"$here/up.sh" --from "$from" >/dev/null
run_tests || {
    # Print the pods' logs before the lab is removed.
    kubectl=$(sed -n 's/^KUBECTL=//p' "$state/env")
    for cluster in $(cat "$state/clusters"); do
        for pod in deploy/isthmus-agent deploy/isthmus-gateway statefulset/isthmus-server; do
            printf '\n== %s of %s\n' "$pod" "$cluster"
            in_cluster "$cluster" -n "$NAMESPACE" logs "$pod" --tail 30 || true
        done
    done >&2
    exit 1
}
