#!/bin/sh
# Starts the kind lab: kind clusters connected by Isthmus, with a sample application.
#
#   deploy/kind/up.sh [--clusters east,west,south] [--profile dev|release] [--from DIR] [--no-samples] [--set KEY=VALUE]
#                     [--workers CLUSTER=N] [--dual-stack] [--shared-root] [--telemetry] [--empty]
#                     [--wan A-B=DELAY,LOSS%] [--nftables CLUSTER] [--semantics isthmus|istio] [--values FILE]
#                     [--nat CLUSTER] [--relay CLUSTER] [--ipv6-only]
#
#   --clusters     names of the clusters; each one also runs a federation server, unless it is behind NAT
#   --profile      build profile (default: dev, which builds faster)
#   --from         use the programs in DIR instead of building them
#   --no-samples   do not deploy the sample application
#   --set          chart values for the agents and gateways, separated by commas
#   --values       a file with more chart values
#   --semantics    istio gives resources the meaning that they have in Istio (default: isthmus, as in the chart)
#   --nftables     run kube-proxy of one cluster with nftables, and without a cluster CIDR as on EKS
#   --workers      give one cluster N more nodes
#   --dual-stack   give pods and Services IPv4 and IPv6 addresses
#   --ipv6-only    give nodes, pods and Services only IPv6 addresses in Kubernetes
#   --shared-root  issue the CAs of all clusters from one root
#   --telemetry    add Prometheus, Jaeger and a sample with sidecars; requires micromamba, mamba or conda
#   --wan          round trip, jitter, loss and bandwidth between clusters, as in east-west=80ms,+5ms,0.1%,100mbit; repeat it
#                  for more links, and change them with deploy/kind/link.sh
#   --nat          put a cluster behind NAT, and join it with --no-inbound; repeat it for more clusters, and see deploy/kind/nat.sh
#   --relay        make a cluster a relay for the clusters that are no relays; repeat it for more relays
#   --empty        only create the clusters, with the images and the CRDs of the Gateway API
#
# Requires Docker or Podman; root on Debian starts Docker if neither runs. kind, kubectl and helm are provided if they are not
# installed. The state is in .kind/: .kind/config is the kubeconfig for all clusters, and .kind/isthmus is the CLI. Run the
# script again after a change to build and roll out the programs. deploy/kind/down.sh removes everything.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

clusters='east west south' profile=dev from='' samples=true values='' workers='' family=ipv4 shared_root='' empty=false
telemetry='' wan='' nftables='' values_file='' semantics='' nat='' relays=''
while [ $# -gt 0 ]; do
    case $1 in
    --no-samples) samples=false ;;
    --shared-root) shared_root=$1 ;;
    --empty) empty=true samples=false ;;
    --telemetry) telemetry=$here/telemetry ;;
    --dual-stack) family=dual ;;
    --ipv6-only) family=ipv6 ;;
    --clusters | --profile | --from | --set | --workers | --wan | --nftables | --semantics | --values | --nat | --relay)
        [ $# -ge 2 ] || fail "$1 requires a value" 64
        case $1 in
        --clusters) clusters=$(printf %s "$2" | tr ',' ' ') ;;
        --profile) profile=$2 ;;
        --from) from=$2 ;;
        --set) values=$2 ;;
        --values) values_file=$2 ;;
        --semantics) semantics=$2 ;;
        --nftables) nftables=$2 ;;
        --workers) workers=$2 ;;
        --wan) wan=${wan:+$wan,}$2 ;;
        --nat) has "$nat" "$2" || nat=${nat:+$nat }$2 ;;
        --relay) has "$relays" "$2" || relays=${relays:+$relays }$2 ;;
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
case $semantics in '' | isthmus | istio) ;; *) fail "--semantics must be isthmus or istio, not $semantics" 64 ;; esac
for name in $nftables $nat $relays ${telemetry:+east west}; do
    has "$clusters" "$name" || fail "these options require the cluster $name; add it to --clusters" 64
done
[ "$family" != ipv6 ] || [ -z "$nat$telemetry" ] || fail "--nat and --telemetry require IPv4; omit --ipv6-only" 64
for name in $relays; do
    ! has "$nat" "$name" || fail "the relay $name needs an inbound address; omit --nat $name" 64
done
# The first of these gets the first federation server.
public=$(for name in $clusters; do has "$nat" "$name" || printf '%s ' "$name"; done)
[ -n "$public" ] || fail "the federation servers need a cluster that is not behind NAT; add one to --clusters" 64
case $nat in *' '*) [ -n "$relays" ] || fail "clusters behind NAT reach each other only through a relay; add --relay CLUSTER" 64 ;; esac
[ -z "$telemetry" ] || find_conda >/dev/null ||
    fail "--telemetry downloads Prometheus and Jaeger from conda-forge; install micromamba on Linux x86-64" 69
begin=$(now)
mkdir -p "$state"
one_at_a_time "$state/.lock"
if [ -f "$state/clusters" ] && [ "$(cat "$state/clusters")" != "$clusters" ]; then
    fail "a kind lab with other clusters is running ($(cat "$state/clusters")); remove it first: deploy/kind/down.sh"
fi

# 1. Tools.
began=$(now)
[ -n "$from" ] || check_compiler
engine=$("$root/deploy/setup/engine.sh")
export "$engine"
kind=${ISTHMUS_KIND:-$(tool kind)}
kubectl=$(tool kubectl)
helm=$(tool helm)
export ISTHMUS_KIND="$kind"
choose_node_image
node_image=$("$root/deploy/setup/node-image.sh")
case $workers in *=*) node_count=${workers#*=} ;; *) node_count=0 ;; esac
for name in $clusters; do node_count=$((node_count + 1)); done
[ -f "$state/clusters" ] || check_inotify "$node_image" "$node_count"
builds_images_on_host || check_memory
envoy=${ISTHMUS_ENVOY:-$(provide_envoy)}
# Binaries of this machine need its libraries in the images.
[ -z "$from$envoy" ] || builds_images_on_host || [ "$(uname -s)" != Linux ] || install_debian binutils nftables
# The lab would otherwise install into the clusters of another checkout or of the user, and down.sh would delete them.
[ -f "$state/clusters" ] || for name in $clusters; do
    ! "$kind" get clusters --quiet | grep -qxF "$name" ||
        fail "a kind cluster $name exists outside of this lab; run deploy/kind/down.sh in its checkout, or: $engine $kind delete cluster --name $name"
done
printf '%s\nKUBECTL=%s\nHELM=%s\n' "$engine" "$kubectl" "$helm" >"$state/env"
printf '%s\n' "$clusters" >"$state/clusters"
done_in "$began" "container engine, node image, kind, kubectl and helm are ready"

# 2. Clusters and images, concurrently.
began=$(now)
# With Podman, kind fails if another kind process creates the network at the same time.
! uses_podman || docker network exists kind || { docker network create --ipv6 kind || docker network create kind; } >/dev/null
new_cluster() {
    case $workers in "$1="*) count=${workers#*=} ;; *) count=0 ;; esac
    if [ "$1" = "$nftables" ]; then proxy_mode=nftables; else proxy_mode=iptables; fi
    ISTHMUS_WORKERS=$count ISTHMUS_IP_FAMILY=$family ISTHMUS_KUBE_PROXY=$proxy_mode \
        "$root/deploy/setup/kind-cluster.sh" up "$1" "$(index_of "$1")" "$kubeconfig" 9>&-
    install_gateway_api "$1"
}
new_images() {
    set -- --profile "$profile" --tag kind ${envoy:+--envoy "$envoy"} ${from:+--from "$from"}
    # The links take isthmus-lab from the image of the sample.
    [ "$samples$empty$telemetry$wan" = falsefalse ] || set -- "$@" --sample
    "$root/deploy/images/build.sh" "$@" >"$state/images.new"
    [ -n "$envoy" ] || echo isthmus-envoy:kind >>"$state/images.new"
    mv "$state/images.new" "$state/images"
    # A container has built the binaries of the images, so the CLI for this machine is missing.
    [ -n "$from" ] || builds_images_on_host || (cd "$root" && "${CARGO:-cargo}" build --locked --profile "$profile" -p federation-cli) >&2
    done_in "$began" "images are built: $(tr '\n' ' ' <"$state/images")"
}
all_clusters() {
    # shellcheck disable=SC2086 # names
    at_once new_cluster $clusters
    done_in "$began" "clusters are running: $clusters"
}
both() { "$1"; }
at_once both all_clusters new_images

# 3. Load the images into the nodes.
began=$(now)
# shellcheck disable=SC2046 # names
load_images $(cat "$state/images")
done_in "$began" "images are loaded into the nodes"

# 4. The CLI, the links and NAT. The directory of the CLI is .kind, so .kind/ca has the CA of the clusterset.
binaries=$(cd "${from:-${CARGO_TARGET_DIR:-$root/target}/$(profile_directory "$profile")}" && pwd)
mkdir -p "$state/bin"
ln -sf "$kubectl" "$helm" "$binaries/isthmus" "$state/bin/"
cat >"$state/isthmus" <<WRAPPER
#!/bin/sh
# Runs the CLI for the kind lab. Written by deploy/kind/up.sh.
export ISTHMUS_HOME='$state' KUBECONFIG='$kubeconfig' PATH="$state/bin:\$PATH"
unset ISTHMUS_SERVERS ISTHMUS_IDENTITY
exec '$state/bin/isthmus' "\$@"
WRAPPER
chmod 755 "$state/isthmus"
if [ -n "$wan" ]; then
    began=$(now)
    . "$here/wan.sh"
    start_links "$wan"
    done_in "$began" "links are simulated: $wan; deploy/kind/link.sh changes them"
fi
for name in $nat; do "$here/nat.sh" "$name" on; done
[ "$empty" = false ] || exit 0

# 5. A federation server, agents and gateways in each cluster.
began=$(now)
prepare() { in_cluster "$1" apply --server-side --force-conflicts -f "$here/namespace.yaml" >/dev/null; }
# The tag does not change between builds, so the image id in an annotation triggers the rollout.
image_id=$(docker image inspect --format '{{.Id}}' isthmus:kind)
# The CLI contains the chart, which rejects the values of a later release. So use the values of the checkout that has built the CLI.
lab_values=$binaries/../../deploy/kind/values.yaml
[ -f "$lab_values" ] || lab_values=$here/values.yaml
# values_of CLUSTER: its chart values for --set.
values_of() {
    # So that the lab has both kinds.
    if [ "$1" = west ]; then capture=node; else capture=pod; fi
    printf '%s\n' "region=$1,sidecars.capture=$capture,podAnnotations.image=$image_id${semantics:+,semantics=$semantics}${values:+,$values}"
}
# add CLUSTER VERB FLAG...: the name of the node stays when the machine restarts, unlike its address. The engine resolves
# that name only over IPv4.
add() {
    cluster=$1
    shift
    has "$nat" "$cluster" || [ "$family" = ipv6 ] || set -- "$@" --server-address "$(node_of "$cluster")"
    if has "$relays" "$cluster"; then
        set -- "$@" --relay
    elif [ -n "$relays" ]; then
        set -- "$@" --relays "$(printf %s "$relays" | tr ' ' ,)"
    fi
    "$state/isthmus" "$@" --context "kind-$cluster" --values "$lab_values" \
        ${telemetry:+--values "$telemetry/values.yaml"} ${values_file:+--values "$values_file"} \
        --set "$(values_of "$cluster")" >"$state/$cluster.log" 2>&1 ||
        fail "isthmus $1 failed in $cluster: $(cat "$state/$cluster.log")"
}
join() { if has "$nat" "$1"; then add "$1" join --no-inbound; else add "$1" join --with-server; fi; }
# shellcheck disable=SC2086 # names
at_once prepare $clusters
# shellcheck disable=SC2086 # names
set -- $public $nat
add "$1" install --clusterset "$CLUSTERSET" $shared_root
done_in "$began" "isthmus install: $1"
began=$(now)
shift
at_once join "$@"
[ $# = 0 ] || done_in "$began" "isthmus join: $*"

# 6. The sample application, and the first request between clusters.
if [ "$samples" = true ]; then
    began=$(now)
    # A scope with a cluster that has not joined is a problem of `isthmus check`.
    case " $clusters " in *" south "*) scope=south ;; *) scope=west ;; esac
    if [ "$family" = ipv6 ]; then any_address='[::]'; else any_address=0.0.0.0; fi
    sample() {
        for file in "$here/samples/common.yaml" "$here/samples/$1.yaml"; do
            [ ! -f "$file" ] || sed "s/@CLUSTER@/$1/; s/scope: south/scope: $scope/; s/0\.0\.0\.0/$any_address/" "$file" |
                in_cluster "$1" apply -f - >/dev/null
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
        until answer=$(in_cluster east -n demo exec deploy/caller -- curl -sS --fail --max-time 5 http://echo.demo.svc.clusterset.local/ 2>&1); do
            [ $(($(now) - began)) -lt 60 ] || fail "a pod in east cannot reach the service echo in west: $answer"
            sleep 0.2
        done
        done_in "$began" "first request from east to west: $answer"
        ;;
    esac
fi
[ -z "$telemetry" ] || "$telemetry/deploy.sh"
done_in "$begin" "total"

cat <<TEXT

Try:
  export KUBECONFIG=$kubeconfig
  kubectl --context kind-east -n demo exec deploy/caller -- curl -s http://echo.demo.svc.clusterset.local/
  kubectl --context kind-east -n demo exec deploy/caller -- dig +short +search echo.demo.svc.clusterset.local
  kubectl --context kind-west -n demo get serviceexport,serviceimport
  .kind/isthmus status
  .kind/isthmus explain demo/echo --from east
  deploy/kind/down.sh                                   (remove the lab)
TEXT
[ "$(uname -s)" != Linux ] || echo '  cargo run -p multi-cluster-e2e-lab -- kind-check      (all checks)'
[ -z "$telemetry" ] || cat <<TEXT

Telemetry (docs/tasks/telemetry.md):
  .kind/isthmus top -n store --edges
  kubectl --context kind-east -n observability port-forward service/prometheus 9090
  kubectl --context kind-east -n observability port-forward service/jaeger-ui 16686
TEXT
