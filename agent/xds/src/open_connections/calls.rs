//! The service ports to which an Envoy has open connections or requests.
//!
//! An open connection keeps the statistics of the cluster with which it began. The name of these
//! statistics contains the active cluster, so a promotion separates the old connections from the
//! new ones. No filter chain needs a change for that.

use agent_data_plane::ServicePortId;
use agent_envoy_api::io::prometheus::client::MetricFamily;
use agent_ir::{Backend, PortEndpoints, Proxy, Role};
use agent_policy::Domain;
use federation_model::ClusterId;

/// Precedes the active cluster in the name of the statistics.
pub(crate) const ACTIVE_SEPARATOR: char = '@';
/// The gauge of open requests, which also counts the connections of TCP proxies.
const OPEN_CALLS: &str = ".upstream_rq_active";

/// A port of a local or an imported service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CalledPort {
    pub(crate) domain: Domain,
    pub(crate) port: ServicePortId,
}

/// One or more open connections or requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OpenCalls {
    pub(super) to: CalledPort,
    /// The active cluster when they began. `None` if the service did not fail over manually.
    pub(super) active: Option<ClusterId>,
}

impl OpenCalls {
    /// Reads `cluster.[local/]NAMESPACE/NAME_PORT[@ACTIVE].upstream_rq_active`, unless it is zero.
    pub(super) fn read(family: &MetricFamily) -> Option<Self> {
        if !is_positive(family) {
            return None;
        }

        let name = str::from_utf8(family.name.as_deref()?).ok()?;
        let name = name.strip_prefix("cluster.")?.strip_suffix(OPEN_CALLS)?;
        let (name, active) = match name.split_once(ACTIVE_SEPARATOR) {
            Some((name, active)) => (name, Some(active.parse().ok()?)),
            None => (name, None),
        };
        // A namespace can have the name `local` too.
        let (domain, name) = match name.strip_prefix("local/") {
            Some(rest) if rest.contains('/') => (Domain::Cluster, rest),
            _ => (Domain::Clusterset, name),
        };

        let (service, port) = name.rsplit_once('_')?;
        let port = ServicePortId {
            service: service.parse().ok()?,
            port: port.parse().ok()?,
        };
        Some(Self {
            to: CalledPort { domain, port },
            active,
        })
    }
}

pub(super) fn is_positive(gauge: &MetricFamily) -> bool {
    let value = gauge.metric.first().and_then(|it| it.gauge?.value);
    value.is_some_and(|value| value > 0.0)
}

impl CalledPort {
    pub(crate) fn matches(&self, backend: &Backend) -> bool {
        backend.id.domain == self.domain && backend.id.port == self.port
    }

    /// The endpoints that `proxy` has for it.
    pub(crate) fn endpoints<'a>(&self, proxy: Proxy<'a>) -> Option<&'a PortEndpoints> {
        if self.domain == Domain::Clusterset {
            return Some(&proxy.ir.clusterset.imports.get(&self.port)?.port);
        }

        let backend = if let Role::Ingress(Some((_, gateway))) = proxy.role {
            let mut backends = gateway.backends.values().flatten();
            backends.find(|backend| self.matches(backend))
        } else {
            let mut ids = proxy.ir.catalog.ports_of(&self.port.service);
            let id = ids.find(|id| id.domain == self.domain && id.port == self.port)?;
            proxy.view().backend(&id)
        };
        Some(&backend?.port)
    }
}
