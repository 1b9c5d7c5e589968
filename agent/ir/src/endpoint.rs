//! The endpoints of a service port, by priority.

mod remote;
mod revoked;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{DEFAULT_CONNECT_TIMEOUT, Via};
use federation_model::{ActiveCluster, AppProtocol, ClusterId, SpiffeId, Zone};

use crate::{DataPlaneMode, Workload};

pub use self::remote::RemoteEndpoint;
pub use self::revoked::RevokedIds;

/// A local pod, an external server, an endpoint of another cluster, or an east-west gateway that
/// stands for all endpoints of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// A placeholder if `remote` is set.
    pub address: SocketAddr,
    /// Its share of the traffic in its priority, at least 1.
    pub weight: u32,
    /// The cluster that it runs in. External servers have the local cluster.
    pub cluster: ClusterId,
    /// Whether clients use mTLS, and the identities that they accept.
    pub via: Via,
    /// Identities that clients must reject, although `via` accepts them.
    pub revoked: BTreeSet<SpiffeId>,
    /// The zone that it runs in, if known.
    pub zone: Option<Zone>,
    /// Set for a local pod or virtual machine behind a Service.
    pub workload: Option<Arc<Workload>>,
    /// Set for a listed endpoint of another cluster.
    pub remote: Option<Arc<RemoteEndpoint>>,
}

/// Endpoints with the same priority.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Priority {
    /// At least one endpoint.
    pub endpoints: Vec<Endpoint>,
}

/// A port of a local, imported or external service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortEndpoints {
    /// The cluster IPs of the service. An import has its VIPs, and then the cluster IPs of its
    /// derived Service.
    pub vip: Vec<IpAddr>,
    /// The application protocol.
    pub app: AppProtocol,
    /// How long a proxy waits for a connection to an endpoint.
    pub connect_timeout: Duration,
    /// Whether the connections of one client go to the same endpoint.
    pub sticky: bool,
    /// With `sticky`: how long an idle client keeps its endpoint.
    pub affinity_seconds: Option<NonZeroU32>,
    /// Set if the service fails over manually, and its clients may use only the active cluster.
    pub active: Option<ActiveCluster>,
    /// A priority is used only if no endpoint of an earlier one is reachable.
    pub priorities: Arc<Vec<Priority>>,
}

impl Endpoint {
    /// An endpoint with weight 1.
    pub fn new(address: SocketAddr, cluster: ClusterId, via: Via) -> Self {
        Self {
            address,
            weight: 1,
            cluster,
            via,
            revoked: BTreeSet::new(),
            zone: None,
            workload: None,
            remote: None,
        }
    }

    /// An address that no other endpoint has. A gateway that forwards has one address for several
    /// clusters, so it gets a placeholder.
    pub fn unique_address(&self) -> SocketAddr {
        match &self.via {
            Via::Mtls { sni, .. } if self.remote.is_none() && self.via.cluster_tag().is_some() => {
                remote::placeholder(sni, [&self.address])
            }
            _ => self.address,
        }
    }

    /// Identifies it for session affinity. Unlike the address of a listed endpoint, it does not
    /// change with the gateways.
    pub fn lasting_address(&self) -> SocketAddr {
        match &self.remote {
            Some(listed) => {
                remote::placeholder(&format!("{}/{}", self.cluster, listed.selector.id), [])
            }
            None => self.unique_address(),
        }
    }

    /// Whether a sidecar terminates mTLS. It has its own HTTP connections to the application, and
    /// does not forward their end to the client.
    pub fn has_sidecar(&self) -> bool {
        match (&self.remote, &self.workload) {
            (Some(remote), _) => {
                remote.class.identity.is_some() && remote.class.keeps_connections()
            }
            (None, Some(pod)) => self.via != Via::Plain && pod.mode == DataPlaneMode::Sidecar,
            (None, None) => false,
        }
    }

    /// See [`RemoteEndpoint::is_outdated`].
    pub fn is_outdated(&self) -> bool {
        self.remote.as_ref().is_some_and(|it| it.is_outdated)
    }

    /// What a client connects to: its address, or the gateways of a listed endpoint.
    pub fn addresses(&self) -> &[SocketAddr] {
        match &self.remote {
            Some(remote) => &remote.gateways,
            None => std::slice::from_ref(&self.address),
        }
    }
}

impl PortEndpoints {
    /// A port without addresses whose endpoints have one priority.
    pub fn new(app: AppProtocol, endpoints: Vec<Endpoint>) -> Self {
        let priorities = if endpoints.is_empty() {
            Vec::new()
        } else {
            vec![Priority { endpoints }]
        };

        Self {
            vip: Vec::new(),
            app,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            sticky: false,
            affinity_seconds: None,
            active: None,
            priorities: priorities.into(),
        }
    }

    /// The endpoints of all priorities.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.priorities
            .iter()
            .flat_map(|priority| &priority.endpoints)
    }

    /// Whether no endpoint gets mTLS.
    pub fn is_plaintext(&self) -> bool {
        self.endpoints().all(|endpoint| endpoint.via == Via::Plain)
    }

    /// Changes or removes each endpoint. Priorities without an endpoint are removed.
    pub fn filter_map(&mut self, change: impl Fn(Endpoint) -> Option<Endpoint>) {
        let priorities = self.priorities.iter().map(|priority| Priority {
            endpoints: priority
                .endpoints
                .iter()
                .cloned()
                .filter_map(&change)
                .collect(),
        });

        self.priorities = Arc::new(
            priorities
                .filter(|priority| !priority.endpoints.is_empty())
                .collect(),
        );
    }

    /// Whether an endpoint is an east-west gateway that selects the endpoint itself. `local` is the
    /// cluster of the client.
    pub fn has_gateway_target(&self, local: &ClusterId) -> bool {
        self.endpoints()
            .any(|endpoint| endpoint.cluster != *local && endpoint.remote.is_none())
    }

    /// Moves endpoints behind all others, so that they are used only if no other one is reachable.
    pub fn demote(&mut self, is_demoted: impl Fn(&Endpoint) -> bool) {
        if !self.endpoints().any(&is_demoted) {
            return;
        }

        let split = |priority: &Priority| priority.endpoints.iter().cloned().partition(&is_demoted);
        let (last, first): (Vec<Vec<_>>, Vec<Vec<_>>) = self.priorities.iter().map(split).unzip();
        let priorities = first
            .into_iter()
            .chain(last)
            .filter(|endpoints| !endpoints.is_empty());
        self.priorities = Arc::new(priorities.map(|endpoints| Priority { endpoints }).collect());
    }
}
