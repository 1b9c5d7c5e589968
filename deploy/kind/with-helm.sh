# shellcheck shell=sh disable=SC2154 # up.sh sets the variables
# Part of up.sh: installs the chart in $checkout with the steps of docs/operations/helm.md. Earlier releases have no `isthmus install`.
# Their CLI connects to the addresses of the nodes, so this needs a rootful engine on Linux.

[ -f "$state/ca/ca.pem" ] || "$binaries/isthmus" ca init --clusterset "$CLUSTERSET" --out "$state/ca" >/dev/null
servers='' members=''
for name in $clusters; do
    address=$(docker inspect --format '{{.NetworkSettings.Networks.kind.IPAddress}}' "$(node_of "$name")")
    servers=${servers:+$servers,}$address:30400
    members="$members    - {id: $(index_of "$name"), api: \"$address:30400\", raft: \"$address:30401\"}
"
done
printf 'clusterset: %s\nserver:\n  storage: {className: ""}\n  members:\n%s' "$CLUSTERSET" "$members" >"$state/values.yaml"
wrapper=$(sed "s#^unset .*#export ISTHMUS_SERVERS='$servers' ISTHMUS_IDENTITY='$state/ca/admin'#" "$state/isthmus")
printf '%s\n' "$wrapper" >"$state/isthmus"

# release CLUSTER NAME VALUES
release() {
    "$helm" upgrade --install "$2" "$checkout/deploy/chart" --kubeconfig "$kubeconfig" --kube-context "kind-$1" --namespace "$NAMESPACE" \
        --values "$checkout/deploy/kind/values.yaml" --values "$state/values.yaml" --set "$3" >"$state/$1.log" 2>&1 ||
        fail "helm failed in $1: $(cat "$state/$1.log")"
}
wait_ready() {
    in_cluster "$1" -n "$2" rollout status "$3" --timeout 120s >/dev/null || fail "$3 of $1 is not ready: $(in_cluster "$1" -n "$2" get pods)"
}
server() {
    in_cluster "$1" -n "$NAMESPACE" create secret generic isthmus-clusterset-ca --dry-run=client -o yaml \
        --from-file="$state/ca/ca.pem" --from-file="$state/ca/ca-key.pem" | in_cluster "$1" apply -f - >/dev/null
    release "$1" isthmus-server "server.enabled=true,server.id=$(index_of "$1"),agent.enabled=false,gateway.enabled=false"
    wait_ready "$1" "$NAMESPACE" statefulset/isthmus-server
}
agent() {
    "$state/isthmus" token create --cluster "$1" --format secret 2>/dev/null | in_cluster "$1" apply -f - >/dev/null
    release "$1" isthmus "cluster=$1,$(values_of "$1")"
    wait_ready "$1" "$NAMESPACE" deployment/isthmus-agent
    wait_ready "$1" "$NAMESPACE" deployment/isthmus-gateway
    wait_ready "$1" kube-system deployment/coredns
}
# shellcheck disable=SC2086 # names
for step in server agent; do at_once "$step" $clusters; done
done_in "$began" "installed with helm: $clusters"
