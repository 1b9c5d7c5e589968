#!/bin/sh
# Provides the programs for the network tests: ip, tc, nft, HAProxy and Squid. On Debian, root installs missing ones.
#
#   deploy/setup/network-tools.sh
set -eu
. "$(dirname "$0")/common.sh"

set --
for pair in tc:iproute2 nft:nftables haproxy:haproxy squid:squid; do
    command -v "${pair%%:*}" >/dev/null 2>&1 || set -- "$@" "${pair##*:}"
done
[ $# = 0 ] || install_debian "$@"
