//! Limits the [cost](super::cost) of the resources of each namespace. Older resources come first,
//! so a new one displaces none.

mod charges;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::sidecars::OutboundTrafficPolicy::RegistryOnly;
use agent_ir::Imports;
use agent_ir::memo::{Derived, Memo};
use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, HttpRoute, Kind, LocalObjects, ObjectKey, Resource};
use agent_policy::Sidecar;
use federation_model::{ServiceId, SharedMap};

use self::charges::{Remedy, over_quota};
use super::admission::{Admitted, admit_entries};
use super::aliases::Aliases;
use super::cost::{self, ServiceSizes, Targets};
use super::import_services::attach_to_imports;
use super::routing_resources;
use crate::MeshSettings;
use crate::cluster::MeshObjects;
use crate::outline::Outline;

/// The limit of a namespace for each group of kinds. Root namespaces have none.
pub(crate) const NAMESPACE_QUOTA: usize = 1_000_000;

/// What the namespaces have left of one quota.
#[derive(Default)]
pub(super) struct Quota(BTreeMap<Arc<str>, usize>);

impl Quota {
    /// Takes the cost of a resource from its namespace. `factors` names the lists that multiply
    /// each other.
    pub(super) fn charge(
        &mut self,
        (kind, key): (&'static Resource, &ObjectKey),
        cost: usize,
        factors: &str,
    ) -> Option<Problem> {
        let remaining = self
            .0
            .entry(Arc::clone(&key.namespace))
            .or_insert(NAMESPACE_QUOTA);
        if let Some(rest) = remaining.checked_sub(cost) {
            *remaining = rest;
            return None;
        }

        Some(Problem::in_field(
            Severity::Error,
            Reason::QuotaExceeded,
            kind,
            key.clone(),
            FieldPath::of(&["spec"]),
            format!(
                "is ignored, because its {factors} cost {cost}, and the namespace has {remaining} of {NAMESPACE_QUOTA} left: remove some, \
                 or move it to a root namespace"
            ),
        ))
    }
}

/// The resources of users, as far as their namespaces may have them.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct AdmittedObjects {
    pub(crate) objects: LocalObjects,
    /// What was removed, and why.
    pub(crate) findings: Vec<Problem>,
    /// The number of endpoints of each ServiceEntry.
    endpoints: BTreeMap<ObjectKey, usize>,
}

/// The resources, the sizes of services, and the number of endpoints of each ServiceEntry.
type CostInput = (LocalObjects, ServiceSizes, BTreeMap<ObjectKey, usize>);

/// The cost of one copy of the rules of each HTTPRoute. A cluster can have thousands of them.
type RuleCosts = SharedMap<ObjectKey, usize>;

type Rejected = Vec<(Problem, Remedy)>;

/// Decides which resources the translation uses.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    sizes: ServiceSizes,
    resolved: Memo<(LocalObjects, Outline), AdmittedObjects>,
    /// Saves the comparison of the input of `rejected`.
    admitted: Memo<(Arc<AdmittedObjects>, ServiceSizes), AdmittedObjects>,
    rejected: Memo<CostInput, Rejected>,
    http_rules: Derived<SharedMap<ObjectKey, Arc<HttpRoute>>, ObjectKey, usize>,
}

impl Admission {
    /// Follows the number of ports and endpoints of the Service and of the import with one name.
    pub(crate) fn update_sizes(&mut self, id: &ServiceId, mesh: &MeshObjects, imports: &Imports) {
        cost::update_sizes(&mut self.sizes, id, mesh, imports);
    }

    /// The objects without what their namespaces may not do, and with the targets of aliases.
    pub(crate) fn admit(
        &mut self,
        objects: &LocalObjects,
        outline: &Outline,
        settings: &MeshSettings,
    ) -> Arc<AdmittedObjects> {
        // The objects of exports change with their endpoints, and the mesh has its own.
        let objects = LocalObjects {
            services: SharedMap::new(),
            slices: SharedMap::new(),
            exports: SharedMap::new(),
            ..objects.clone()
        };
        let resolved = self
            .resolved
            .get((objects, outline.clone()), |(objects, outline)| {
                resolve(objects, outline, settings)
            });

        self.admitted
            .get((resolved, self.sizes.clone()), |(resolved, sizes)| {
                let input = (
                    charged_resources(&resolved.objects),
                    sizes.clone(),
                    resolved.endpoints.clone(),
                );
                let http_rules = self
                    .http_rules
                    .update(&resolved.objects.http_routes, |key, route| {
                        [(key.clone(), cost::routes::rules(&route.routes))]
                    });
                let rejected = self
                    .rejected
                    .get(input, |input| rejected(input, &http_rules, settings));

                let mut admitted = AdmittedObjects::clone(resolved);
                for (finding, remedy) in rejected.iter() {
                    let (kind, key) = finding.resource().expect("a quota charges only resources");
                    remedy.apply(&mut admitted.objects, kind, key);
                    admitted.findings.push(finding.clone());
                }
                admitted
            })
    }
}

/// Reduces the ServiceEntries, and replaces the names that stand for other services.
fn resolve(
    objects: &LocalObjects,
    Outline { mesh, imports }: &Outline,
    settings: &MeshSettings,
) -> AdmittedObjects {
    let Admitted {
        entries,
        endpoints,
        findings,
    } = admit_entries(objects, mesh, imports, settings);

    let mut objects = objects.clone();
    objects.service_entries.replace_all(entries);
    Aliases::new(mesh, imports, &settings.cluster_domain).resolve(&mut objects, settings);
    attach_to_imports(&mut objects, &settings.cluster_domain);

    AdmittedObjects {
        objects,
        findings,
        endpoints,
    }
}

fn charged_resources(objects: &LocalObjects) -> LocalObjects {
    LocalObjects {
        gateways: objects.gateways.clone(),
        listener_sets: objects.listener_sets.clone(),
        istio_gateways: objects.istio_gateways.clone(),
        udp_routes: objects.udp_routes.clone(),
        ..routing_resources(objects)
    }
}

fn rejected(
    (objects, services, endpoints): &CostInput,
    http_rules: &RuleCosts,
    settings: &MeshSettings,
) -> Rejected {
    let sidecars = sidecars_over_quota(objects, settings).into_iter();
    let targets = Targets::new(objects, services, endpoints, settings);
    sidecars
        .chain(over_quota(objects, http_rules, &targets, &settings.root))
        .collect()
}

/// Only the first Sidecar of a namespace with a list of hosts pays for the list.
fn sidecars_over_quota(objects: &LocalObjects, settings: &MeshSettings) -> Vec<(Problem, Remedy)> {
    let mut sidecars: Vec<_> = objects
        .sidecars
        .iter()
        .filter(|(key, _)| !settings.root.contains(&key.namespace))
        .collect();
    sidecars.sort_by_key(|(key, sidecar)| (&sidecar.created, *key));

    let mut quota = Quota::default();
    let mut paid = BTreeSet::new();
    let mut findings = Vec::new();

    for (key, sidecar) in sidecars {
        let list = (&key.namespace, &sidecar.hosts, &sidecar.excluded);
        if !paid.contains(&list) {
            match quota.charge((&Sidecar::RESOURCE, key), cost::sidecar(sidecar), "hosts") {
                Some(finding) if sidecar.outbound.unwrap_or(settings.outbound) == RegistryOnly => {
                    findings.push(Remedy::RemoveHosts.explain(finding));
                }
                Some(finding) => findings.push((finding, Remedy::Remove)),
                None => drop(paid.insert(list)),
            }
        }
    }

    findings
}
