//! The endpoints that a proxy balances between, and how it connects to them.

use std::cmp::Ordering;
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_policy::{
    BackendTls, Certificate, ClusterDomain, Domain, HashKey, Source, TrafficPolicy,
    UpstreamBehavior,
};
use federation_model::{Namespace, ServiceId, SharedMap};

use crate::locality::LocalityOrder;
use crate::{PortEndpoints, Topology, TopologyHints};

/// Backends by their id.
pub type Backends = SharedMap<BackendId, Arc<Backend>>;

/// A service port, or a subset of its endpoints.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackendId {
    /// Whether the service is local, imported or external.
    pub domain: Domain,
    /// The service port.
    pub port: ServicePortId,
    /// `None`: all endpoints.
    pub subset: Option<String>,
    /// The first cluster IP or VIP of the service, or the address of one pod of a headless Service.
    pub address: Option<IpAddr>,
    /// For an external host: the namespace whose ServiceEntry applies. `None`: the client decides.
    pub entry_namespace: Option<Namespace>,
    /// Completes the name of a local Service. Imported and external services have the default.
    pub cluster_domain: ClusterDomain,
}

impl BackendId {
    /// Locates the backends of a service in a table.
    pub fn compare_service(&self, domain: Domain, service: &ServiceId) -> Ordering {
        (self.domain, &self.port.service).cmp(&(domain, service))
    }

    /// The DNS name of the service.
    pub fn host(&self) -> String {
        self.domain.host(&self.port.service, &self.cluster_domain)
    }
}

/// What becomes a cluster in Envoy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backend {
    /// The service port and the subset.
    pub id: BackendId,
    /// Addresses, protocol, and the endpoints by priority, each with its mTLS settings.
    pub port: PortEndpoints,
    /// The settings of its DestinationRule.
    pub policy: TrafficPolicy,
    /// Selects the defaults of these settings.
    pub behavior: UpstreamBehavior,
    /// The settings of its BackendTLSPolicy, at an ingress gateway.
    pub tls: Option<BackendTls>,
    /// Where the addresses of the endpoints come from.
    pub discovery: Discovery,
    /// The endpoints that clients prefer.
    pub hints: TopologyHints,
    /// The order of the endpoints by their distance from a client. It overrides the hints.
    pub locality: Option<LocalityOrder>,
    /// Whether an endpoint is an east-west gateway that stands for all endpoints of its cluster.
    pub has_gateway_target: bool,
    /// The ServiceEntry, DestinationRules and TCP route that define it. Its id names the Service or
    /// ServiceImport.
    pub sources: Vec<Source>,
    /// Whether its endpoints can be in other clusters.
    pub spans_clusters: bool,
    /// Whether an Envoy may keep idle HTTP/1.1 connections to endpoints that have their own pool.
    pub may_keep_connections: bool,
    /// The contents of the Secret that its DestinationRule names. With an error, it has no
    /// endpoints.
    pub credentials: Result<Credentials, SecretError>,
    /// The namespace of that Secret, if the client may use it.
    pub secret_namespace: Option<Namespace>,
}

/// Why a client has no [`Credentials`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecretError {
    /// It is a sidecar that the DestinationRule does not select, or that may not load its files.
    NotAllowed,
    /// The agent has not read the Secret yet.
    Unread,
    /// The Secret cannot be used, for this reason.
    Invalid(String),
}

/// What a client needs for TLS with a server outside of the mesh.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The client certificate.
    pub certificate: Option<Arc<Certificate>>,
    /// The accepted CA certificates, in PEM.
    pub authorities: Option<String>,
}

/// Where the addresses of endpoints come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Discovery {
    /// The agent knows them.
    Static,
    /// The proxy resolves names.
    Dns {
        /// The name of each endpoint, in their order.
        hosts: Arc<[String]>,
        /// Whether only the first address of a response is used.
        first_only: bool,
    },
    /// The only endpoint is the original destination of the connection, with this port.
    OriginalDestination(NonZeroU16),
    /// The only endpoint is the Unix socket with this path.
    Socket(String),
}

impl Backend {
    /// A backend with static endpoints.
    pub fn new(id: BackendId, port: PortEndpoints, policy: TrafficPolicy) -> Self {
        Self {
            spans_clusters: id.domain == Domain::Clusterset,
            may_keep_connections: true,
            credentials: Ok(Credentials::default()),
            secret_namespace: None,
            id,
            port,
            policy,
            behavior: UpstreamBehavior::default(),
            tls: None,
            discovery: Discovery::Static,
            hints: TopologyHints::new(),
            locality: None,
            has_gateway_target: false,
            sources: Vec::new(),
        }
    }

    /// The address of the pod, if it stands for one pod of a headless Service.
    pub fn pod(&self) -> Option<IpAddr> {
        if self.port.vip.is_empty() {
            self.id.address
        } else {
            None
        }
    }

    /// The name of the Secret with its [`Credentials`].
    pub fn secret(&self) -> Option<&String> {
        self.policy.origination()?.credential.as_ref()
    }

    /// Whether it has no endpoints only until the agent has read its Secret.
    pub fn is_waiting(&self) -> bool {
        self.credentials == Err(SecretError::Unread)
    }

    /// The key for consistent hashing.
    pub fn hash_key(&self) -> Option<HashKey> {
        self.policy.hash_key(self.port.sticky)
    }

    /// The part of a client's topology that decides the order of the endpoints. As in kube-proxy,
    /// hints for its node take precedence over those for its zone.
    pub fn relevant_place<'a>(&self, client: &'a [Topology]) -> Option<&'a Topology> {
        client.iter().find(|place| match &self.locality {
            Some(_) => matches!(place, Topology::Zone(_)),
            None => self.hints.contains_key(place),
        })
    }

    /// The endpoints for clients on a node or in a zone, or at an unknown place in this cluster.
    pub fn preferring(&self, place: Option<&Topology>) -> PortEndpoints {
        let mut port = self.port.clone();
        if let Some(locality) = &self.locality {
            let zone = if let Some(Topology::Zone(zone)) = place {
                Some(zone.as_str())
            } else {
                None
            };
            port.priorities = locality.apply(&port.priorities, zone).into();
        } else if let Some(preferred) = place.and_then(|place| self.hints.get(place)) {
            port.demote(|endpoint| !preferred.contains(&endpoint.address.ip()));
        }

        port
    }
}
