#!/bin/sh
# Builds Flagger from its Go module, and runs it in west of a kind lab with telemetry. See docs/tasks/canary.md.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

use_lab
flagger=$("$root/deploy/setup/kubernetes.sh" flagger)/flagger
image=$(static_image flagger:kind "$flagger")
load_images "$image"

module=$(go version -m "$flagger" | awk '$1 == "mod" { print $2 "@" $3 }')
go mod download "$module"
manifests=$(go env GOMODCACHE)/$module/artifacts/flagger
in_cluster west apply -f "$manifests/crd.yaml" -f "$manifests/account.yaml"
in_cluster west wait --for=condition=Established -f "$manifests/crd.yaml"
in_cluster west -n default create deployment flagger --image "$image" --dry-run=client -o yaml -- \
    flagger -mesh-provider=istio -metrics-server=http://prometheus.observability:9090 -log-level=info |
    in_cluster west set serviceaccount --local -f - flagger -o yaml | in_cluster west apply -f -
in_cluster west -n default rollout status deployment/flagger --timeout 120s
