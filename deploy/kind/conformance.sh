#!/bin/sh
# Runs the conformance suite of the multi-cluster Services API on two kind clusters, and saves the report.
#
#   deploy/kind/conformance.sh SUITE [--from DIR] [--keep] [FLAG...]
#
#   SUITE    the suite's test binary. Build it with `go test -c` in the directory `conformance` of the repository
#            kubernetes-sigs/mcs-api
#   --from   use the programs in DIR instead of building them
#   --keep   do not remove the clusters
#   FLAG     passed to the suite, for example --ginkgo.focus=Connectivity; the report is then not saved
#
# Writes report.yaml, report.html and environment.txt to docs/conformance/. The suite's images are part of the node image if
# they cannot be pulled (see deploy/setup/node-image.sh).
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

suite_arguments conformance "$@"
results=$state/conformance
passed=true
# The suite expects the addresses of pods in the records of headless services, as in a shared pod network.
lab_for_suite east,west network=shared
began=$(now)
mkdir -p "$results"
rm -f "$results"/report.*
# shellcheck disable=SC2086 # flags
(cd "$results" && "$suite" -kubeconfig "$kubeconfig" -contexts kind-east,kind-west \
    -organization Isthmus -project Isthmus -version "$version" --ginkgo.no-color $rest) || passed=false
done_in "$began" "the suite has finished"
save_report kubernetes-sigs/mcs-api "two kind clusters with one node each" "$results" docs/conformance report.yaml report.html
[ "$passed" = true ]
