#!/bin/sh
# Creates or deletes a kind cluster with one node.
#
#   deploy/setup/kind-cluster.sh up NAME INDEX KUBECONFIG
#   deploy/setup/kind-cluster.sh down NAME INDEX KUBECONFIG
#
# INDEX (1 to 15) selects the address ranges: pods in 10.(240+INDEX).0.0/16, services in 10.(90+INDEX).0.0/16. Clusters of
# one container engine need different ones. The context kind-NAME is added to or removed from the file KUBECONFIG.
# Repeated runs change nothing, and runs for different clusters can be concurrent.
#
# The container engine comes from engine.sh, the node image from node-image.sh. Public node images use kind's own network
# plugin. The image built here has none and uses a bridge, which is enough for one node. ISTHMUS_KIND: path of another kind.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

COREDNS_TAG=v1.12.4
ETCD_TAG=3.6.8
# Each cluster needs about 27. The usual limit of 128 causes "too many open files".
INOTIFY_INSTANCES=1024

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
    rm -f "$cache/$name.conflist" "$cache/$name.kubeconfig"
    exit 0
fi
[ "$verb" = up ] || usage "unknown command $verb"
# kind fails if another kind process writes the file at the same time.
write_kubeconfig() {
    one_at_a_time "$cache/.kubeconfig.lock"
    "$kind" export kubeconfig --quiet --name "$name" --kubeconfig "$kubeconfig"
}
# Drops packets that would leave the network of the lab, such as those for a pod of another cluster. Without this, they take the node's
# default route. The node itself can still pull images.
fence() {
    # shellcheck disable=SC2016 # for the shell of the node
    docker exec "$name-control-plane" sh -ec 'router=$(ip -4 route show default | cut -d" " -f3)
        leaving="rt ip nexthop $router ip daddr != $router"
        nft "add table ip isthmus-lab; flush table ip isthmus-lab
            add chain ip isthmus-lab pods { type filter hook forward priority 0; }
            add rule ip isthmus-lab pods $leaving counter drop
            add chain ip isthmus-lab node { type filter hook postrouting priority 0; }
            add rule ip isthmus-lab node $leaving ip daddr { 10.91.0.0-10.105.255.255, 10.240.0.0/12, 240.0.0.0/4 } counter drop"' ||
        fail "could not restrict the traffic of the cluster $name to the lab"
}
if exists; then
    fence
    write_kubeconfig
    exit 0
fi
image=$("$here/node-image.sh")

instances=$(cat /proc/sys/fs/inotify/max_user_instances 2>/dev/null) || instances=$INOTIFY_INSTANCES
if [ "$instances" -lt "$INOTIFY_INSTANCES" ] &&
    ! sysctl -q -w "fs.inotify.max_user_instances=$INOTIFY_INSTANCES" 2>/dev/null; then
    say "fs.inotify.max_user_instances is only $instances, so a fourth cluster may fail; run: sudo sysctl -w fs.inotify.max_user_instances=$INOTIFY_INSTANCES"
fi

pods=10.$((240 + index))
services=10.$((90 + index))
config=$(mktemp "$cache/.$name.XXXXXX")
trap 'rm -f "$config"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
if [ -n "${ISTHMUS_NODE_IMAGE:-}" ]; then
    cat >"$config" <<YAML
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: $name
networking: {podSubnet: $pods.0.0/16, serviceSubnet: $services.0.0/16}
nodes: [{role: control-plane}]
YAML
else
    cat >"$cache/$name.conflist" <<JSON
{"cniVersion": "1.0.0", "name": "bridge", "plugins": [
  {"type": "bridge", "bridge": "cni0", "isGateway": true, "ipMasq": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "ranges": [[{"subnet": "$pods.0.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
JSON
    cat >"$config" <<YAML
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: $name
networking: {disableDefaultCNI: true, kubeProxyMode: iptables, podSubnet: $pods.0.0/16, serviceSubnet: $services.0.0/16}
nodes:
- role: control-plane
  extraMounts: [{hostPath: "$cache/$name.conflist", containerPath: /etc/cni/net.d/10-bridge.conflist}]
kubeadmConfigPatches:
- |
  kind: ClusterConfiguration
  imageRepository: isthmus.local/k8s
  dns: {imageRepository: isthmus.local/k8s, imageTag: $COREDNS_TAG}
  etcd: {local: {imageRepository: isthmus.local/k8s, imageTag: $ETCD_TAG}}
- |
  # Allow hosts with cgroup v1. Restart crashed containers quickly, because tests kill them.
  kind: KubeletConfiguration
  failCgroupV1: false
  crashLoopBackOff: {maxContainerRestartPeriod: 2s}
YAML
fi
"$kind" create cluster --quiet --image "$image" --config "$config" --kubeconfig "$cache/$name.kubeconfig" --wait 120s ||
    fail "kind could not create the cluster $name; see the error above"
fence
# A ready node does not yet have the default service account and a running CoreDNS.
in_node() {
    docker exec "$name-control-plane" kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout=0 "$@" >/dev/null
}
in_node wait --for=create serviceaccount/default --timeout=120s &&
    in_node -n kube-system rollout status deployment/coredns --timeout=120s ||
    fail "the cluster $name was created, but CoreDNS does not become ready; run: kubectl -n kube-system describe pods"
write_kubeconfig
