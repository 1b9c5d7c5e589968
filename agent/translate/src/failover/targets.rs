//! The Services to which `targetRefs` attach policies. Unlike the targets of proxies, they keep their
//! ports without endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_ir::memo::Memo;
use agent_policy::{NamespaceTargets, SecurityPolicies, TargetService};
use federation_model::export::Protocol;
use federation_model::{Namespace, ServiceId, SharedMap};

use super::services::LocalServices;
use crate::cluster::{MeshObjects, Services, TargetPort};
use crate::security::targets::named_services;

pub(super) type Targets = BTreeMap<Namespace, NamespaceTargets>;

#[derive(Debug, Default)]
pub(super) struct TargetTable {
    named: Memo<Arc<SecurityPolicies>, BTreeSet<ServiceId>>,
    targets: Memo<TargetInput, Targets>,
}

type TargetInput = (
    Arc<BTreeSet<ServiceId>>,
    SharedMap<ServiceId, String>,
    Services,
    LocalServices,
);

impl TargetTable {
    pub(super) fn update(
        &mut self,
        policies: &Arc<SecurityPolicies>,
        mesh: &MeshObjects,
        local: &LocalServices,
    ) -> Arc<Targets> {
        let named = self.named.get(Arc::clone(policies), |policies| {
            named_services(&policies.rules)
                .chain(named_services(&policies.tokens))
                .collect()
        });

        let waypoints = mesh.service_waypoints.clone();
        let input = (named, waypoints, mesh.services.clone(), local.clone());
        self.targets
            .get(input, |(named, waypoints, services, local)| {
                let mut all = Targets::new();
                for id in named.iter().chain(waypoints.keys()) {
                    if let Some(mut target) = target_service(id, services, local) {
                        target.waypoint = waypoints.get(id).cloned();
                        let own = all.entry(id.namespace.clone()).or_default();
                        own.services.insert(id.name.to_string(), target);
                    }
                }
                all
            })
    }
}

fn target_service(
    id: &ServiceId,
    services: &Services,
    local: &LocalServices,
) -> Option<TargetService> {
    let service = services.get(id)?;
    let mut target = TargetService::default();
    let mut add = |port, number| {
        target
            .ports
            .extend(NonZeroU16::new(number).map(|it| (port, it)))
    };

    for port in &service.ports {
        for endpoint in port.endpoints.iter().chain(&port.unready) {
            add(port.port, endpoint.port());
        }
        if let Some(TargetPort::Number(number)) =
            service.target_ports.get(&(port.port, Protocol::Tcp))
        {
            add(port.port, *number);
        }
    }

    let local = local.get(id);
    if let Some(own) = local {
        for port in &own.ports {
            for number in own.pods.iter().filter_map(|pods| pods.port(port).number) {
                add(port.port, number);
            }
        }
    }

    if service.selector.is_empty() {
        let pods = local.iter().flat_map(|own| own.pods.iter());
        target.selectors = pods.map(|pods| pods.labels.as_ref().clone()).collect();
    } else {
        target.selectors.insert(service.selector.clone());
    }
    Some(target)
}
