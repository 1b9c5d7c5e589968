#!/bin/sh
# Puts a cluster of the running kind lab behind NAT. It changes nothing in Isthmus; up.sh --nat does both.
#
#   deploy/kind/nat.sh west on       its nodes translate their connections to other clusters, and accept none from them
#   deploy/kind/nat.sh west forget   the NAT loses its state, and silently drops the packets of open connections
#   deploy/kind/nat.sh west off
#
# The rules are in the nodes, and end when a node restarts. They do not affect this machine or the nodes of the same cluster. They also
# cut off a federation server in the cluster.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"

TABLE='inet isthmus-behind-nat'

[ $# = 2 ] || fail "usage: $0 CLUSTER on|forget|off" 64
name=$1 verb=$2
use_lab
has "$clusters" "$name" || fail "the lab has no cluster $name; choose one of: $clusters" 64
case $verb in on | forget | off) ;; *) fail "unknown command $verb; use on, forget or off" 64 ;; esac
peers=$(for other in $clusters; do [ "$other" = "$name" ] || addresses_of "$other"; done)

# Prints the commands for nft. The public address is that of the node, by which the simulated links recognize its packets.
rules() {
    printf 'add table %s\ndelete table %s\n' "$TABLE" "$TABLE"
    [ "$verb" = on ] || return 0
    cat <<RULES
table $TABLE {
    chain inbound {
        icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept
        ct direction reply accept
        counter drop
    }
    # Otherwise, Linux would give a forgotten connection a new port, and the reset from the peer would end it at once.
    chain outbound {
        ct state new tcp flags & (syn | ack) != syn counter drop
        meta l4proto tcp ct state invalid counter drop
    }
    # Before kube-proxy and the network plugin translate addresses.
    chain prerouting { type filter hook prerouting priority -150; }
    chain postrouting { type filter hook postrouting priority 0; }
    chain translate { type nat hook postrouting priority 90; }
}
RULES
    for peer in $peers; do
        case $peer in *:*) family=ip6 ;; *) family=ip ;; esac
        echo "add rule $TABLE prerouting $family saddr $peer jump inbound"
        echo "add rule $TABLE postrouting $family daddr $peer jump outbound"
        echo "add rule $TABLE translate $family daddr $peer meta l4proto { tcp, udp } counter masquerade fully-random"
    done
}

nodes=$(nodes_of "$name")
[ -n "$nodes" ] || fail "$name has no running node"
for node in $nodes; do
    if [ "$verb" != forget ]; then
        rules | docker exec --interactive "$node" nft --file - || fail "could not change the packet filter of a node of $name"
        continue
    fi
    docker exec "$node" nft "list table $TABLE" >/dev/null 2>&1 || fail "$name is not behind NAT; run: $0 $name on"
    for peer in $peers; do
        # conntrack also fails if it finds no entry.
        output=$(docker exec "$node" conntrack --delete --orig-dst "$peer" 2>&1) ||
            case $output in *'0 flow entries'*) ;; *) fail "could not delete the state of a node of $name: $output" ;; esac
    done
done
