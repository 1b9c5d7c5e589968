//! Limits the [cost](super::cost) of the resources of each namespace. Older resources come first,
//! so a new one displaces none.

mod charges;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::sidecars::OutboundTrafficPolicy::RegistryOnly;
use agent_ir::Imports;
use agent_ir::memo::Memo;
use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey, Resource};
use agent_policy::Sidecar;

use self::charges::{Remedy, over_quota};
use super::admission::{Admitted, admit_entries};
use super::aliases::Aliases;
use super::cost::{self, ServiceSizes, Targets, service_sizes};
use super::import_services::attach_to_imports;
use super::routing_resources;
use crate::MeshSettings;
use crate::cluster::MeshObjects;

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

/// The resources, the sizes of services, and the number of endpoints of each ServiceEntry.
type CostInput = (LocalObjects, ServiceSizes, BTreeMap<ObjectKey, usize>);

/// Decides which resources the translation uses.
#[derive(Debug, Default)]
pub(crate) struct Admission(Memo<CostInput, Vec<(Problem, Remedy)>>);

impl Admission {
    /// The objects without what their namespaces may not do and with the targets of aliases, and
    /// what was removed.
    pub(crate) fn admit<'a>(
        &mut self,
        objects: &'a LocalObjects,
        mesh: &MeshObjects,
        imports: &Imports,
        settings: &MeshSettings,
    ) -> (Cow<'a, LocalObjects>, Vec<Problem>) {
        let Admitted {
            entries,
            endpoints,
            mut findings,
        } = admit_entries(objects, mesh, imports, settings);

        let mut objects = Cow::Borrowed(objects);
        if entries != objects.service_entries {
            objects.to_mut().service_entries = entries;
        }

        Aliases::new(mesh, imports, &settings.cluster_domain).resolve(&mut objects, settings);
        attach_to_imports(&mut objects, &settings.cluster_domain);
        let resources = LocalObjects {
            gateways: objects.gateways.clone(),
            listener_sets: objects.listener_sets.clone(),
            istio_gateways: objects.istio_gateways.clone(),
            udp_routes: objects.udp_routes.clone(),
            ..routing_resources(&objects)
        };

        let input = (resources, service_sizes(mesh, imports), endpoints);
        let rejected = self.0.get(input, |(objects, services, endpoints)| {
            let sidecars = sidecars_over_quota(objects, settings).into_iter();
            let targets = Targets::new(objects, services, endpoints, settings);
            sidecars
                .chain(over_quota(objects, &targets, &settings.root))
                .collect()
        });

        for (finding, remedy) in rejected.iter() {
            let (kind, key) = finding.resource().expect("a quota charges only resources");
            remedy.apply(objects.to_mut(), kind, key);
            findings.push(finding.clone());
        }

        (objects, findings)
    }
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
