//! Finds the [`ForwardedExports`] of each namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_ir::{Clusterset, ForwardedExports, Workload, Workloads};
use agent_policy::{ExportScopes, NamespaceTargets};
use federation_model::{Namespace, ServiceId};

use crate::MeshSettings;

/// `targets` are the Services to which policies can be attached. A pod gets such policies with its
/// place in the Service, so it must not accept the export before or after.
pub(crate) fn forwarded_exports(
    clusterset: &Clusterset,
    workloads: &Workloads,
    targets: &BTreeMap<Namespace, NamespaceTargets>,
    settings: &MeshSettings,
) -> BTreeMap<Namespace, Arc<ForwardedExports>> {
    let gateways = gateway_addresses(workloads, settings);
    if gateways.is_empty() {
        return BTreeMap::new();
    }

    let mut by_namespace: BTreeMap<&Namespace, ExportScopes> = BTreeMap::new();
    for (id, export) in &clusterset.exports {
        let namespace = &id.service.namespace;
        if is_forwarded(&id.service, targets.get(namespace)) {
            let exports = by_namespace.entry(namespace).or_default();
            exports.insert(id.clone(), export.scope.clone());
        }
    }

    let with_gateways = |(namespace, exports): (&Namespace, _)| {
        let gateways = gateways.clone();
        (
            namespace.clone(),
            Arc::new(ForwardedExports { gateways, exports }),
        )
    };
    by_namespace.into_iter().map(with_gateways).collect()
}

fn is_forwarded(export: &ServiceId, targets: Option<&NamespaceTargets>) -> bool {
    let mut attached = targets.iter().flat_map(|targets| targets.services.keys());

    // The export of a member never moves to another pod.
    if export.name.is_of_pod() {
        return export.name.is_of_unnamed_pods() && attached.next().is_none();
    }
    attached.all(|name| name != export.name.as_str())
}

fn gateway_addresses(workloads: &Workloads, settings: &MeshSettings) -> BTreeSet<IpAddr> {
    let is_gateway = |pod: &&Arc<Workload>| {
        let mut accounts = settings.gateway_accounts.iter();
        accounts
            .any(|(namespace, name)| *namespace == pod.namespace && *name == pod.service_account)
    };

    let gateways = workloads.iter().filter(is_gateway);
    gateways.flat_map(|pod| &pod.addresses).copied().collect()
}
