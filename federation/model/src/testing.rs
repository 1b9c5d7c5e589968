//! Sample values for the tests of all crates. Change single fields with `..`:
//! `Export { scope, ..testing::export("east", "demo/echo") }`.
//!
//! Not behind a feature: with one, Cargo would build this crate and its dependents twice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

use crate::bundle::{Bundle, CaCertificate};
use crate::cluster::{Cluster, Gateway, Lease};
use crate::command::Registration;
use crate::connectivity::Connectivity;
use crate::drain::Traffic;
use crate::edge::{self, Edge, Name, Security, WorkloadId};
use crate::endpoint::Endpoint;
use crate::endpoint_list::{EndpointClass, EndpointState, ListedEndpoint};
use crate::export::{
    Export, ExportKind, ExportScope, InternalTrafficPolicy, Locality, MtlsMode, Protocol,
    ServicePort, SessionAffinity,
};
use crate::ids::{Generation, InstanceId, UnixMillis};
use crate::recovery::Recovery;
use crate::traffic::{ImportKey, TrafficReport, TrafficStats};

/// Parses an id, an address or another value. Panics if `text` is invalid.
pub fn parse<T: FromStr<Err: fmt::Debug>>(text: &str) -> T {
    text.parse().expect("a test uses valid text")
}

/// The id of an agent instance.
pub fn instance(number: u8) -> InstanceId {
    parse(&format!("{number:032x}"))
}

/// A connected cluster in its own network and the trust domain `<id>.lab`, without gateways, region
/// and zone. Its agent is [`instance`] 1.
pub fn cluster(id: &str) -> Cluster {
    Cluster {
        grant: crate::ClusterGrant::default(),
        id: parse(id),
        network: parse(id),
        region: None,
        zone: None,
        trust_domain: parse(&format!("{id}.lab")),
        gateways: Vec::new(),
        named_gateways: Vec::new(),
        connectivity: None,
        lease: Lease::Held {
            instance: instance(1),
            until: UnixMillis(10_000),
        },
        traffic: Traffic::ALL,
        gateway_traffic: BTreeMap::new(),
        partial_traffic: BTreeMap::new(),
        closing: BTreeSet::new(),
        drains: BTreeMap::new(),
        awaits_agent: false,
        ingress_hosts: BTreeMap::new(),
        host_grants: BTreeMap::new(),
    }
}

/// The registration of [`cluster`] by the agent [`instance`] `agent`.
pub fn registration(cluster: &str, agent: u8) -> Registration {
    Registration {
        cluster: parse(cluster),
        instance: instance(agent),
        network: parse(cluster),
        region: None,
        zone: None,
        trust_domain: parse(&format!("{cluster}.lab")),
        gateways: Vec::new(),
        named_gateways: Vec::new(),
        connectivity: None,
        ingress_hosts: BTreeMap::new(),
        claims: BTreeMap::new(),
        provisional_vips: BTreeSet::new(),
    }
}

/// A [`cluster`] of the current release that names these relays.
pub fn with_relays(id: &str, relays: &[&str]) -> Cluster {
    let relays = relays.iter().map(|relay| parse(relay)).collect();
    let connectivity = Connectivity {
        accepts_reverse_sessions: true,
        relays,
        ..Connectivity::default()
    };

    Cluster {
        connectivity: Some(connectivity),
        ..cluster(id)
    }
}

/// The same without an inbound address.
pub fn behind_nat(id: &str, relays: &[&str]) -> Cluster {
    let mut cluster = with_relays(id, relays);
    cluster.connectivity.get_or_insert_default().no_inbound = true;
    cluster
}

/// A [`cluster`] that relays for others.
pub fn relay(id: &str) -> Cluster {
    let mut cluster = with_relays(id, &[]);
    cluster.connectivity.get_or_insert_default().is_relay = true;
    cluster
}

/// A gateway of weight 1 at `address` (IP address and port), without a zone.
pub fn gateway(address: &str) -> Gateway {
    Gateway {
        address: parse(address),
        zone: None,
        weight: 1,
    }
}

/// An export of `service` (`namespace/name`) by `cluster` to all clusters: behind a VIP, with TCP
/// port 80 and one ready endpoint.
pub fn export(cluster: &str, service: &str) -> Export {
    Export {
        cluster: parse(cluster),
        service: parse(service),
        first_seen: UnixMillis(0),
        generation: Generation(1),
        kind: ExportKind::ClusterSetIp,
        ports: vec![port(80)],
        session_affinity: SessionAffinity::None,
        internal_traffic_policy: InternalTrafficPolicy::Cluster,
        traffic_distribution: None,
        ip_families: Default::default(),
        labels: BTreeMap::new(),
        annotations: BTreeMap::new(),
        scope: ExportScope::All,
        mtls: MtlsMode::Gateway,
        localities: vec![locality(1, 1)],
        endpoints: Vec::new(),
        endpoint_list: None,
        recovery: Recovery::Stable,
        policies: Vec::new(),
        routes: Vec::new(),
        capacity: None,
        active: None,
        is_terminating: false,
    }
}

/// An unnamed TCP port. Panics if `number` is zero.
pub fn port(number: u16) -> ServicePort {
    let port = NonZeroU16::new(number).expect("a test uses valid ports");
    ServicePort {
        name: None,
        protocol: Protocol::Tcp,
        app_protocol: None,
        port,
    }
}

/// A TCP port with a name. Panics if `number` is zero.
pub fn named_port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(parse(name)),
        ..port(number)
    }
}

/// Endpoints without a zone.
pub fn locality(ready: u32, total: u32) -> Locality {
    Locality {
        zone: None,
        ready,
        total,
    }
}

/// A ready endpoint without a name and zone.
pub fn endpoint(address: &str) -> Endpoint {
    Endpoint {
        address: parse(address),
        hostname: None,
        zone: None,
        ready: true,
        vip_service: None,
        target_ports: Vec::new(),
    }
}

/// A ready endpoint of port 80 without a sidecar.
pub fn listed_endpoint(labels: &[(&str, &str)]) -> ListedEndpoint {
    let labels = labels
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();

    let class = EndpointClass {
        identity: None,
        labels,
        ports: [port(80).port].into(),
    };

    ListedEndpoint {
        state: EndpointState::Ready,
        zone: None,
        hostname: None,
        class: class.into(),
    }
}

/// A bundle with one CA certificate per byte of `cas`. The certificates are not valid DER.
pub fn bundle(trust_domain: &str, sequence: u64, cas: &[u8]) -> Bundle {
    let authorities = cas.iter().map(|byte| CaCertificate(vec![*byte])).collect();
    Bundle::new(parse(trust_domain), authorities, sequence, 0)
}

/// HTTP with mTLS between two workloads, which are written as `namespace/name@cluster`. Both parts
/// are optional.
pub fn edge(source: &str, host: &str, destination: &str) -> Edge {
    let [source, destination] = [source, destination].map(|text| {
        let (workload, cluster) = text.split_once('@').unwrap_or((text, ""));
        let (namespace, name) = workload.split_once('/').unwrap_or_default();
        WorkloadId::new(cluster.parse().ok(), namespace, name)
    });

    Edge {
        source,
        host: Name::new(host),
        destination,
        protocol: edge::TrafficProtocol::Http,
        security: Security::Mtls,
    }
}

/// A report with only the traffic to imported services, within five seconds.
pub fn measured_imports(
    imports: impl IntoIterator<Item = (ImportKey, TrafficStats)>,
) -> TrafficReport {
    TrafficReport {
        interval_ms: 5_000,
        imports: imports.into_iter().collect(),
        ..TrafficReport::default()
    }
}
