//! The table `[replicas]`: several agents of one cluster, which elect a leader.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::Deserialize;

use super::environment::Environment;
use super::problems::Problems;

/// The configuration of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// Its name, unique among the replicas.
    pub name: String,
    /// The listener for other replicas.
    pub listen: SocketAddr,
    /// The address at which they reach that listener.
    pub ip: IpAddr,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawReplicas {
    /// Name of this replica. Default: `POD_NAME`.
    name: Option<String>,
    /// Listen address for the other replicas. Default: `0.0.0.0:15013`.
    listen: Option<String>,
}

pub(super) fn parse(
    raw: RawReplicas,
    environment: &Environment,
    problems: &mut Problems,
) -> Option<ReplicaConfig> {
    let name = raw
        .name
        .or_else(|| environment.pod_name.clone())
        .filter(|name| !name.is_empty());

    if name.is_none() {
        problems.add("replicas.name", "is required, because POD_NAME is not set");
    }

    let listen: SocketAddr = match raw.listen {
        None => (Ipv4Addr::UNSPECIFIED, 15_013).into(),
        Some(text) => problems.parse("replicas.listen", &text)?,
    };

    let of_pod = environment
        .pod_ips
        .iter()
        .flat_map(|ips| ips.split(','))
        .filter_map(|ip| ip.trim().parse().ok());

    // A listener on `::` also accepts IPv4.
    let is_usable = |ip: &IpAddr| !ip.is_unspecified() && (ip.is_ipv4() || listen.is_ipv6());
    let ip = std::iter::once(listen.ip()).chain(of_pod).find(is_usable);

    if ip.is_none() {
        problems.add(
            "replicas.listen",
            "must name one address, because POD_IPS has none that it includes",
        );
    }

    Some(ReplicaConfig {
        name: name?,
        listen,
        ip: ip?,
    })
}
