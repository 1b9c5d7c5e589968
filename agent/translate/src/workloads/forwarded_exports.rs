//! Finds the [`ForwardedExports`] of each namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_ir::Clusterset;
use agent_ir::memo::{Derived, KeySet, Memo};
use agent_ir::{Exports, ForwardedExports, Workload, Workloads, WorkloadsByKey};
use agent_policy::{ExportScopes, NamespaceTargets};
use federation_model::{ExportScope, Namespace, ServiceId, SharedMap};

use crate::MeshSettings;

type Scopes = SharedMap<ServicePortId, ExportScope>;
type Targets = Arc<BTreeMap<Namespace, NamespaceTargets>>;
type ByNamespace = BTreeMap<Namespace, Arc<ForwardedExports>>;

/// Depends only on the scopes of the exports, and on the addresses of the east-west gateways.
#[derive(Debug, Default)]
pub(crate) struct ForwardedExportTable {
    scopes: Derived<Exports, ServicePortId, ExportScope>,
    udp_ports: Derived<Exports, ServicePortId>,
    gateways: Derived<WorkloadsByKey, IpAddr>,
    by_namespace: Memo<(Scopes, KeySet<ServicePortId>, KeySet<IpAddr>, Targets), ByNamespace>,
}

impl ForwardedExportTable {
    /// `targets` are the Services to which policies can be attached. A pod gets such policies with
    /// its place in the Service, so it must not accept the export before or after.
    pub(crate) fn update(
        &mut self,
        clusterset: &Clusterset,
        workloads: &Workloads,
        targets: &Targets,
        settings: &MeshSettings,
    ) -> Arc<ByNamespace> {
        let scopes = self.scopes.update(&clusterset.exports, |id, export| {
            [(id.clone(), export.scope.clone())]
        });
        let udp_ports = self
            .udp_ports
            .update(&clusterset.udp_exports, |id, _| [(id.clone(), ())]);
        let gateways = self.gateways.update(workloads.by_key(), |_, pod| {
            let addresses = if is_gateway(pod, settings) {
                pod.addresses.clone()
            } else {
                Vec::new()
            };
            addresses.into_iter().map(|address| (address, ()))
        });

        let input = (scopes, udp_ports, gateways, Arc::clone(targets));
        self.by_namespace
            .get(input, |(scopes, udp_ports, gateways, targets)| {
                by_namespace(
                    scopes,
                    udp_ports,
                    &gateways.keys().copied().collect(),
                    targets,
                )
            })
    }
}

/// The pods behind a UDP export need the addresses of the gateways too, to admit their datagrams.
fn by_namespace(
    scopes: &Scopes,
    udp_ports: &KeySet<ServicePortId>,
    gateways: &BTreeSet<IpAddr>,
    targets: &Targets,
) -> ByNamespace {
    if gateways.is_empty() {
        return BTreeMap::new();
    }

    let mut by_namespace: BTreeMap<&Namespace, ExportScopes> = BTreeMap::new();
    for id in udp_ports.keys() {
        by_namespace.entry(&id.service.namespace).or_default();
    }
    for (id, scope) in scopes {
        let namespace = &id.service.namespace;
        if is_forwarded(&id.service, targets.get(namespace)) {
            let exports = by_namespace.entry(namespace).or_default();
            exports.insert(id.clone(), scope.clone());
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

fn is_gateway(pod: &Workload, settings: &MeshSettings) -> bool {
    let mut accounts = settings.gateway_accounts.iter();
    accounts.any(|(namespace, name)| *namespace == pod.namespace && *name == pod.service_account)
}
