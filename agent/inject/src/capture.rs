//! The rules that redirect the TCP connections of a pod to its sidecar, for nftables.

mod early_close;
mod early_response;

use std::collections::BTreeSet;
use std::fmt::Display;

use agent_data_plane::sidecars::PortSet;
use ipnet::IpNet;

use crate::bootstrap::{METRICS_PORT, READY_PORT, STATUS_PORT};
use crate::client_address::{CLIENTS, ClientAddress, DROP_UNTRANSLATED, PROBES, swap_chains};
use crate::options::PodOptions;
use crate::probes::{FIRST_PORT, MAX_PROBES};

/// The sidecar's listener for outgoing connections.
const OUTBOUND_PORT: u16 = 15_001;
/// Its listener for incoming connections.
const INBOUND_PORT: u16 = 15_006;
/// Connections that name a listener of the sidecar end at this port, or it would forward them to
/// itself forever. No socket can listen here. An application on another port would get them without
/// mTLS and policies.
const CLOSED_PORT: u16 = 0;
/// The port of the sidecar's startup probe. Connections to it reach the readiness endpoint, but
/// only with these rules.
pub(crate) const STARTED_PORT: u16 = 15_019;
/// `SO_PRIORITY` of the sidecar's connections to the application.
const TO_APPLICATION: u8 = 6;
/// `SO_PRIORITY` of its probes and scrapes, which have their own source address.
pub(crate) const TO_APPLICATION_AS_PROBE: u8 = 5;
/// The ports that a sidecar serves itself to any client, without mTLS. Those of probes are only for
/// the kubelet.
pub const PLAINTEXT_PORTS: [u16; 3] = [STATUS_PORT, READY_PORT, METRICS_PORT];
/// Cloud providers serve credentials of the node or pod here. Their clients do not expect a proxy.
const METADATA_SERVICE: &str = "169.254.169.254/32";

/// The input of `nft` for an Envoy that runs as the user `uid`. It replaces the rules of an earlier
/// run in one transaction.
///
/// A Service can select the pod that connects to it. Envoy then connects to its own pod with mTLS,
/// so that connection is redirected to the inbound listener. The priority tells it from Envoy's
/// connections to the application.
pub fn rules(options: &PodOptions, uid: u32) -> String {
    let client_address = options.client_address.unwrap_or_default();
    table(options, uid, &source_chains(client_address, uid))
}

/// The same without a change of the clients' address, for the pods that release 0.5 or earlier has
/// injected with the client address `pod`.
pub(crate) fn rules_without_source_chains(options: &PodOptions, uid: u32) -> String {
    table(options, uid, "")
}

fn table(options: &PodOptions, uid: u32, source_chains: &str) -> String {
    let probes = format!("{FIRST_PORT}-{}", FIRST_PORT + MAX_PROBES - 1);
    let own_ports = [METRICS_PORT.to_string(), READY_PORT.to_string(), probes];
    let inbound = except("tcp dport", own_ports.iter()) + &inbound_exceptions(options);
    let outbound = outbound_exceptions(options);
    let closed_ports = closed_ports_chain(&options.refused_when_closed);
    let early_close = early_close::chains(uid);
    let early_response = early_response::chains();

    format!(
        "add table inet isthmus
delete table inet isthmus
table inet isthmus {{
{early_close}{early_response}  chain inbound {{
    type nat hook prerouting priority -100
    tcp dport {{ {OUTBOUND_PORT}, {INBOUND_PORT} }} redirect to :{CLOSED_PORT}
    tcp dport {{ {STATUS_PORT}, {STARTED_PORT} }} redirect to :{READY_PORT}
{inbound}    meta l4proto tcp redirect to :{INBOUND_PORT}
  }}
  chain outbound {{
    type nat hook output priority -100
    meta skuid {uid} meta priority {{ 0:{TO_APPLICATION}, 0:{TO_APPLICATION_AS_PROBE} }} return
    meta skuid {uid} tcp dport {{ {READY_PORT}, {METRICS_PORT} }} return
    meta skuid {uid} oifname \"lo\" ip daddr != 127.0.0.0/8 meta l4proto tcp redirect to :{INBOUND_PORT}
    meta skuid {uid} oifname \"lo\" ip6 daddr != ::1 meta l4proto tcp redirect to :{INBOUND_PORT}
    meta skuid {uid} return
    oifname \"lo\" return
{outbound}    meta l4proto tcp redirect to :{OUTBOUND_PORT}
  }}
{source_chains}{closed_ports}}}
"
    )
}

/// The chains that change the source of Envoy's connections to the application. With the original
/// address, the fixed one remains for the ports that a Sidecar resource forwards.
fn source_chains(client_address: ClientAddress, uid: u32) -> String {
    let with_priority = |priority| format!("meta skuid {uid} meta priority 0:{priority}");
    let clients = with_priority(TO_APPLICATION);
    let swap = match client_address {
        ClientAddress::Original => swap_chains(&clients),
        ClientAddress::Fixed => String::new(),
    };

    format!(
        "{swap}{DROP_UNTRANSLATED}  chain fixed_source {{
    type nat hook postrouting priority 99
    oifname != \"lo\" return
{}{}  }}
",
        CLIENTS.rules(&clients),
        PROBES.rules(&with_priority(TO_APPLICATION_AS_PROBE))
    )
}

/// Refuses the connections to these ports while no socket listens. Both rules for sockets match
/// only if there is one.
fn closed_ports_chain(ports: &BTreeSet<u16>) -> String {
    if ports.is_empty() {
        return String::new();
    }

    format!(
        "  chain closed_ports {{
    type filter hook prerouting priority -110
    iifname \"lo\" return
{}    socket transparent 0 return
    socket transparent 1 return
    tcp flags & (syn | ack) == syn reject with tcp reset
  }}
",
        except("tcp dport !=", ports.iter())
    )
}

/// The rules for incoming connections that annotations exclude.
pub(crate) fn inbound_exceptions(options: &PodOptions) -> String {
    let PortSet {
        by_default,
        exceptions,
    } = &options.inbound_ports;

    if *by_default {
        except("tcp dport", exceptions.iter())
    } else {
        only("tcp dport", "meta l4proto tcp", exceptions.iter())
    }
}

/// The same for outgoing connections.
pub(crate) fn outbound_exceptions(options: &PodOptions) -> String {
    let metadata = METADATA_SERVICE.parse().ok();
    let addresses: BTreeSet<IpNet> = options
        .exclude_outbound_ips
        .iter()
        .copied()
        .chain(metadata)
        .collect();

    let of = |ranges: &BTreeSet<IpNet>, is_ipv4: bool| -> Vec<IpNet> {
        ranges
            .iter()
            .filter(|range| range.addr().is_ipv4() == is_ipv4)
            .copied()
            .collect()
    };

    let included = options.include_outbound_ips.iter().flat_map(|ranges| {
        [
            only("ip daddr", "meta nfproto ipv4", of(ranges, true).iter()),
            only("ip6 daddr", "meta nfproto ipv6", of(ranges, false).iter()),
        ]
    });

    let included: String = included.collect();
    let excluded = [
        except("meta skuid", options.exclude_outbound_users.iter()),
        except("tcp dport", options.exclude_outbound_ports.iter()),
        except("ip daddr", of(&addresses, true).iter()),
        except("ip6 daddr", of(&addresses, false).iter()),
    ]
    .concat();
    excluded + &included
}

/// A rule that excludes all connections except those with one of the values. Without values, it
/// excludes all that match `family`.
fn only<T: Display>(field: &str, family: &str, values: impl Iterator<Item = T>) -> String {
    let rule = except(&format!("{field} !="), values);
    if rule.is_empty() {
        format!("    {family} return\n")
    } else {
        rule
    }
}

/// A rule that excludes connections; empty without values.
pub(crate) fn except<T: Display>(field: &str, values: impl Iterator<Item = T>) -> String {
    let values: Vec<String> = values.map(|value| value.to_string()).collect();
    if values.is_empty() {
        String::new()
    } else {
        format!("    {field} {{ {} }} return\n", values.join(", "))
    }
}
