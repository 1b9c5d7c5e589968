#!/bin/sh
# Starts the kind lab: kind clusters connected by Isthmus, with a sample application.
#
#   deploy/kind/up.sh [--clusters east,west,south] [--profile dev|release] [--from DIR] [--no-samples] [--set KEY=VALUE]
#                     [--workers CLUSTER=N] [--dual-stack] [--release DIR]
#
#   --clusters     names of the clusters; each one also runs a federation server
#   --profile      build profile (default: dev, which builds faster)
#   --from         use the programs in DIR instead of building them
#   --no-samples   do not deploy the sample application
#   --set          chart values for the agents and gateways, separated by commas
#   --workers      give one cluster N more nodes
#   --dual-stack   give pods and Services IPv4 and IPv6 addresses
#   --release      install the chart and the debug build of another checkout, for example of an earlier release
#
# Requires a container engine; root on Debian starts one if none runs. kind, kubectl and helm are built if they are not
# installed. The state is in .kind/: .kind/config is the kubeconfig for all clusters, and .kind/isthmus is the CLI. Run the
# script again after a change to build and roll out the programs. deploy/kind/down.sh removes everything.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

clusters='east west south' profile=dev from='' samples=true values='' workers='' dual_stack=false checkout=$root
while [ $# -gt 0 ]; do
    case $1 in
    --no-samples) samples=false ;;
    --dual-stack) dual_stack=true ;;
    --clusters | --profile | --from | --set | --workers | --release)
        [ $# -ge 2 ] || fail "$1 requires a value" 64
        case $1 in
        --clusters) clusters=$(printf %s "$2" | tr ',' ' ') ;;
        --profile) profile=$2 ;;
        --from) from=$2 ;;
        --set) values=$2 ;;
        --workers) workers=$2 ;;
        --release) checkout=$2 from=$2/target/debug ;;
        esac
        shift
        ;;
    *) fail "unknown argument $1; usage: see the top of $0" 64 ;;
    esac
    shift
done
for name in $clusters; do
    case $name in *[!a-z0-9-]* | -* | *-) fail "$name is not a valid cluster name" 64 ;; esac
done
begin=$(now)
mkdir -p "$state"
one_at_a_time "$state/.lock"
if [ -f "$state/clusters" ] && [ "$(cat "$state/clusters")" != "$clusters" ]; then
    fail "a kind lab with other clusters is running ($(cat "$state/clusters")); remove it first: deploy/kind/down.sh"
fi

# 1. Tools.
began=$(now)
engine=$("$root/deploy/setup/engine.sh")
export "$engine"
choose_node_image
"$root/deploy/setup/node-image.sh" >/dev/null
kind=${ISTHMUS_KIND:-$(tool kind)}
kubectl=$(tool kubectl)
helm=$(tool helm)
envoy=$("$root/deploy/setup/envoy.sh")
command -v nft >/dev/null 2>&1 || install_debian nftables
export ISTHMUS_KIND="$kind"
printf '%s\n' "$clusters" >"$state/clusters"
printf 'DOCKER_HOST=%s\nKUBECTL=%s\n' "$DOCKER_HOST" "$kubectl" >"$state/env"
done_in "$began" "container engine, node image, kind, kubectl and helm are ready"

# 2. Clusters and images, concurrently.
began=$(now)
new_cluster() {
    case $workers in "$1="*) count=${workers#*=} ;; *) count=0 ;; esac
    ISTHMUS_WORKERS=$count ISTHMUS_DUAL_STACK=$dual_stack "$root/deploy/setup/kind-cluster.sh" up "$1" "$(index_of "$1")" "$kubeconfig" 9>&-
}
new_images() {
    set -- --profile "$profile" --base scratch --tag kind --envoy "$envoy" ${from:+--from "$from"}
    [ "$samples" = false ] || set -- "$@" --sample
    "$root/deploy/images/build.sh" "$@" >"$state/images.new"
    mv "$state/images.new" "$state/images"
    done_in "$began" "images are built: $(tr '\n' ' ' <"$state/images")"
}
all_clusters() {
    # shellcheck disable=SC2086 # names
    at_once new_cluster $clusters
    done_in "$began" "clusters are running: $clusters"
}
both() { "$1"; }
at_once both all_clusters new_images

# 3. Load the images into the nodes, and create the directories for the servers' data.
began=$(now)
load() {
    # shellcheck disable=SC2046 # names
    "$kind" load docker-image --quiet $(cat "$state/images") --name "$1" 2>"$state/load-$1.log" ||
        fail "could not load the images into $1: $(cat "$state/load-$1.log")"
    docker exec "$(node_of "$1")" install -d -o 65532 -g 65532 -m 700 /var/isthmus/server
}
# shellcheck disable=SC2086 # names
at_once load $clusters
done_in "$began" "images are loaded into the nodes"

# 4. The clusterset's CA, in .kind/ca. Its key gives full control over the clusterset.
began=$(now)
in_image() {
    docker run --rm -i --network kind --user "$(id -u):$(id -g)" --volume "$state:/state" isthmus:kind "$@"
}
[ -f "$state/ca/ca.pem" ] || in_image isthmus ca init --clusterset "$CLUSTERSET" --out /state/ca >/dev/null
servers='' members=''
for name in $clusters; do
    # The nodes get other addresses after a restart of the machine.
    address=$(node_of "$name")
    servers=${servers:+$servers,}$address:30400
    members="$members    - {id: $(index_of "$name"), api: \"$address:30400\", raft: \"$address:30401\"}
"
done
printf 'clusterset: %s\nserver:\n  members:\n%s' "$CLUSTERSET" "$members" >"$state/values.yaml"
[ "$dual_stack" = false ] || echo 'listenAddress: "[::]"' >>"$state/values.yaml"
cat >"$state/isthmus" <<WRAPPER
#!/bin/sh
# Runs the CLI with the operator's certificate of the kind lab. Written by deploy/kind/up.sh.
exec docker --host '$DOCKER_HOST' run --rm -i --network kind --user "\$(id -u):\$(id -g)" --volume '$state/ca/admin:/admin:ro' \\
    --env ISTHMUS_SERVERS='$servers' --env ISTHMUS_IDENTITY=/admin isthmus:kind isthmus "\$@"
WRAPPER
chmod 755 "$state/isthmus"

# 5. A federation server in each cluster.
# The tag does not change between builds, so the image id in an annotation triggers the rollout.
image_id=$(docker image inspect --format '{{.Id}}' isthmus:kind)
release() {
    cluster=$1 name=$2
    shift 2
    "$helm" upgrade --install "$name" "$checkout/deploy/chart" --kubeconfig "$kubeconfig" --kube-context "kind-$cluster" \
        --namespace "$NAMESPACE" --values "$checkout/deploy/kind/values.yaml" --values "$state/values.yaml" \
        --set podAnnotations.image="$image_id" "$@" >"$state/helm-$cluster-$name.log" 2>&1 || fail "helm failed in $cluster: $(cat "$state/helm-$cluster-$name.log")"
}
server() {
    sed "s/@NODE@/$(node_of "$1")/" "$here/cluster.yaml" | in_cluster "$1" apply --server-side --force-conflicts -f - >/dev/null
    in_cluster "$1" -n "$NAMESPACE" create secret generic isthmus-clusterset-ca --dry-run=client -o yaml \
        --from-file="$state/ca/ca.pem" --from-file="$state/ca/ca-key.pem" | in_cluster "$1" apply -f - >/dev/null
    release "$1" isthmus-server --set server.enabled=true,server.id="$(index_of "$1")" --set agent.enabled=false,gateway.enabled=false
    in_cluster "$1" -n "$NAMESPACE" rollout status statefulset/isthmus-server --timeout 120s >/dev/null ||
        fail "the federation server of $1 is not ready: $(in_cluster "$1" -n "$NAMESPACE" get pods; in_cluster "$1" -n "$NAMESPACE" logs statefulset/isthmus-server --tail 5)"
}
# shellcheck disable=SC2086 # names
at_once server $clusters
done_in "$began" "federation servers are ready: $servers"

# 6. A token, an agent and gateways in each cluster.
began=$(now)
agent() {
    install_gateway_api "$1"
    if ! in_cluster "$1" -n "$NAMESPACE" get secret isthmus-agent >/dev/null 2>&1; then
        "$state/isthmus" token create --cluster "$1" --format secret 2>"$state/token-$1.log" | in_cluster "$1" apply -f - >/dev/null ||
            fail "could not create a join token for $1: $(cat "$state/token-$1.log")"
    fi
    # So that the lab has both kinds.
    if [ "$1" = west ]; then capture=node; else capture=pod; fi
    release "$1" isthmus --set cluster="$1",region="$1",sidecars.capture="$capture" ${values:+--set "$values"}
    for deployment in isthmus-agent isthmus-gateway; do
        in_cluster "$1" -n "$NAMESPACE" rollout status "deployment/$deployment" --timeout 120s >/dev/null ||
            fail "$deployment of $1 is not ready: $(in_cluster "$1" -n "$NAMESPACE" get pods; in_cluster "$1" -n "$NAMESPACE" logs "deployment/$deployment" --tail 5)"
    done
    in_cluster "$1" -n kube-system rollout status deployment/coredns --timeout 120s >/dev/null ||
        fail "CoreDNS of $1 does not become ready after the configuration of clusterset.local: $(in_cluster "$1" -n kube-system get pods)"
}
# shellcheck disable=SC2086 # names
at_once agent $clusters
done_in "$began" "joined: $clusters"

# 7. The sample application, and the first request between clusters.
if [ "$samples" = true ]; then
    began=$(now)
    sample() {
        for file in "$here/samples/common.yaml" "$here/samples/$1.yaml"; do
            [ ! -f "$file" ] || sed "s/@CLUSTER@/$1/" "$file" | in_cluster "$1" apply -f - >/dev/null
        done
        in_cluster "$1" -n demo wait --for=condition=Available deployment --all --timeout 120s >/dev/null ||
            fail "the sample application of $1 is not ready: $(in_cluster "$1" -n demo get pods)"
    }
    # shellcheck disable=SC2086 # names
    at_once sample $clusters
    done_in "$began" "sample application is ready"
    case " $clusters " in *" east "*) east=true ;; *) east=false ;; esac
    case "$east $clusters " in
    "true "*" west "* | "true west "*)
        began=$(now)
        until answer=$(in_cluster east -n demo exec deploy/caller -- curl -sS --fail --max-time 2 http://echo.demo.svc.clusterset.local/ 2>&1); do
            [ $(($(now) - began)) -lt 60 ] || fail "a pod in east cannot reach the service echo in west: $answer"
            sleep 0.2
        done
        done_in "$began" "first request from east to west: $answer"
        ;;
    esac
fi
done_in "$begin" "total"

cat <<TEXT

Try:
  export KUBECONFIG=$kubeconfig
  kubectl --context kind-east -n demo exec deploy/caller -- curl -s http://echo.demo.svc.clusterset.local/
  kubectl --context kind-east -n demo exec deploy/caller -- dig +short +search echo.demo.svc.clusterset.local
  kubectl --context kind-west -n demo get serviceexport,serviceimport
  .kind/isthmus status
  .kind/isthmus explain demo/echo --from east
  cargo run -p multi-cluster-e2e-lab -- kind-check      (all checks)
  deploy/kind/down.sh                                   (remove the lab)
TEXT
