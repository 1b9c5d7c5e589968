//! External services, and the destinations that each sidecar can reach.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_policy::{
    Client, Clients, ClusterDomain, Domain, EntryPort, ExternalHost, Hostname, Sidecar, Source,
    matches_labels,
};
use federation_model::Namespace;

use crate::{Backend, BackendId, ClientView, Routes};

/// A port of a host, as one ServiceEntry declares it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalPort {
    /// The id of the backend with all endpoints. With [`BackendId::entry_namespace`], only routes
    /// lead to the port.
    pub id: BackendId,
    /// The host with its ServiceEntry.
    pub host: Arc<ExternalHost>,
    pub port: EntryPort,
    /// All endpoints, and each subset.
    pub backends: Vec<Arc<Backend>>,
    /// `None` for TCP and TLS.
    pub routes: Option<Arc<Routes>>,
    /// The routes for TCP and TLS. The first match applies.
    pub streams: Vec<StreamRoute>,
    /// Whether it has no endpoints, no other target port, and no DestinationRule for all clients.
    /// See [`EgressScope::is_transparent`].
    pub is_transparent: bool,
    /// The namespaces whose clients can have a DestinationRule of their own.
    pub exceptions: Arc<BTreeSet<Namespace>>,
}

/// A TCP or TLS route for an external service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamRoute {
    /// The resource with the route.
    pub source: Source,
    /// The clients to which it applies.
    pub clients: Clients,
    /// Labels that their pods must have.
    pub client_labels: BTreeMap<String, String>,
    /// The name that they send; `None` for a TCP route.
    pub sni: Option<Hostname>,
    /// The backends with their weights. Connections to an unresolved one are closed.
    pub to: Vec<(Option<BackendId>, u32)>,
}

impl ExternalPort {
    /// The backend with this id, if it belongs to the port.
    pub fn backend(&self, id: &BackendId) -> Option<&Arc<Backend>> {
        self.backends.iter().find(|backend| backend.id == *id)
    }

    /// A client prefers the ServiceEntry of its namespace, which has the lower rank. `None` if the
    /// client does not get it.
    pub fn rank(&self, client: Option<&Namespace>) -> Option<bool> {
        let is_visible = self.id.entry_namespace.is_some() || self.host.is_visible(client);
        if is_visible {
            Some(client != Some(&self.host.namespace))
        } else {
            None
        }
    }
}

/// The declarations of a backend's port among `all`, which are sorted by service.
pub fn declarations<'a>(
    all: &'a [Arc<ExternalPort>],
    id: &BackendId,
) -> impl Iterator<Item = &'a Arc<ExternalPort>> {
    let service = &id.port.service;
    let of_service = all
        .iter()
        .skip(all.partition_point(|port| port.id.port.service < *service));
    of_service
        .take_while(move |port| port.id.port.service == *service)
        .filter(|port| port.id.port == id.port && port.id.entry_namespace == id.entry_namespace)
}

/// The declaration of a port that the clients of a namespace use.
pub fn preferred<'a>(
    all: &'a [Arc<ExternalPort>],
    id: &BackendId,
    client: Option<&Namespace>,
) -> Option<&'a Arc<ExternalPort>> {
    let ranked = declarations(all, id).filter_map(|port| Some((port.rank(client)?, port)));
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, port)| port)
}

/// The destinations that a sidecar can reach.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EgressScope {
    /// What happens to connections to other destinations.
    pub outbound: OutboundTrafficPolicy,
    /// Positions in [`ClientView::external_ports`].
    pub external: Vec<usize>,
    /// The namespace of the client, if a TCP or TLS route or a DestinationRule names it.
    namespace: Option<Namespace>,
    /// The labels of the client by which TCP or TLS routes select it.
    labels: BTreeMap<String, String>,
    /// The resource that lists the allowed hosts, and the namespace of the client.
    restriction: Option<(Sidecar, Option<Namespace>)>,
}

impl EgressScope {
    /// The TCP and TLS routes of a port that apply.
    pub fn streams<'a>(&self, port: &'a ExternalPort) -> impl Iterator<Item = &'a StreamRoute> {
        port.streams.iter().filter(|route| {
            route
                .clients
                .includes(self.namespace.as_ref().map(Namespace::as_str))
                && matches_labels(&route.client_labels, &self.labels)
        })
    }

    /// Whether connections to a port would be the same without its ServiceEntry.
    pub fn is_transparent(&self, port: &ExternalPort) -> bool {
        let has_rule = self
            .namespace
            .as_ref()
            .is_some_and(|own| port.exceptions.contains(own));
        port.is_transparent && !has_rule && self.streams(port).next().is_none()
    }

    /// Whether it includes a service that a resource in `namespace` declares.
    pub fn includes(&self, id: &BackendId, namespace: &Namespace) -> bool {
        self.restriction.as_ref().is_none_or(|(sidecar, client)| {
            let client = Client {
                namespace: client.as_ref(),
                labels: &BTreeMap::new(),
            };
            Hostname::try_from(id.host())
                .is_ok_and(|host| sidecar.knows(client, namespace, &host, id.port.port.get()))
        })
    }
}

impl<'a> ClientView<'a> {
    /// All ports of external services. [`Self::egress_scope`] lists those of the client.
    pub fn external_ports(self) -> &'a Arc<Vec<Arc<ExternalPort>>> {
        &self.tables.external
    }

    /// The declaration of a port that the client uses. Without a namespace: that for all clients,
    /// or else the oldest one.
    pub fn external_port(self, port: &ServicePortId) -> Option<&'a Arc<ExternalPort>> {
        let domain = Domain::External;
        let port = port.clone();
        self.declaration(&BackendId {
            domain,
            port,
            subset: None,
            address: None,
            entry_namespace: None,
            cluster_domain: ClusterDomain::default(),
        })
    }

    pub(crate) fn declaration(self, id: &BackendId) -> Option<&'a Arc<ExternalPort>> {
        let all = self.tables.external.as_slice();
        let client = self.client.namespace;
        match preferred(all, id, client) {
            None if client.is_none() => declarations(all, id).next(),
            port => port,
        }
    }

    /// The destinations of a sidecar.
    pub fn egress_scope(self) -> EgressScope {
        let client = self.client;
        let sidecar = self.sidecar().map(|(_, sidecar)| sidecar);
        let outbound = sidecar
            .and_then(|sidecar| sidecar.outbound)
            .unwrap_or(self.tables.outbound);

        // With ALLOW_ANY, a sidecar also forwards connections to hosts that are not listed; in
        // Istio without rules and mTLS.
        let restricts = outbound == OutboundTrafficPolicy::RegistryOnly
            || self
                .tables
                .sidecars
                .semantics
                .routes()
                .omitted_hosts_bypass_mesh;

        let restriction = sidecar.filter(|sidecar| sidecar.hosts.is_some() && restricts);
        let restriction =
            restriction.map(|sidecar| (sidecar.only_hosts(), client.namespace.cloned()));

        let is_named = |own: &&Namespace| {
            let mut ports = self
                .tables
                .external
                .iter()
                .filter(|port| port.rank(Some(own)).is_some());

            ports.any(|port| {
                (port.is_transparent && port.routes.is_none() && port.exceptions.contains(*own))
                    || port
                        .streams
                        .iter()
                        .any(|route| route.clients.listed().any(|named| named == *own))
            })
        };

        let namespace = client.namespace.filter(is_named).cloned();
        let routes = self.tables.external.iter().flat_map(|port| &port.streams);
        let selecting = routes.filter(|route| matches_labels(&route.client_labels, client.labels));
        let labels = selecting
            .flat_map(|route| route.client_labels.clone())
            .collect();

        let scope = EgressScope {
            outbound,
            namespace,
            labels,
            external: Vec::new(),
            restriction,
        };

        let mut preferred = BTreeMap::new();
        for (index, port) in self.tables.external.iter().enumerate() {
            if let Some(rank) = port.rank(client.namespace)
                && scope.includes(&port.id, &port.host.namespace)
            {
                let best = preferred.entry(&port.id).or_insert((rank, index));
                *best = (*best).min((rank, index));
            }
        }

        EgressScope {
            external: preferred.into_values().map(|(_, index)| index).collect(),
            ..scope
        }
    }
}
