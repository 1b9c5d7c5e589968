#!/bin/sh
# Runs all profiles of the Gateway API conformance suite on a kind cluster, and saves the report. Needs root for a route.
#
#   deploy/kind/gateway-conformance.sh SUITE [--from DIR] [--keep] [FLAG...]
#
#   SUITE    the suite's test binary. Build it with `go test -c` in the directory `conformance` of the repository
#            kubernetes-sigs/gateway-api, release 1.6.1
#   --from   use the programs in DIR instead of building them
#   --keep   do not remove the cluster, which also remains if a test fails
#   FLAG     passed to the suite, for example -run-test=MeshTrafficSplit; the report is then not saved
#
# Uses the lab that is running, or starts one with the cluster east. Writes report.yaml and environment.txt to
# docs/conformance/gateway-api/ if all tests passed. Prints the result of each test; the suite's log is in .kind/gateway-conformance/.
#
# The node pulls the images of the test applications. If it cannot, build them: images of the container engine whose names begin
# with registry.k8s.io are copied to the node. echo-basic is in the module of the suite, echo-advanced is Istio's test application
# (istio.io/istio/pkg/test/echo, with cmd/server as entry point and cmd/client as `client`), and the UDP tests use CoreDNS.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

IMAGES=registry.k8s.io/
PROFILES=GATEWAY-HTTP,GATEWAY-GRPC,GATEWAY-TLS,GATEWAY-TCP,GATEWAY-UDP,MESH-HTTP,MESH-GRPC
MESH_FEATURES=Mesh,MeshClusterIPMatching,MeshConsumerRoute,MeshHTTPRouteRewritePath,MeshHTTPRouteSchemeRedirect,\
MeshHTTPRouteRedirectPort,MeshHTTPRouteRedirectPath,MeshHTTPRouteBackendRequestHeaderModification,\
MeshHTTPRouteQueryParamMatching,MeshHTTPRouteNamedRouteRule

suite_arguments gateway-conformance "$@"
clusters=$(cat "$state/clusters" 2>/dev/null) || clusters=east
case " $clusters " in *" east "*) ;; *) fail "the running lab has no cluster east; remove it first: deploy/kind/down.sh" ;; esac
# With the default requests, the pods of parallel tests do not fit on a node with two cores.
lab_for_suite "$(printf %s "$clusters" | tr ' ' ,)" agent.resources.requests.cpu=30m,gateway.resources.requests.cpu=10m
in_cluster east -n kube-system set resources daemonset/kube-proxy --requests=cpu=50m >/dev/null

for image in $(docker image ls --format '{{.Repository}}:{{.Tag}}' | grep "^$IMAGES"); do
    load_images "$image"
done
# The suite connects to Gateways from this machine, through the node.
services=$(in_cluster east -n kube-system get pods -l component=kube-apiserver -o yaml | sed -n 's/.*--service-cluster-ip-range=//p')
node=$(docker inspect "$(node_of east)" -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}')
ip route replace "$services" via "$node" || fail "could not add a route to the addresses of Services; run this script as root"
# Left by an interrupted run, or still being deleted.
in_cluster east delete namespace -l gateway-conformance --ignore-not-found >/dev/null
features=$(in_cluster east get gatewayclass isthmus -o jsonpath='{.status.supportedFeatures[*].name}' | tr ' ' ,)

began=$(now)
results=$state/gateway-conformance
mkdir -p "$results"
rm -f "$results/report.yaml"
in_cluster east config view --minify --raw >"$results/kubeconfig"
passed=true
say "the suite is running; log: $results/log"
# shellcheck disable=SC2086 # flags
KUBECONFIG=$results/kubeconfig "$suite" -test.v -test.run '^TestConformance$' -conformance-profiles "$PROFILES" \
    -gateway-class isthmus -supported-features "$features,$MESH_FEATURES" -namespace-labels isthmus.dev/inject=enabled -report-output "$results/report.yaml" \
    -usable-address "${services%.*}.77" -unusable-address 192.0.2.1 \
    -organization Isthmus -project Isthmus -version "$version" -url none -contact none $rest >"$results/log" 2>&1 || passed=false
grep -E '^    --- (PASS|FAIL)' "$results/log" || tail -n 20 "$results/log"
done_in "$began" "the suite has finished"
# In the report, tests that run in parallel count as passed, whatever their result is.
if [ "$passed" = false ]; then
    keep=true
    fail "tests have failed, so the report was not saved and the cluster remains; log: $results/log"
fi
save_report "kubernetes-sigs/gateway-api $GATEWAY_API" "one kind cluster with one node" "$results" docs/conformance/gateway-api report.yaml
