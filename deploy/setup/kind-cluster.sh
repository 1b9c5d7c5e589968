#!/bin/sh
# Creates or deletes a kind cluster.
#
#   deploy/setup/kind-cluster.sh up NAME INDEX KUBECONFIG
#   deploy/setup/kind-cluster.sh down NAME INDEX KUBECONFIG
#
# INDEX (1 to 15) selects the address ranges: pods in 10.(240+INDEX).0.0/16, services in 10.(90+INDEX).0.0/16. Clusters of
# one container engine need different ones. The context kind-NAME is added to or removed from the file KUBECONFIG.
# Repeated runs change nothing, and runs for different clusters can be concurrent.
#
# The container engine comes from engine.sh, the node image from node-image.sh. Public node images use kind's own network
# plugin. The image built here has none, and uses a bridge on each node with routes between them.
#
# ISTHMUS_KIND: path of another kind. ISTHMUS_WORKERS: number of nodes beside the control plane, which also runs pods (0 to 8).
# ISTHMUS_IP_FAMILY: ipv4 (default), dual or ipv6. The IPv6 addresses are in fd00:10:(240+INDEX)::/56 and fd00:10:(90+INDEX)::/112.
# ISTHMUS_KUBE_PROXY=nftables: kube-proxy uses nftables instead of iptables, and has no cluster CIDR.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

COREDNS_TAG=v1.12.4
ETCD_TAG=3.6.8

usage() {
    fail "$1 (usage: kind-cluster.sh up|down NAME INDEX KUBECONFIG)" 64
}
[ $# = 4 ] || usage "four arguments are needed"
verb=$1 name=$2 index=$3 kubeconfig=$4
case $name in
'' | *[!a-z0-9-]* | -* | *-) usage "$name is not a valid cluster name" ;;
esac
case $index in
[1-9] | 1[0-5]) ;;
*) usage "INDEX must be 1 to 15, not $index" ;;
esac

workers=${ISTHMUS_WORKERS:-0} family=${ISTHMUS_IP_FAMILY:-ipv4} proxy_mode=${ISTHMUS_KUBE_PROXY:-iptables}
case $workers in
[0-8]) ;;
*) usage "ISTHMUS_WORKERS must be 0 to 8, not $workers" ;;
esac
pods=10.$((240 + index)) pods6=fd00:10:$((240 + index))

engine=$("$here/engine.sh")
export "$engine"
image=$("$here/node-image.sh" --name)
cache=$(cache_directory)/kind
mkdir -p "$cache"

if [ -n "${ISTHMUS_KIND:-}" ]; then
    kind=$ISTHMUS_KIND
elif [ -n "${ISTHMUS_NODE_IMAGE:-}" ] && command -v kind >/dev/null 2>&1; then
    kind=kind
else
    kind=$("$here/kubernetes.sh" kind)/kind
fi
exists() {
    "$kind" get clusters --quiet | grep -qxF "$name"
}

if [ "$verb" = down ]; then
    # Also removes the context if the cluster no longer exists.
    one_at_a_time "$cache/.kubeconfig.lock"
    "$kind" delete cluster --quiet --name "$name" --kubeconfig "$kubeconfig" || fail "could not delete the cluster $name"
    rm -rf "$cache/$name".*conflist "$cache/$name.kubeconfig" "$cache/$name.patches"
    exit 0
fi
[ "$verb" = up ] || usage "unknown command $verb"
# kind fails if another kind process writes the file at the same time.
write_kubeconfig() {
    one_at_a_time "$cache/.kubeconfig.lock"
    "$kind" export kubeconfig --quiet --name "$name" --kubeconfig "$kubeconfig"
}
node_name() {
    case $1 in
    0) echo "$name-control-plane" ;;
    1) echo "$name-worker" ;;
    *) echo "$name-worker$1" ;;
    esac
}
# Drops packets that would leave the network of the lab, such as those for a pod of another cluster. Without this, they take the node's
# default route. The node itself can still pull images.
fence() {
    # shellcheck disable=SC2016 # for the shell of the node
    docker exec "$1" sh -ec 'restrict() {
            router=$(ip "$1" route show default | cut -d" " -f3)
            [ -n "$router" ] || return 0
            leaving="rt $2 nexthop $router $2 daddr != $router"
            nft "add table $2 isthmus-lab; flush table $2 isthmus-lab
                add chain $2 isthmus-lab pods { type filter hook forward priority 0; }
                add rule $2 isthmus-lab pods $leaving counter drop
                add chain $2 isthmus-lab node { type filter hook postrouting priority 0; }
                add rule $2 isthmus-lab node $leaving $2 daddr { $3 } counter drop"
        }
        restrict -4 ip "10.91.0.0-10.105.255.255, 10.240.0.0/12, 240.0.0.0/4"
        [ "$0" = ipv4 ] || restrict -6 ip6 fd00::/8' "$family" ||
        fail "could not restrict the traffic of the node $1 to the lab; the kernel of the container engine must support nftables"
}
# Routes the pods of each node on the node $1. Connections between pods keep their source address, unlike with the bridge's ipMasq.
route_pods() {
    commands="nft 'add table inet isthmus-nat; flush table inet isthmus-nat
        add chain inet isthmus-nat pods { type nat hook postrouting priority 101; }
        add rule inet isthmus-nat pods ip saddr $pods.0.0/16 ip daddr != $pods.0.0/16 masquerade
        add rule inet isthmus-nat pods ip6 saddr $pods6::/56 ip6 daddr != $pods6::/56 masquerade'"
    for other in $(seq 0 "$workers"); do
        [ "$other" != "$1" ] || continue
        addresses=$(docker inspect --format '{{with .NetworkSettings.Networks.kind}}{{.IPAddress}} {{.GlobalIPv6Address}}{{end}}' "$(node_name "$other")")
        [ "$family" = ipv6 ] || commands="$commands; ip route replace $pods.$other.0/24 via ${addresses% *}"
        [ "$family" = ipv4 ] || commands="$commands; ip route replace $pods6:$other::/64 via ${addresses#* }"
    done
    docker exec "$(node_name "$1")" sh -ec "$commands" || fail "could not route the pods of the cluster $name"
}
connect_nodes() {
    for node in $(seq 0 "$workers"); do
        fence "$(node_name "$node")"
        [ "$workers" = 0 ] || [ -n "${ISTHMUS_NODE_IMAGE:-}" ] || route_pods "$node"
    done
}
if exists; then
    connect_nodes
    write_kubeconfig
    exit 0
fi
image=$("$here/node-image.sh")

services=$((90 + index))
# of_family IPV4 IPV6: the values that the cluster uses, separated by a comma.
of_family() {
    case $family in ipv4) echo "$1" ;; ipv6) echo "$2" ;; *) echo "$1,$2" ;; esac
}
networking="ipFamily: $family, podSubnet: '$(of_family "$pods.0.0/16" "$pods6::/56")'"
networking="$networking, serviceSubnet: '$(of_family "10.$services.0.0/16" "fd00:10:$services::/112")'"
# By default, kind publishes the API server of an IPv6 cluster at ::1, which Docker Desktop does not forward.
networking="$networking, apiServerAddress: 127.0.0.1"
[ -n "${ISTHMUS_NODE_IMAGE:-}" ] || networking="$networking, disableDefaultCNI: true"
# Prints the entry of node $1, and writes the configuration of its bridge.
describe_node() {
    if [ "$1" = 0 ]; then echo '- role: control-plane'; else echo '- role: worker'; fi
    [ -z "${ISTHMUS_NODE_IMAGE:-}" ] || return 0
    ranges=$(of_family "[{\"subnet\": \"$pods.$1.0/24\"}]" "[{\"subnet\": \"$pods6:$1::/64\"}]")
    routes=$(of_family '{"dst": "0.0.0.0/0"}' '{"dst": "::/0"}')
    masquerades=true
    [ "$workers" = 0 ] || masquerades=false
    cat >"$cache/$name.$1.conflist" <<JSON
{"cniVersion": "1.0.0", "name": "bridge", "plugins": [
  {"type": "bridge", "bridge": "cni0", "isGateway": true, "ipMasq": $masquerades, "hairpinMode": true,
   "ipam": {"type": "host-local", "ranges": [$ranges], "routes": [$routes]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
JSON
    echo "  extraMounts:"
    echo "  - {hostPath: \"$cache/$name.$1.conflist\", containerPath: /etc/cni/net.d/10-bridge.conflist}"
    echo "  - {hostPath: \"$cache/$name.patches\", containerPath: /kind/patches}"
}
# A CPU request is also the pod's weight on a busy machine. With kubeadm's 650m, the control plane starves the gateways and the sidecars
# during a rollout.
mkdir -p "$cache/$name.patches"
for request in kube-apiserver=60m etcd=30m kube-controller-manager=30m kube-scheduler=20m; do
    component=${request%=*}
    echo "spec: {containers: [{name: $component, resources: {requests: {cpu: ${request#*=}}}}]}" >"$cache/$name.patches/$component.yaml"
done
config=$(mktemp "$cache/.$name.XXXXXX")
trap 'rm -f "$config"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
cat >"$config" <<YAML
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: $name
networking: {$networking, kubeProxyMode: $proxy_mode}
nodes:
$(for node in $(seq 0 "$workers"); do describe_node "$node"; done)
kubeadmConfigPatches:
- |
  # Since Kubernetes 1.35, the kubelet rejects hosts with cgroup v1 by default.
  kind: KubeletConfiguration
  failCgroupV1: false
YAML
if [ -z "${ISTHMUS_NODE_IMAGE:-}" ]; then
    cat >>"$config" <<YAML
# There is one of each. They would exit when a busy machine delays the renewal of their Lease. The format depends on the release of kind.
- |
  apiVersion: kubeadm.k8s.io/v1beta3
  kind: ClusterConfiguration
  controllerManager: {extraArgs: {leader-elect: "false"}}
  scheduler: {extraArgs: {leader-elect: "false"}}
- |
  apiVersion: kubeadm.k8s.io/v1beta4
  kind: ClusterConfiguration
  controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
  scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
# By default, the kubelet reads the statistics of all containers every 10 s. In v1beta4, these patches would replace kind's arguments.
- |
  apiVersion: kubeadm.k8s.io/v1beta3
  kind: InitConfiguration
  nodeRegistration: {kubeletExtraArgs: {housekeeping-interval: 1m}}
- |
  kind: InitConfiguration
  patches: {directory: /kind/patches}
- |
  apiVersion: kubeadm.k8s.io/v1beta3
  kind: JoinConfiguration
  nodeRegistration: {kubeletExtraArgs: {housekeeping-interval: 1m}}
- |
  kind: ClusterConfiguration
  imageRepository: isthmus.local/k8s
  dns: {imageRepository: isthmus.local/k8s, imageTag: $COREDNS_TAG}
  etcd: {local: {imageRepository: isthmus.local/k8s, imageTag: $ETCD_TAG}}
- |
  # Restart crashed containers quickly, because tests kill them.
  kind: KubeletConfiguration
  featureGates: {KubeletCrashLoopBackOffMax: true}
  crashLoopBackOff: {maxContainerRestartPeriod: 2s}
containerdConfigPatches:
- |
  # By default, containerd reads the statistics of all containers each second, which is a quarter of an idle lab's CPU time.
  [plugins."io.containerd.cri.v1.runtime"]
  stats_collect_period = "1m"
YAML
fi
# --quiet would also hide the errors.
output=$("$kind" create cluster --image "$image" --config "$config" --kubeconfig "$cache/$name.kubeconfig" --wait 120s 2>&1) ||
    fail "kind could not create the cluster $name: $output"
connect_nodes
# By default, a busy kubelet and containerd leave the pods a third of the node's CPU time. These weights leave them two thirds.
[ -n "${ISTHMUS_NODE_IMAGE:-}" ] || for node in $(seq 0 "$workers"); do
    docker exec "$(node_name "$node")" sh -ec \
        'systemctl set-property kubelet.slice CPUWeight=400; systemctl set-property kubelet.service CPUWeight=50'
done
# A ready node does not yet have the default service account and a running CoreDNS.
in_node() {
    docker exec "$name-control-plane" kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout=0 "$@" >/dev/null
}
if [ "$workers" != 0 ]; then
    in_node taint node "$name-control-plane" node-role.kubernetes.io/control-plane-
    # With this label, the agent does not publish the node's address for the east-west gateways.
    in_node label node "$name-control-plane" node.kubernetes.io/exclude-from-external-load-balancers-
fi
# kubeadm always sets the cluster CIDR. The next command restarts kube-proxy.
[ "$proxy_mode" = iptables ] || docker exec --env KUBECONFIG=/etc/kubernetes/admin.conf "$name-control-plane" sh -ec \
    'kubectl -n kube-system get configmap kube-proxy -o yaml | sed "/^ *clusterCIDR:/d" | kubectl replace -f - >/dev/null'
# Without a request, kube-proxy can take more than 10 s for an update on a busy machine.
in_node -n kube-system set resources daemonset/kube-proxy --requests=cpu=150m
in_node wait --for=create serviceaccount/default --timeout=120s &&
    in_node -n kube-system rollout status deployment/coredns --timeout=120s ||
    fail "the cluster $name was created, but CoreDNS does not become ready; run: kubectl -n kube-system describe pods"
write_kubeconfig
