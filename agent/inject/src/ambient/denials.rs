//! The rules for the traffic that does not pass the node proxy, and that the policies of a pod deny:
//! datagrams, and connections from before the pod had its rules.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use super::rules::remove_table;
use crate::capture::except;
use crate::options::PodOptions;

const SIDECAR_TABLE: &str = "isthmus-datagrams";

/// What the policies of a pod deny.
#[derive(Debug, Default)]
pub struct Denials {
    /// Open connections, as the address of the client and the port of the pod.
    pub connections: BTreeSet<(SocketAddr, u16)>,
    /// The sources of datagrams. The first entry for a port decides. Without entries, all are
    /// admitted.
    pub datagram_sources: Vec<DatagramSources>,
    /// The east-west gateways, which apply the policies to their datagrams themselves.
    pub gateways: BTreeSet<IpAddr>,
}

/// The only addresses from which a port accepts datagrams.
#[derive(Debug)]
pub struct DatagramSources {
    /// `None` means all ports.
    pub port: Option<u16>,
    /// Both ends of a range have the same IP family.
    pub addresses: Vec<RangeInclusive<IpAddr>>,
}

impl Denials {
    /// The input of `nft` for a pod with a sidecar. It replaces only the rules for datagrams.
    pub fn rules_beside_sidecar(&self, options: &PodOptions) -> String {
        let remove = remove_table(SIDECAR_TABLE);
        let chain = self.datagram_chain(options);
        if chain.is_empty() {
            return remove;
        }
        format!("{remove}table inet {SIDECAR_TABLE} {{\n{chain}}}\n")
    }

    pub(super) fn chains(&self, options: &PodOptions) -> String {
        self.connection_chains() + &self.datagram_chain(options)
    }

    /// Each side gets a reset with its next packet. Redirected connections have other ports here.
    fn connection_chains(&self) -> String {
        if self.connections.is_empty() {
            return String::new();
        }

        let mut chains = String::new();
        for (hook, interface, ends) in [
            ("input", "iifname", "saddr . tcp sport . tcp dport"),
            ("output", "oifname", "daddr . tcp dport . tcp sport"),
        ] {
            // Writing to a String cannot fail.
            let _ = write!(
                chains,
                "  chain denied_{hook} {{
    type filter hook {hook} priority 0
    {interface} \"lo\" return
    ct status dnat return
    tcp flags & (syn | rst) != 0 return
{}{}  }}
",
                self.reset_rule(&format!("ip {ends}"), true),
                self.reset_rule(&format!("ip6 {ends}"), false),
            );
        }
        chains
    }

    fn reset_rule(&self, fields: &str, is_ipv4: bool) -> String {
        let all = self.connections.iter();
        let of_family: Vec<String> = all
            .filter(|(client, _)| client.is_ipv4() == is_ipv4)
            .map(|(client, port)| format!("{} . {} . {port}", client.ip(), client.port()))
            .collect();

        if of_family.is_empty() {
            return String::new();
        }
        format!(
            "    {fields} {{ {} }} reject with tcp reset\n",
            of_family.join(", ")
        )
    }

    /// The pod still gets the replies to its own datagrams.
    fn datagram_chain(&self, options: &PodOptions) -> String {
        if self.datagram_sources.is_empty() {
            return String::new();
        }

        let ports = &options.inbound_ports;
        let mut rules = if ports.by_default {
            except("udp dport", ports.exceptions.iter())
        } else if ports.exceptions.is_empty() {
            return String::new();
        } else {
            except("udp dport !=", ports.exceptions.iter())
        };

        let (ipv4, ipv6): (Vec<&IpAddr>, _) = self.gateways.iter().partition(|it| it.is_ipv4());
        rules += &except("ip saddr", ipv4.into_iter());
        rules += &except("ip6 saddr", ipv6.into_iter());

        for DatagramSources { port, addresses } in &self.datagram_sources {
            let port = port.map_or_else(String::new, |port| format!("udp dport {port} "));
            for (field, is_ipv4) in [("ip saddr", true), ("ip6 saddr", false)] {
                let ranges = addresses
                    .iter()
                    .filter(|it| it.start().is_ipv4() == is_ipv4);
                rules += &except(&format!("{port}{field}"), ranges.map(format_range));
            }
            let _ = writeln!(rules, "    {port}drop");
        }

        format!(
            "  chain datagrams {{
    type filter hook input priority 0
    meta l4proto != udp return
    iifname \"lo\" return
    ct direction reply return
{rules}  }}
"
        )
    }
}

fn format_range(range: &RangeInclusive<IpAddr>) -> String {
    if range.start() == range.end() {
        return range.start().to_string();
    }
    format!("{}-{}", range.start(), range.end())
}
