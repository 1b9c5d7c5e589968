//! Decides for which services Envoys may keep idle HTTP/1.1 connections to sidecars.
//!
//! A CNI checks only new connections, so a kept connection would outlast a new NetworkPolicy. In
//! the same way, a server's sidecar applies a new Telemetry only to new connections. Envoy drains its
//! connections when the idle timeout of their cluster changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_ir::memo::Memo;
use agent_ir::{DataPlaneMode, Workloads};
use agent_objects::Table;
use agent_policy::{RootNamespaces, Sidecar};
use federation_model::{AppProtocol, Namespace};

/// The namespaces in which a policy has changed so recently that it may not be in effect yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewPolicies {
    /// With a NetworkPolicy for incoming connections.
    pub ingress: BTreeSet<Arc<str>>,
    /// With a NetworkPolicy for outgoing connections.
    pub egress: BTreeSet<Arc<str>>,
    /// With a Telemetry.
    pub telemetry: BTreeSet<Arc<str>>,
}

/// The services to which Envoys keep no idle connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ShortPools {
    is_everywhere: bool,
    namespaces: BTreeSet<Arc<str>>,
}

impl ShortPools {
    pub(crate) fn contains(&self, namespace: &Namespace) -> bool {
        self.is_everywhere || self.namespaces.contains(namespace.as_str())
    }
}

/// Follows the inputs of [`ShortPools`].
#[derive(Debug, Default)]
pub(crate) struct PoolStep {
    pub(crate) new_policies: NewPolicies,
    with_tcp_listeners: Memo<Table<Sidecar>, BTreeSet<Arc<str>>>,
}

impl PoolStep {
    pub(crate) fn update(
        &mut self,
        sidecars: &Table<Sidecar>,
        workloads: &Workloads,
        root: &RootNamespaces,
    ) -> ShortPools {
        let NewPolicies {
            ingress,
            egress,
            telemetry,
        } = &self.new_policies;
        let with_tcp_listeners = self
            .with_tcp_listeners
            .get(sidecars.clone(), namespaces_with_tcp_listeners);

        // All Envoys share their clusters, so the policy of one client affects every service.
        let restricts_a_client = egress.iter().any(|it| has_envoys(workloads, it));
        let for_sidecars = telemetry | &*with_tcp_listeners;
        let applies_to_all_sidecars = for_sidecars.iter().any(|it| root.contains(it));

        ShortPools {
            is_everywhere: restricts_a_client || applies_to_all_sidecars,
            namespaces: ingress | &for_sidecars,
        }
    }
}

/// A Sidecar resource can declare TCP for an HTTP port. The sidecar then has no pool for that port,
/// and forwards each close of its application.
fn namespaces_with_tcp_listeners(sidecars: &Table<Sidecar>) -> BTreeSet<Arc<str>> {
    let mut namespaces = BTreeSet::new();
    for (key, sidecar) in sidecars.iter() {
        if sidecar
            .ingress
            .values()
            .any(|it| it.app == AppProtocol::Tcp)
        {
            namespaces.insert(Arc::clone(&key.namespace));
        }
    }
    namespaces
}

fn has_envoys(workloads: &Workloads, namespace: &str) -> bool {
    let Ok(namespace) = namespace.parse() else {
        return false;
    };

    let mut pods = workloads.in_namespace(&namespace);
    pods.any(|pod| matches!(pod.mode, DataPlaneMode::Sidecar | DataPlaneMode::Gateway))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_new_telemetry(namespace: &str) -> ShortPools {
        let mut step = PoolStep::default();
        step.new_policies.telemetry.insert(namespace.into());

        let root = "isthmus-system".parse().unwrap();
        step.update(&Table::default(), &Workloads::default(), &root)
    }

    #[test]
    fn new_telemetry_affects_other_namespaces_only_from_a_root_namespace() {
        let shop = "shop".parse().unwrap();

        assert!(after_new_telemetry("shop").contains(&shop));
        assert!(after_new_telemetry("isthmus-system").contains(&shop));
        assert!(!after_new_telemetry("billing").contains(&shop));
    }
}
