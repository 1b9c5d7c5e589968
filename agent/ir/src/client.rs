//! The parts of the IR that depend on the client. A reader must name its client, so it cannot miss
//! a rule that is scoped to some clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_policy::envoy_filter::EnvoyFilters;
use agent_policy::telemetry::Telemetries;
use agent_policy::{
    Client, ClientClass, DestinationRules, Domain, RouteBehavior, Sidecar, Sidecars, Source,
};
use federation_model::SharedMap;

use crate::{Backend, BackendId, Backends, ExternalPort, Ir, RouteTable, Workload};

/// Backends by the clients that use them.
pub type ClientBackends = BTreeMap<ClientClass, Arc<Backends>>;

/// The class of each pod with [failover ports](ClientClass::failover_ports), by `namespace/name`.
pub type FailoverClasses = SharedMap<Arc<str>, ClientClass>;

/// The tables from which a [`ClientView`] or a [`crate::Proxy`] selects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScopedTables {
    /// The TCP ports of local and imported services, and their subsets.
    pub backends: Arc<Backends>,
    /// The backends that differ for a class of clients, also external ones.
    pub client_backends: Arc<ClientBackends>,
    /// The DestinationRules, which define these classes.
    pub rules: Arc<DestinationRules>,
    /// The pods whose labels do not suffice to find their class.
    pub failover_classes: FailoverClasses,
    /// The HTTP routes of local and imported services.
    pub routes: Arc<RouteTable>,
    /// The ports of external services, sorted by service. Those of older ServiceEntries come first.
    pub external: Arc<Vec<Arc<ExternalPort>>>,
    /// The Sidecar resources.
    pub sidecars: Sidecars,
    /// The default for connections to unknown destinations.
    pub outbound: OutboundTrafficPolicy,
    /// The Telemetry resources.
    pub telemetry: Arc<Telemetries>,
    /// The EnvoyFilter resources.
    pub envoy_filters: Arc<EnvoyFilters>,
}

/// [`ScopedTables`] that other crates cannot read directly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scoped(pub(crate) ScopedTables);

impl From<ScopedTables> for Scoped {
    fn from(tables: ScopedTables) -> Self {
        Self(tables)
    }
}

/// The backends, routes and external services of one client.
#[derive(Debug, Clone, Copy)]
pub struct ClientView<'a> {
    /// The namespace and labels of the client.
    pub client: Client<'a>,
    pub(crate) tables: &'a ScopedTables,
    own: Option<(&'a ClientClass, &'a Arc<Backends>)>,
    is_ambient: bool,
}

/// The backends of a client in two layers, so that an encoder can share the first one between all
/// clients.
#[derive(Debug)]
pub struct BackendLayers<'a> {
    /// The local and imported backends of clients without rules of their own.
    pub common: &'a Arc<Backends>,
    /// The class of the client, and the backends that replace common or external ones for it.
    pub own: Option<(&'a ClientClass, &'a Arc<Backends>)>,
}

impl Ir {
    /// The defaults of routes. They never change while the agent runs.
    pub fn route_behavior(&self) -> RouteBehavior {
        self.scoped.0.sidecars.semantics.routes()
    }

    /// What a sidecar or a standalone Envoy sees.
    pub fn for_client<'a>(&'a self, client: Client<'a>) -> ClientView<'a> {
        let tables = &self.scoped.0;
        let find = |labels| {
            tables
                .client_backends
                .get_key_value(&tables.rules.class(client.namespace?, labels))
        };

        // Only the labels of existing pods have a class.
        let own = find(client.labels).or_else(|| find(Client::UNKNOWN.labels));

        ClientView {
            client,
            tables,
            own,
            is_ambient: false,
        }
    }

    /// What the sidecar or the node proxy of a workload sees.
    pub fn for_workload<'a>(&'a self, workload: &'a Workload) -> ClientView<'a> {
        ClientView {
            is_ambient: workload.mode.is_ambient(),
            ..self.for_pod(workload)
        }
    }

    /// What an Envoy in the pod sees.
    pub(crate) fn for_pod<'a>(&'a self, pod: &'a Workload) -> ClientView<'a> {
        let mut view = self.for_client(Client {
            namespace: Some(&pod.namespace),
            labels: &pod.labels,
        });

        if let Some(class) = self.failover_classes().get(pod.key().as_str()) {
            view.own = self.client_backends().get_key_value(class).or(view.own);
        }
        view
    }

    /// For steps that follow their changes.
    pub fn failover_classes(&self) -> &FailoverClasses {
        &self.scoped.0.failover_classes
    }

    /// What a waypoint sees. It serves many clients with one configuration, so it follows only the
    /// rules for all clients.
    pub fn for_waypoints(&self) -> ClientView<'_> {
        self.for_client(Client::UNKNOWN)
    }

    /// The backends that differ for each class of clients. For steps that follow their changes.
    pub fn client_backends(&self) -> &Arc<ClientBackends> {
        &self.scoped.0.client_backends
    }

    /// Whether each client has the same class in both versions.
    pub fn has_same_classes(&self, other: &Self) -> bool {
        self.scoped.0.rules == other.scoped.0.rules
    }

    /// Whether the node proxy of a pod closes its connections to unknown destinations. A virtual
    /// machine runs more than its workload, so it keeps its access.
    pub fn confines_ambient_pod(&self, pod: &Workload) -> bool {
        let tables = &self.scoped.0;
        let behavior = tables.sidecars.semantics.routes();

        tables.outbound == OutboundTrafficPolicy::RegistryOnly
            && !behavior.exempts_ambient_from_registry
            && !pod.is_machine()
    }

    /// The backend of an authorizer or a collector. An operator configures these, so the rules of
    /// single clients do not apply.
    pub fn provider_backend(&self, id: &BackendId) -> Option<&Arc<Backend>> {
        self.scoped.0.backends.get(id)
    }
}

impl<'a> ClientView<'a> {
    /// A local, imported or external backend.
    pub fn backend(self, id: &BackendId) -> Option<&'a Arc<Backend>> {
        if let Some(own) = self.own.and_then(|(_, own)| own.get(id)) {
            // A node proxy cannot originate TLS. It would replace mTLS with plaintext.
            if !(self.is_ambient && own.policy.origination().is_some()) {
                return Some(own);
            }
        }

        match id.domain {
            Domain::External => self.declaration(id)?.backend(id),
            _ => self.tables.backends.get(id),
        }
    }

    /// All local and imported backends.
    pub fn backends(self) -> impl Iterator<Item = &'a Arc<Backend>> + Clone {
        self.tables.backends.iter().filter_map(move |(id, common)| {
            if self.own.is_some() {
                self.backend(id)
            } else {
                Some(common)
            }
        })
    }

    /// The backends that differ from the common ones.
    pub fn own_backends(self) -> impl Iterator<Item = &'a Arc<Backend>> {
        self.own
            .into_iter()
            .flat_map(|(_, own)| own.keys())
            .filter_map(move |id| self.backend(id))
    }

    /// The backends in a form that clients share.
    pub fn layers(self) -> BackendLayers<'a> {
        BackendLayers {
            common: &self.tables.backends,
            own: self.own,
        }
    }

    /// The HTTP routes of local and imported services. [`agent_policy::PortRoutes::applicable`]
    /// selects the rules of the client.
    pub fn routes(self) -> &'a Arc<RouteTable> {
        &self.tables.routes
    }

    /// The Sidecar resource of the client. Node proxies follow none.
    pub fn sidecar(self) -> Option<&'a (Source, Sidecar)> {
        if self.is_ambient {
            None
        } else {
            self.tables.sidecars.select(self.client)
        }
    }
}

#[cfg(test)]
mod tests;
