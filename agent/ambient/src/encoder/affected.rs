//! Finds the nodes whose own part a change of the IR concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_ir::{BackendId, DataPlaneMode, Ir, Workload};
use federation_model::Namespace;

/// The pods whose configuration can differ although they have not changed themselves.
#[derive(Debug, Default)]
pub(super) struct AffectedPods<'a> {
    /// The DestinationRules have changed, which define the classes of clients.
    is_each_pod: bool,
    namespaces: BTreeSet<&'a Namespace>,
    /// The endpoints of these new or removed exports.
    exports: BTreeSet<&'a ServicePortId>,
    addresses: BTreeSet<&'a IpAddr>,
}

impl<'a> AffectedPods<'a> {
    /// `routes` are the backends whose routes can have changed.
    pub(super) fn new(last: &'a Ir, ir: &'a Ir, routes: &BTreeSet<BackendId>) -> Self {
        let exports = ir.clusterset.exports.changes(&last.clusterset.exports);
        let mut affected = Self {
            is_each_pod: ir.trust().cluster != last.trust().cluster || !ir.has_same_classes(last),
            namespaces: ir.policies.changed_namespaces(&last.policies),
            exports: exports
                .filter(|it| it.before.is_none() || it.after.is_none())
                .map(|it| it.key)
                .collect(),
            addresses: changed_keys(&last.pod_exports, &ir.pod_exports).collect(),
        };

        let namespaces = &mut affected.namespaces;
        namespaces.extend(changed_keys(&last.forwarded_exports, &ir.forwarded_exports));

        // The other pods of a waypoint do not matter to a pod.
        for change in ir.waypoints.changes(&last.waypoints) {
            let [old, new] = [change.before, change.after]
                .map(|waypoint| waypoint.map(|it| (&it.id, &it.endpoints, &it.equals)));
            if old != new {
                namespaces.insert(&change.key.0);
            }
        }

        for change in ir.failover_classes().changes(last.failover_classes()) {
            namespaces.extend(change.values().map(|class| &class.namespace));
        }

        let classes = changed_keys(last.client_backends(), ir.client_backends());
        namespaces.extend(classes.map(|class| &class.namespace));
        if !routes.is_empty() {
            for (class, own) in ir.client_backends().iter() {
                if routes.iter().any(|id| own.contains_key(id)) {
                    namespaces.insert(&class.namespace);
                }
            }
        }

        affected
    }

    /// The nodes that have changed, or have one of the pods.
    pub(super) fn nodes(&self, last: &Ir, ir: &Ir) -> BTreeSet<Arc<str>> {
        let mut nodes = BTreeSet::from_iter(ir.nodes.changed_keys(&last.nodes).cloned());
        if self.is_empty() {
            return nodes;
        }

        for (name, node) in &ir.nodes {
            if node.pods.values().any(|pod| self.includes(pod)) {
                nodes.insert(Arc::clone(name));
            }
        }
        nodes
    }

    fn is_empty(&self) -> bool {
        !self.is_each_pod
            && self.namespaces.is_empty()
            && self.exports.is_empty()
            && self.addresses.is_empty()
    }

    fn includes(&self, pod: &Workload) -> bool {
        if pod.mode == DataPlaneMode::Sidecar {
            return self.namespaces.contains(&pod.namespace);
        }

        pod.mode.is_ambient()
            && (self.is_each_pod
                || self.namespaces.contains(&pod.namespace)
                || pod.services.keys().any(|id| self.exports.contains(id))
                || pod.addresses.iter().any(|it| self.addresses.contains(it)))
    }
}

fn changed_keys<'a, K: Ord, V: PartialEq>(
    old: &'a Arc<BTreeMap<K, V>>,
    new: &'a Arc<BTreeMap<K, V>>,
) -> impl Iterator<Item = &'a K> {
    let tables = if Arc::ptr_eq(old, new) {
        vec![]
    } else {
        vec![old, new]
    };
    let keys = tables.into_iter().flat_map(|table| table.keys());
    keys.filter(|key| old.get(key) != new.get(key))
}
