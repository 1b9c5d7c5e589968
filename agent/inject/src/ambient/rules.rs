//! The input of `nft` for ambient mode. Each text replaces the earlier rules in one transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use super::denials::Denials;
use crate::capture::{except, inbound_exceptions, outbound_exceptions};
use crate::client_address::{DROP_UNTRANSLATED, swap_chains};
use crate::options::PodOptions;

/// `SO_MARK` of the node proxy's connections to the application, whose
/// [addresses are swapped](crate::client_address).
pub const SWAPPED: u32 = 0x15a2;

/// `SO_MARK` of its other connections.
pub const TO_PEER: u32 = 0x15a1;

/// With the rules of a pod, a datagram to this address gets "host unreachable". So the init
/// container detects them without privileges.
pub const MARKER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 6), 15_020);

/// The table that redirects connections.
pub const TABLE: &str = "isthmus-ambient";

/// The table that swaps addresses. It stays when the pod leaves the mesh: without it, a connection
/// for the application would reach the client.
const SWAP_TABLE: &str = "isthmus-ambient-swap";

/// Connections from before the rules are new to connection tracking too, and must not be
/// redirected.
const ONLY_SYN: &str =
    "    meta l4proto != tcp return\n    tcp flags & (syn | ack) != syn return\n";

/// The secret by which a pod recognizes the connections of the kubelet.
///
/// The node writes it into the acknowledgment number and the urgent pointer of the SYN. TCP ignores
/// both there, routers and NAT leave them unchanged, and only a raw socket can choose them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ProbeSecret(pub u32, pub u16);

/// The destinations of incoming connections that are redirected. A pod or machine that routes for
/// others, as with containers of its own, also receives connections to other addresses.
#[derive(Debug, Clone, Copy)]
pub enum LocalAddresses<'a> {
    /// The addresses of a pod's interfaces. Loopback and link-local addresses are implied. The
    /// rules drop connections that arrive through a route of the type `local`.
    Listed(&'a BTreeSet<IpAddr>),
    /// The local routes of the routing table, including later ones. It needs `CONFIG_NFT_FIB_INET`,
    /// which the node images of AKS, GKE and Docker Desktop lack.
    Routed,
}

impl LocalAddresses<'_> {
    /// The rules that leave the chain for all other destinations.
    fn skip_others(self) -> String {
        let Self::Listed(addresses) = self else {
            return "    fib daddr type != local return\n".to_owned();
        };

        let mut ipv4 = "127.0.0.0/8".to_owned();
        let mut ipv6 = "::1, fe80::/10".to_owned();
        for address in addresses.iter().filter(|address| !address.is_loopback()) {
            match address {
                IpAddr::V4(address) => ipv4 += &format!(", {address}"),
                IpAddr::V6(address) if address.is_unicast_link_local() => {}
                IpAddr::V6(address) => ipv6 += &format!(", {address}"),
            }
        }
        format!("    ip daddr != {{ {ipv4} }} return\n    ip6 daddr != {{ {ipv6} }} return\n")
    }
}

/// Rules that load only if the kernel supports [`LocalAddresses::Routed`].
pub fn route_lookup_test() -> String {
    pod_table(&format!(
        "  chain inbound {{\n    type filter hook prerouting priority 0\n{}  }}\n",
        LocalAddresses::Routed.skip_others()
    ))
}

/// What the rules of an ambient pod depend on.
#[derive(Debug)]
pub struct Redirection<'a> {
    /// What its annotations exclude.
    pub options: &'a PodOptions,
    pub local_addresses: LocalAddresses<'a>,
    /// The listener for incoming connections.
    pub inbound_port: u16,
    /// The listener for outgoing connections.
    pub outbound_port: u16,
    /// `None` without a kubelet.
    pub probe_secret: Option<ProbeSecret>,
    /// The ports that the kubelet reaches without the proxy. Otherwise, a TCP probe would always
    /// pass.
    pub probe_ports: &'a BTreeSet<u16>,
    pub denials: &'a Denials,
}

/// Redirects the connections of a pod. The filters drop a SYN that has avoided the translation of
/// its address, and packets outside of the window, which would cause a reset.
pub fn redirect(redirection: &Redirection<'_>) -> String {
    let denials = redirection.denials.chains(redirection.options);
    let table = pod_table(&(chains(redirection) + &refusals(redirection) + &denials));
    format!(
        "{table}{}table inet {SWAP_TABLE} {{\n{}}}\n",
        remove_table(SWAP_TABLE),
        swap()
    )
}

/// Removes all rules.
pub fn remove() -> String {
    remove_table(TABLE) + &remove_table(SWAP_TABLE)
}

pub(super) fn remove_table(name: &str) -> String {
    format!("add table inet {name}\ndelete table inet {name}\n")
}

fn swap() -> String {
    swap_chains(&format!("meta skuid 0 meta mark {SWAPPED}")) + DROP_UNTRANSLATED
}

/// The sets of refused destinations in [`TABLE`], for IPv4 and IPv6. Their names contain the port
/// of a listener, so that only the process with that listener can fill them.
pub fn refused_sets(outbound_port: u16) -> [String; 2] {
    ["ipv4", "ipv6"].map(|family| format!("refused_{family}_{outbound_port}"))
}

/// Refuses the connections to the destinations in [`refused_sets`], before their redirection.
fn refusals(redirection: &Redirection<'_>) -> String {
    let [ipv4, ipv6] = refused_sets(redirection.outbound_port);
    let refuse = format!(
        "    ip daddr . tcp dport @{ipv4} reject with tcp reset
    ip6 daddr . tcp dport @{ipv6} reject with tcp reset
"
    );

    format!(
        "  set {ipv4} {{
    type ipv4_addr . inet_service
  }}
  set {ipv6} {{
    type ipv6_addr . inet_service
  }}
  chain inbound_refusals {{
    type filter hook prerouting priority -110
    iifname \"lo\" return
{}{}{refuse}  }}
  chain outbound_refusals {{
    type filter hook output priority -110
    meta skuid 0 meta mark {SWAPPED} return
{}{refuse}  }}
",
        redirection.local_addresses.skip_others(),
        redirection.inbound_exceptions(),
        redirection.outbound_exceptions()
    )
}

/// A copy of [`redirect`] as one line for `nft --interactive`. It ends with that process, and no
/// other one can remove it.
pub fn owned_copy(redirection: &Redirection<'_>) -> String {
    format!(
        "table inet isthmus-ambient-owned {{ flags owner; {} }}\n",
        (chains(redirection) + &swap()).replace('\n', ";")
    )
}

impl Redirection<'_> {
    /// The rules for incoming packets that are not redirected.
    fn inbound_exceptions(&self) -> String {
        let probes = self.probe_secret.map(|ProbeSecret(first, second)| {
            except(
                &format!("tcp ackseq {first} tcp urgptr {second} tcp dport"),
                self.probe_ports.iter(),
            )
        });

        format!(
            "{ONLY_SYN}{}{}",
            probes.unwrap_or_default(),
            inbound_exceptions(self.options)
        )
    }

    /// The same for outgoing packets.
    fn outbound_exceptions(&self) -> String {
        format!(
            "{ONLY_SYN}    meta skuid 0 meta mark {TO_PEER} return\n    oifname \"lo\" return\n{}",
            outbound_exceptions(self.options)
        )
    }
}

fn chains(redirection: &Redirection<'_>) -> String {
    let Redirection {
        inbound_port,
        outbound_port,
        ..
    } = redirection;
    let not_local = redirection.local_addresses.skip_others();
    let inbound = redirection.inbound_exceptions();
    let outbound = redirection.outbound_exceptions();

    format!(
        "  chain inbound {{
    type nat hook prerouting priority -100
{not_local}{inbound}    meta l4proto tcp redirect to :{inbound_port}
  }}
  chain outbound {{
    type nat hook output priority -100
    meta mark {TO_PEER} oifname \"lo\" meta l4proto tcp redirect to :{inbound_port}
{outbound}    meta l4proto tcp redirect to :{outbound_port}
  }}
  chain inbound_filter {{
    type filter hook input priority 0
    ct status dnat return
    tcp flags & (fin | rst) == 0 ct state invalid drop
    iifname \"lo\" return
{inbound}    drop
  }}
  chain outbound_filter {{
    type filter hook output priority 0
    ct status dnat return
{outbound}    drop
  }}
"
    )
}

/// Delays all connections of a pod: their clients repeat the dropped SYN.
pub fn hold() -> String {
    let chain = |hook, interface| {
        format!(
            "  chain {hook} {{\n    type filter hook {hook} priority 0\n{ONLY_SYN}    {interface} != \"lo\" drop\n  }}\n"
        )
    };
    pod_table(&(chain("input", "iifname") + &chain("output", "oifname")))
}

/// Redirects nothing. Open connections still need the translation of addresses and connection
/// tracking, which one chain keeps active.
pub fn release() -> String {
    pod_table(
        "  chain open {\n    type nat hook output priority -100\n    ct state new return\n  }\n",
    )
}

/// The rules of the node: the connections of its root processes to these addresses get the secret
/// of the pod.
///
/// The chain precedes kube-proxy, so it does not match connections to Services.
pub fn mark_probes(pods: &BTreeMap<IpAddr, ProbeSecret>) -> String {
    let remove = remove_table("isthmus-probes");
    if pods.is_empty() {
        return remove;
    }

    let rules = pods.iter().map(|(address, ProbeSecret(first, second))| {
        let family = if address.is_ipv4() { "ip" } else { "ip6" };
        format!("    {family} daddr {address} meta skuid 0 tcp ackseq set {first} tcp urgptr set {second}\n")
    });

    format!(
        "{remove}table inet isthmus-probes {{
  chain own {{
    type filter hook output priority -150
{ONLY_SYN}{}  }}
}}
",
        rules.collect::<String>()
    )
}

fn pod_table(chains: &str) -> String {
    format!(
        "{}table inet {TABLE} {{
  chain marker {{
    type filter hook input priority 0
    ip daddr {} udp dport {} reject with icmp type admin-prohibited
  }}
{chains}}}
",
        remove_table(TABLE),
        MARKER.ip(),
        MARKER.port()
    )
}
