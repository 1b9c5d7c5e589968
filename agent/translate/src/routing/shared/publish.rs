//! Adds the shared routes of a cluster to its exports, and says which clients do not get them.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_exports::local::{LocalExports, LocalView};
use agent_objects::sharing::SHARE;
use agent_objects::{LocalObjects, ObjectKey};
use agent_policy::{Destination, Domain};
use federation_model::export::{MAX_POLICY_SPEC, MAX_ROUTES, SharedRoute};
use federation_model::{ExportScope, ServiceId};

use super::{Resource, resources};
use crate::exports::warn;

/// The resources of each exported service that are in its own namespace.
type ByExport<'a> = BTreeMap<ServiceId, Vec<(&'a ObjectKey, Resource)>>;

pub(crate) fn share_routes(view: &mut LocalView, objects: &LocalObjects) {
    let by_export = by_export(&view.exports, objects);

    for (id, of_export) in &by_export {
        let mut routes = Vec::new();
        for (key, resource) in of_export {
            let Some(spec) = resource.shared() else {
                continue;
            };

            match check(id, resource, &view.exports, &by_export, routes.len()) {
                Ok(()) => routes.push(SharedRoute {
                    kind: resource.kind().to_owned(),
                    name: key.name.to_string(),
                    spec: spec.to_string(),
                }),
                Err(reason) => warn(
                    view.warnings.entry(id.clone()).or_default(),
                    &format!("{} {key} is not shared, because {reason}", resource.kind()),
                ),
            }
        }

        if let Some(note) = note(id, of_export, &routes) {
            view.route_notes.insert(id.clone(), note);
        }

        if !routes.is_empty()
            && let Some(own) = view.exports.get_mut(id)
        {
            Arc::make_mut(&mut Arc::make_mut(own).export).routes = routes;
        }
    }
}

fn by_export<'a>(exports: &LocalExports, objects: &'a LocalObjects) -> ByExport<'a> {
    let mut by_export = ByExport::new();

    for (key, resource) in resources(objects) {
        for host in resource.hosts() {
            let is_own = *key.namespace == *host.id.namespace.as_str()
                && host.domain != Some(Domain::External);
            let export = exports.get(&host.id);
            if !is_own || !export.is_some_and(|own| own.export.visible_to_other_clusters()) {
                continue;
            }

            // A resource can name a service twice.
            let entry = (key, resource.clone());
            let of_export = by_export.entry(host.id.clone()).or_default();
            if of_export.last() != Some(&entry) {
                of_export.push(entry);
            }
        }
    }

    by_export
}

/// Why a resource stays local. A route with a destination that other clusters lack would fail their
/// requests.
fn check(
    id: &ServiceId,
    resource: &Resource,
    exports: &LocalExports,
    by_export: &ByExport<'_>,
    already_shared: usize,
) -> Result<(), String> {
    resource.check_limits(&id.namespace)?;

    if already_shared >= MAX_ROUTES
        || resource
            .shared()
            .is_some_and(|it| it.len() > MAX_POLICY_SPEC)
    {
        return Err(format!(
            "an export has at most {MAX_ROUTES} routes of at most {MAX_POLICY_SPEC} bytes each"
        ));
    }

    let scope_of = |id| exports.get(id).map(|own| &own.export.scope);
    for to in resource.destinations() {
        let service = &to.service.id;
        let scope = scope_of(service);
        if scope != Some(&ExportScope::All) && scope != scope_of(id) {
            return Err(format!(
                "its destination {service} is not exported to the same clusters"
            ));
        }

        if let Some(subset) = &to.subset
            && !has_shared_subset(by_export, service, subset)
        {
            return Err(format!(
                "no shared DestinationRule defines the subset {subset} of {service}"
            ));
        }
    }

    Ok(())
}

fn has_shared_subset(by_export: &ByExport<'_>, service: &ServiceId, subset: &str) -> bool {
    let mut of_export = by_export.get(service).into_iter().flatten();

    of_export.any(|(_, resource)| {
        matches!(resource, Resource::DestinationRule(rule) if rule.subsets.contains_key(subset))
            && resource.shared().is_some()
            && resource.check_limits(&service.namespace).is_ok()
    })
}

/// Names the clients that do not follow a route that selects pods. A route that is not shared comes
/// first, because it concerns more clients.
fn note(
    id: &ServiceId,
    of_export: &[(&ObjectKey, Resource)],
    shared: &[SharedRoute],
) -> Option<String> {
    let selects_pods = |to: &Destination| to.subset.is_some() || to.service.id != *id;
    let mut note = None;

    for (key, resource) in of_export {
        let kind = resource.kind();
        let is_shared = shared
            .iter()
            .any(|it| it.kind == kind && *it.name == *key.name);

        if !is_shared && resource.destinations().any(selects_pods) {
            let advice = match resource.shared() {
                Some(_) => String::new(),
                None => format!(
                    "; to share it, label it and its DestinationRule with {SHARE}=clusterset"
                ),
            };
            return Some(format!(
                "clients in other clusters do not follow {kind} {key}, and reach each pod to which it \
                 sends ordinary requests{advice}"
            ));
        }

        if is_shared && resource.routes().is_some() && note.is_none() {
            note = Some(format!(
                "in other clusters, {kind} {key} applies only to HTTP clients with a sidecar or a \
                 waypoint, and only if no local route and no older export has rules for the service"
            ));
        }
    }

    note
}
