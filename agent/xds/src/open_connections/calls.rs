//! The service ports to which an Envoy has open connections or requests.
//!
//! An open connection keeps the statistics of the cluster with which it began. The name of these
//! statistics contains the active cluster, so a promotion separates the old connections from the
//! new ones. No filter chain needs a change for that.

use std::net::SocketAddr;

use agent_data_plane::ServicePortId;
use agent_envoy_api::io::prometheus::client::MetricFamily;
use agent_ir::{Backend, PortEndpoints, Proxy, Role};
use agent_policy::Domain;
use federation_model::{ActiveCluster, ClusterId};

/// Precedes the active cluster in the name of the statistics.
const ACTIVE_SEPARATOR: char = '@';
/// Precedes the names of local services and pods.
const LOCAL: &str = "local/";
/// The gauge of open requests, which also counts the connections of TCP proxies.
pub(super) const OPEN_CALLS: &str = ".upstream_rq_active";
/// The counter of started requests and connections.
const STARTED_CALLS: &str = ".upstream_rq_total";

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

/// The name of the statistics of a port: `NAMESPACE/NAME[@ACTIVE]:PORT`. The port comes last,
/// because a sidecar of release 0.5 sends the agent no other names.
pub(crate) fn stat_name(id: &ServicePortId, active: Option<&ActiveCluster>) -> String {
    let ServicePortId { service, port } = id;
    match active {
        Some(active) => format!("{service}{ACTIVE_SEPARATOR}{}:{port}", active.cluster),
        None => id.to_string(),
    }
}

/// Reads a [`stat_name`], in which Envoy has replaced the colon by an underscore. Returns the port
/// and the active cluster.
pub(crate) fn parse_stat_name(name: &str) -> Option<(ServicePortId, Option<ClusterId>)> {
    let (service, port) = name.rsplit_once('_')?;
    let (service, active) = match service.split_once(ACTIVE_SEPARATOR) {
        Some((service, active)) => (service, Some(active.parse().ok()?)),
        None => (service, None),
    };

    let port = ServicePortId {
        service: service.parse().ok()?,
        port: port.parse().ok()?,
    };
    Some((port, active))
}

/// The name of the statistics of a cluster, if this is its gauge of open calls and is not zero.
pub(super) fn busy_cluster(family: &MetricFamily) -> Option<&str> {
    if !is_positive(family) {
        return None;
    }

    let name = str::from_utf8(family.name.as_deref()?).ok()?;
    name.strip_prefix("cluster.")?.strip_suffix(OPEN_CALLS)
}

/// The port of a cluster, if this is its counter of started calls and has grown.
pub(super) fn newly_called(family: &MetricFamily) -> Option<CalledPort> {
    if family.metric.first()?.counter?.value? <= 0.0 {
        return None;
    }

    let name = str::from_utf8(family.name.as_deref()?).ok()?;
    let cluster = name.strip_prefix("cluster.")?.strip_suffix(STARTED_CALLS)?;
    Some(OpenCalls::parse(cluster)?.to)
}

/// Reads `local/ADDRESS_PORT`, the name of the statistics of a pod that has no Service address.
pub(super) fn parse_pod(name: &str) -> Option<SocketAddr> {
    name.strip_prefix(LOCAL)?.replace('_', ":").parse().ok()
}

impl OpenCalls {
    /// Reads the name of a [`busy_cluster`].
    pub(super) fn parse(name: &str) -> Option<Self> {
        // A namespace can have the name `local` too.
        let (domain, name) = match name.strip_prefix(LOCAL) {
            Some(rest) if rest.contains('/') => (Domain::Cluster, rest),
            _ => (Domain::Clusterset, name),
        };

        let (port, active) = parse_stat_name(name)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_statistics_tell_pods_from_services() {
        for (name, pod) in [
            ("local/10.0.0.1_80", Some("10.0.0.1:80")),
            ("local/[fd00__1]_80", Some("[fd00::1]:80")),
            ("local/db_80", None),
            ("local/shop/db@east_80", None),
        ] {
            assert_eq!(parse_pod(name), pod.map(|it| it.parse().unwrap()));
            assert_eq!(OpenCalls::parse(name).is_none(), pod.is_some(), "{name}");
        }
    }
}
