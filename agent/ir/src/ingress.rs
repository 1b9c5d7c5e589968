//! An ingress gateway with the backends of its routes.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_policy::{Destination, Ingress, RouteKind};

use crate::{Backend, PortEndpoints, Unresolved, WorkloadClass};

/// What the Envoys of one ingress gateway share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngressGateway {
    /// Selects its policies.
    pub class: WorkloadClass,
    /// The Envoys that belong to it.
    pub members: GatewayMembers,
    /// Its listeners with their routes.
    pub listeners: Arc<Ingress>,
    /// The backend of each destination of these routes.
    pub backends: BTreeMap<(Destination, RouteProtocol), Result<Arc<Backend>, Unresolved>>,
    /// The weighted endpoints of each UDP listener.
    pub udp: BTreeMap<NonZeroU16, PortEndpoints>,
    /// Whether one of its listeners or backends needs a Secret or ConfigMap that the agent has not
    /// read yet.
    pub is_waiting: bool,
}

/// The Envoys of a gateway. Names have the form `namespace/name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GatewayMembers {
    /// Those with this service account, which the agent created.
    Account(String),
    /// Those of these pods, which the user owns.
    Pods(BTreeSet<String>),
}

/// What a route sends to its backends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteProtocol {
    /// HTTP requests.
    Http,
    /// gRPC requests.
    Grpc,
    /// TCP connections.
    Tcp,
    /// TLS connections of the client.
    Tls,
    /// Datagrams.
    Udp,
}

impl From<RouteKind> for RouteProtocol {
    fn from(kind: RouteKind) -> Self {
        if kind == RouteKind::Grpc {
            Self::Grpc
        } else {
            Self::Http
        }
    }
}

impl IngressGateway {
    /// The backend of one of the destinations.
    pub fn backend(&self, to: &Destination, protocol: RouteProtocol) -> Option<&Arc<Backend>> {
        self.backends.get(&(to.clone(), protocol))?.as_ref().ok()
    }
}
