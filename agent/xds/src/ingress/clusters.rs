//! CDS and EDS: a cluster for each destination.

use std::collections::BTreeMap;

use agent_ir::{BackendId, IngressGateway, RouteProtocol};
use agent_policy::{Destination, Domain, HashKey, TcpTimeouts};

use crate::upstream;

/// What routes need to know about their backends.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Clusters(BTreeMap<(Destination, RouteProtocol), Cluster>);

#[derive(Debug, PartialEq)]
pub(super) struct Cluster {
    pub(super) name: String,
    /// The key for consistent hashing.
    pub(super) hash: Option<HashKey>,
    pub(super) timeouts: TcpTimeouts,
}

impl Clusters {
    pub(super) fn new(gateway: &IngressGateway) -> Self {
        let clusters = gateway.backends.iter().filter_map(|(key, backend)| {
            let backend = backend.as_ref().ok()?;
            Some((
                key.clone(),
                Cluster {
                    name: name(key, &backend.id),
                    hash: backend.hash_key(),
                    timeouts: backend.policy.tcp_timeouts,
                },
            ))
        });

        Self(clusters.collect())
    }

    /// `None` if the destination is unresolved.
    pub(super) fn get(&self, to: &Destination, protocol: RouteProtocol) -> Option<&Cluster> {
        self.0.get(&(to.clone(), protocol))
    }
}

pub(super) fn name((to, protocol): &(Destination, RouteProtocol), id: &BackendId) -> String {
    let protocol = match protocol {
        _ if id.domain == Domain::External => return upstream::name(id),
        RouteProtocol::Http => "http",
        RouteProtocol::Grpc => "grpc",
        RouteProtocol::Tcp => "tcp",
        RouteProtocol::Tls => "tls",
        RouteProtocol::Udp => "udp",
    };

    format!(
        "{protocol}|{}|{}|{}",
        id.port.port,
        id.subset.as_deref().unwrap_or_default(),
        to.service.name(&id.cluster_domain)
    )
}
