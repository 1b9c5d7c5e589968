#!/bin/sh
# Provides the programs for the tests of networks and clocks: ip, tc, nft, HAProxy, Squid, Unbound and libfaketime.
# On Debian, root installs missing ones.
#
#   deploy/setup/network-tools.sh
set -eu
. "$(dirname "$0")/common.sh"

set --
for pair in tc:iproute2 nft:nftables haproxy:haproxy squid:squid unbound:unbound faketime:faketime; do
    command -v "${pair%%:*}" >/dev/null 2>&1 || set -- "$@" "${pair##*:}"
done
# As a service, Unbound would take port 53, and could become the resolver of this machine.
if ! command -v unbound >/dev/null 2>&1 && [ -d /run/systemd/system ] && [ "$(id -u)" = 0 ]; then
    systemctl mask unbound.service unbound-resolvconf.service
fi
[ $# = 0 ] || install_debian "$@"
