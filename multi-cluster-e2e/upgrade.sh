#!/bin/sh
# Runs the components of two builds together in a lab, in every combination of the agents and gateways of two clusters.
#
#   multi-cluster-e2e/upgrade.sh PREVIOUS CURRENT
#
# The arguments are directories with the binaries. The lab starts with those of PREVIOUS. Each step restarts one process with
# the other build and its data, and checks that a new export and a changed endpoint reach the other cluster.
set -eu
. "$(dirname "$0")/../deploy/setup/common.sh"
[ $# -eq 2 ] || fail "usage: $0 PREVIOUS CURRENT" 2
previous=$(realpath "$1") current=$(realpath "$2")

work=$(mktemp -d)
export ISTHMUS_LAB_DIR="$work/lab"
# The lab starts the programs beside its own file.
cp "$previous/isthmus-lab" "$work/"
ln -s "$previous/isthmus" "$previous/isthmus-server" "$previous/isthmus-agent" "$previous/isthmus-gateway" "$work/"
lab() { "$work/isthmus-lab" "$@"; }
trap 'lab down' EXIT
lab up --detach --envoy --clusters east,west >/dev/null
manifests=$ISTHMUS_LAB_DIR/clusters/west/manifests
cp "$manifests/echo.yaml" "$work/echo.yaml"

# expect TEXT COMMAND...: waits until the command prints TEXT.
expect() {
    text=$1 deadline=$(($(date +%s) + 60))
    shift
    until "$@" 2>&1 | grep -q "$text"; do
        [ "$(date +%s)" -lt "$deadline" ] || fail "step $step: $* does not print '$text'; see $work/lab/logs"
        sleep 0.1
    done
}

call() { lab curl east "http://step-$step.demo.svc.clusterset.local:8080/" "$@"; }
cli() { "$current/isthmus" --servers 127.0.0.1:7400 --identity "$work/lab/admin" "$@"; }
explain() { cli explain "demo/step-$step" --from east; }
is_current() { for name in "$@"; do echo "$upgraded" | grep -q " $name " || return 1; done; }

step=0 upgraded=' '
# switch PROCESS...: restarts each process with the build that it does not run.
switch() {
    for process in "$@"; do
        if is_current "$process"; then
            build=$previous upgraded=$(echo "$upgraded" | sed "s/ $process / /")
        else
            build=$current upgraded="$upgraded$process "
        fi
        program=isthmus-$(echo "$process" | grep -Eo 'server|agent|gateway')
        ln -sf "$build/$program" "$work/"
        { lab stop "$process" && lab start "$process"; } >/dev/null 2>&1 || fail "cannot restart $process"

        step=$((step + 1))
        sed "s/echo/step-$step/" "$work/echo.yaml" >"$manifests/step.yaml"
        expect echo-1 call
        expect '  ready  ' explain
        sed "s/echo/step-$step/; s/\.254\.1\"/.254.2\"/" "$work/echo.yaml" >"$manifests/step.yaml"
        expect whoami-1 call
        expect whoami-1 call --envoy
        say "step $step passed; current build:$upgraded"
    done
}

# A Gray code: it visits all 16 combinations, and returns to the first.
all_combinations() {
    switch east-agent east-gateway east-agent west-agent east-agent east-gateway east-agent west-gateway
    switch east-agent east-gateway east-agent west-agent east-agent east-gateway east-agent west-gateway
}

all_combinations
switch west-gateway west-agent east-agent server-1 server-2 server-3 east-agent west-agent west-gateway
all_combinations
lab down
trap - EXIT
rm -r "$work"
