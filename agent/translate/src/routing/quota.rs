//! Limits the [cost](super::cost) of the resources of each namespace. Older resources come first, so a new one displaces none.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::Imports;
use agent_ir::memo::Memo;
use agent_objects::source_state::{Reason, Severity};
use agent_objects::{
    FieldPath, GrpcRoute, HttpRoute, Kind, LocalObjects, ObjectKey, Resource, VirtualService,
};
use agent_policy::{DestinationRule, RootNamespaces};

use super::admission::{Admitted, admit_entries};
use super::cost::{ServiceSizes, Targets, service_sizes};
use super::routing_resources;
use crate::MeshSettings;
use crate::analysis::AnalysisFinding;
use crate::cluster::MeshObjects;

/// The limit of a namespace for its ServiceEntries, for its DestinationRules, and for its routes. Root namespaces have none.
const NAMESPACE_QUOTA: usize = 1_000_000;

/// What the namespaces have left of one quota.
#[derive(Default)]
pub(super) struct Quota(BTreeMap<Arc<str>, usize>);

impl Quota {
    /// Takes the cost of a resource from its namespace. `factors` names the lists that multiply each other.
    pub(super) fn charge(
        &mut self,
        (kind, key): (&'static Resource, &ObjectKey),
        cost: usize,
        factors: &str,
    ) -> Option<AnalysisFinding> {
        let remaining = self.0.entry(Arc::clone(&key.namespace)).or_insert(NAMESPACE_QUOTA);
        if let Some(rest) = remaining.checked_sub(cost) {
            *remaining = rest;
            return None;
        }
        Some(AnalysisFinding {
            kind,
            key: key.clone(),
            field: FieldPath::of(&["spec"]),
            severity: Severity::Error,
            reason: Reason::QuotaExceeded,
            message: format!(
                "is ignored, because its {factors} cost {cost}, and the namespace has {remaining} of {NAMESPACE_QUOTA} left: remove some, \
                 or move it to a root namespace"
            ),
        })
    }
}

/// The resources, the sizes of services, and the number of endpoints of each ServiceEntry.
type CostInput = (LocalObjects, ServiceSizes, BTreeMap<ObjectKey, usize>);

/// Decides which resources the translation uses.
#[derive(Debug, Default)]
pub(crate) struct Admission(Memo<CostInput, Vec<AnalysisFinding>>);

impl Admission {
    /// The objects without what their namespaces may not do, and what was removed.
    pub(crate) fn admit<'a>(
        &mut self,
        objects: &'a LocalObjects,
        mesh: &MeshObjects,
        imports: &Imports,
        settings: &MeshSettings,
    ) -> (Cow<'a, LocalObjects>, Vec<AnalysisFinding>) {
        let Admitted { entries, endpoints, mut findings } = admit_entries(objects, mesh, imports, settings);
        let mut objects = Cow::Borrowed(objects);
        if entries != objects.service_entries {
            objects.to_mut().service_entries = entries;
        }
        let resources = LocalObjects {
            gateways: objects.gateways.clone(),
            listener_sets: objects.listener_sets.clone(),
            istio_gateways: objects.istio_gateways.clone(),
            ..routing_resources(&objects)
        };
        let input = (resources, service_sizes(mesh, imports), endpoints);
        let rejected = self.0.get(input, |(objects, services, endpoints)| {
            over_quota(objects, &Targets::new(objects, services, endpoints, settings), &settings.root)
        });
        for AnalysisFinding { kind, key, .. } in rejected.iter() {
            let objects = objects.to_mut();
            if **kind == DestinationRule::RESOURCE {
                objects.destination_rules.remove(key);
            } else if **kind == VirtualService::RESOURCE {
                objects.virtual_services.remove(key);
            } else if **kind == HttpRoute::RESOURCE {
                objects.http_routes.remove(key);
            } else {
                objects.grpc_routes.remove(key);
            }
        }
        findings.extend_from_slice(&rejected);
        (objects, findings)
    }
}

/// The DestinationRules and routes that do not fit.
fn over_quota(objects: &LocalObjects, targets: &Targets<'_>, root: &RootNamespaces) -> Vec<AnalysisFinding> {
    let rules = objects.destination_rules.iter().map(|(key, rule)| {
        (&rule.created, key, &DestinationRule::RESOURCE, targets.destination_rule(key, rule))
    });
    let istio = objects.virtual_services.iter().map(|(key, service)| {
        (&service.routes.created, key, &VirtualService::RESOURCE, targets.virtual_service(key, service))
    });
    let http = objects.http_routes.iter().map(|(key, it)| {
        let cost = targets.route(key, &it.routes, [&it.gateways, &it.service_entries], &it.hostnames);
        (&it.routes.created, key, &HttpRoute::RESOURCE, cost)
    });
    let grpc = objects.grpc_routes.iter().map(|(key, it)| {
        let cost = targets.route(key, &it.routes, [&it.gateways, &it.service_entries], &it.hostnames);
        (&it.routes.created, key, &GrpcRoute::RESOURCE, cost)
    });
    let groups: [(Vec<_>, _); 2] = [
        (rules.collect(), "hosts × ports × subsets × exportTo"),
        (istio.chain(http).chain(grpc).collect(), "hosts × ports × matches"),
    ];
    let mut findings = Vec::new();
    for (mut resources, factors) in groups {
        resources.retain(|(_, key, ..)| !root.contains(&key.namespace));
        resources.sort_by_key(|(created, key, ..)| (*created, *key));
        let mut quota = Quota::default();
        findings.extend(
            resources.into_iter().filter_map(|(_, key, kind, cost)| quota.charge((kind, key), cost, factors)),
        );
    }
    findings
}
