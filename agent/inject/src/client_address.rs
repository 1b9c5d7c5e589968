//! The source address of a proxy's connections to the application of its pod.
//!
//! To keep the address of a client, the proxy connects *to* that address, on the port of the
//! application. NAT rules then swap source and destination, and the kernel routes the replies back
//! over loopback. Unlike `IP_TRANSPARENT`, this needs no routing rules and no privileges in Envoy.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

/// What the application sees as the address of its clients. It is never the pod's own address,
/// because the application would take its clients for local processes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientAddress {
    /// The address from which the connection has reached the pod.
    Original,
    /// One address for all clients, which is on no interface of the pod. It is the default of
    /// sidecars.
    #[default]
    Fixed,
}

/// An address for each IP family that no host has, and its name in the pod's hosts file.
#[derive(Debug, Clone, Copy)]
pub struct FixedSource {
    ipv4: Ipv4Addr,
    ipv6: Ipv6Addr,
    name: &'static str,
}

/// The source of clients with [`ClientAddress::Fixed`].
pub const CLIENTS: FixedSource = FixedSource::new(6, "client.isthmus.internal");
/// The source of a sidecar's probes and scrapes, so that a server does not count them against its
/// clients.
pub(crate) const PROBES: FixedSource = FixedSource::new(21, "kubelet.isthmus.internal");

/// Connection tracking does not translate packets outside of the window. They would leave the pod,
/// and cause a reset.
pub(crate) const DROP_UNTRANSLATED: &str = "  chain untranslated {
    type filter hook output priority 0
    tcp flags & rst == 0 ct state invalid drop
  }
";

impl ClientAddress {
    const ALL: [Self; 2] = [Self::Original, Self::Fixed];

    /// Reads the value of an annotation.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|it| it.as_str().eq_ignore_ascii_case(text.trim()))
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Original => "original",
            Self::Fixed => "fixed",
        }
    }
}

impl FixedSource {
    const fn new(host: u8, name: &'static str) -> Self {
        Self {
            ipv4: Ipv4Addr::new(169, 254, 15, host),
            ipv6: Ipv6Addr::new(0xfd69, 0x7374, 0x686d, 0, 0, 0, 0, host as u16),
            name,
        }
    }

    /// Its address in the IP family of `destination`.
    pub fn address_for(self, destination: IpAddr) -> IpAddr {
        match destination {
            IpAddr::V4(_) => self.ipv4.into(),
            IpAddr::V6(_) => self.ipv6.into(),
        }
    }

    /// The entries for `hostAliases`. Without them, a server that looks up the name of each client
    /// would wait for a DNS server outside of the cluster.
    pub(crate) fn host_aliases(self) -> [serde_json::Value; 2] {
        [IpAddr::from(self.ipv4), self.ipv6.into()]
            .map(|ip| serde_json::json!({ "ip": ip, "hostnames": [self.name] }))
    }

    /// Rules for the hook `postrouting` that give this source to the matching connections.
    pub(crate) fn rules(self, condition: &str) -> String {
        let Self { ipv4, ipv6, .. } = self;
        format!(
            "    {condition} ip daddr != 127.0.0.0/8 snat ip to {ipv4}
    {condition} ip6 daddr != ::1 snat ip6 to {ipv6}
"
        )
    }
}

/// The chains that swap the addresses of the matching connections. They precede the other NAT
/// chains. Connections to the pod's own address need no swap.
pub(crate) fn swap_chains(condition: &str) -> String {
    format!(
        "  chain swap_destination {{
    type nat hook output priority -101
    {condition} oifname != \"lo\" dnat ip to ip saddr
    {condition} oifname != \"lo\" dnat ip6 to ip6 saddr
  }}
  chain swap_source {{
    type nat hook postrouting priority 98
    {condition} ct status dnat snat ip to ct original ip daddr
    {condition} ct status dnat snat ip6 to ct original ip6 daddr
  }}
"
    )
}
