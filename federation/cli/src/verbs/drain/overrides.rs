//! `drain` and `undrain` without servers: a TrafficOverride in each cluster that can be reached.

use federation_health::{FailureKind, LocalFailure, Problem};
use federation_model::endpoint_list::stable_hash;
use federation_model::traffic_override::TrafficOverride;
use federation_model::{ClusterId, DrainScope, Traffic};
use futures::future::join_all;
use serde::Serialize;
use serde_json::{Value, json};

use super::{Drained, Request, refuse_stranded};
use crate::arguments::{ConnectionArgs, Format};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::json::without_nulls;
use crate::kubectl::{Cluster, FIELD_MANAGER};
use crate::output::{self, Report, format_unix_millis, note, print};
use crate::survivors::{AgentSource, Page, Survivor, Survivors};
use crate::verbs::status::Status;

/// The only namespace in which agents accept overrides.
const NAMESPACE: &str = "isthmus-system";

/// The result of a drain or undrain without servers.
#[derive(Debug, Serialize)]
struct Overridden {
    #[serde(flatten)]
    target: Drained,
    /// Share of the normal traffic, in percent.
    percent: u8,
    /// The clusters whose clients follow it.
    overridden_in: Vec<ClusterId>,
    /// The clusters whose clients do not.
    missed: Vec<ClusterId>,
}

/// Applies `request` without the servers, if their loss is the cause of `failure`.
pub(super) async fn write(
    connection: &ConnectionArgs,
    request: &Request,
    failure: Failure,
    format: Format,
) -> Result<(), Failure> {
    if request.gateway.is_some() {
        return Err(failure);
    }

    let (survivors, failure) = Survivors::after(connection, failure).await?;
    // Otherwise, only this machine has lost the servers.
    if !survivors.is_outdated() {
        return Err(failure);
    }

    let planned = plan(&survivors, request)?;
    if survivors.iter().all(|it| it.access().is_none()) {
        output::write(format!("{:#}\n", manifest(&planned)).as_bytes())?;
        return Err(failure.hint("add the TrafficOverride above to the manifests of each cluster"));
    }

    note(
        "warning: no federation server has a quorum, so the traffic moves at once, through TrafficOverrides",
    );
    let written = join_all(survivors.iter().map(|survivor| apply(survivor, &planned))).await;
    let overridden_in: Vec<ClusterId> = written.into_iter().flatten().collect();
    if overridden_in.is_empty() {
        return Err(Failure::new(
            Kind::Unreachable,
            "no cluster has applied the TrafficOverride",
        ));
    }

    let clusters = survivors.newest().view.clusters.keys();
    let report = Overridden {
        target: Drained::new(&request.cluster, &request.scope, None),
        percent: request.traffic.get(),
        missed: clusters
            .filter(|id| !overridden_in.contains(id))
            .cloned()
            .collect(),
        overridden_in,
    };

    print(&report, format)
}

/// Checks the request as the servers would.
fn plan(survivors: &Survivors, request: &Request) -> Result<TrafficOverride, Failure> {
    let Request {
        cluster,
        scope,
        options,
        ..
    } = request;
    let catalog = survivors.catalog();

    if options.max_error_increase.is_some() || options.close_after_ms.is_some() {
        return Err(Failure::new(
            Kind::Unreachable,
            "--abort-on-errors and --close-after need servers with a quorum",
        )
        .hint("remove these options"));
    }

    let is_known = match scope {
        DrainScope::Cluster => catalog.view.clusters.contains_key(cluster),
        _ => catalog
            .view
            .all_exports()
            .any(|export| export.cluster == *cluster && scope.affects(export)),
    };
    if !is_known {
        let cause = format!(
            "the agents of {} do not know {}",
            survivors.names(),
            request.subject()
        );
        return Err(Failure::new(Kind::NotFound, cause)
            .hint("list existing objects: isthmus clusters, isthmus services"));
    }

    let is_fence = request.is_fence;
    if request.traffic == Traffic::NONE && !request.force {
        let alive = survivors.alive();
        let mut stranded = catalog.stranded_by(cluster, scope);
        stranded.retain(|it| alive.contains(&it.client) && !scope.spares(&it.service, is_fence));
        refuse_stranded(&stranded, &format!("a drain of {}", request.subject()))?;
    }

    Ok(TrafficOverride {
        cluster: cluster.clone(),
        scope: scope.clone(),
        traffic: request.traffic,
        is_fence: request.traffic == Traffic::NONE && is_fence,
        expires: options
            .expires_after_ms
            .map(|after| catalog.now.plus(after)),
    })
}

/// Returns the cluster if its agent has applied the override.
async fn apply(survivor: &Survivor, planned: &TrafficOverride) -> Option<ClusterId> {
    let cluster = survivor.access()?;
    let mut objects = vec![manifest(planned)];
    if cluster.namespace != NAMESPACE {
        objects.insert(
            0,
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}),
        );
    }

    let cluster = cluster.in_namespace(NAMESPACE);
    warn_of_manifests(&cluster, planned).await;

    match cluster.apply(&objects).await {
        Ok(()) if is_applied(survivor, planned).await => Some(survivor.page.cluster.clone()),
        Ok(()) => None,
        Err(failure) => {
            note(format_args!("warning: {}", failure.cause()));
            None
        }
    }
}

/// A sync prunes only its own objects, so an override of this command stays. But a sync restores an
/// override from Git, which would reverse this one or take precedence over it.
async fn warn_of_manifests(cluster: &Cluster, planned: &TrafficOverride) {
    let found = cluster
        .get(&["trafficoverrides", "--show-managed-fields"])
        .await;
    let planned = manifest(planned);

    for existing in found.unwrap_or_default() {
        let Some(manager) = other_manager(&existing, &planned) else {
            continue;
        };

        let name = existing.pointer("/metadata/name").and_then(Value::as_str);
        let spec = planned.get("spec").unwrap_or(&Value::Null);
        note(format_args!(
            "warning: {manager} has applied the TrafficOverride {} in {}, which can reverse this change; \
             commit this spec for it: {spec}",
            name.unwrap_or_default(),
            cluster.context
        ));
    }
}

/// The tool that has written `existing`, if it sets other traffic for the target of `planned`.
fn other_manager<'a>(existing: &'a Value, planned: &Value) -> Option<&'a str> {
    let is_same = |field| existing.pointer(field) == planned.pointer(field);
    let has_same_target = ["/spec/cluster", "/spec/service", "/spec/zone"]
        .into_iter()
        .all(is_same);
    if !has_same_target || is_same("/spec") {
        return None;
    }

    let entries = existing.pointer("/metadata/managedFields")?.as_array()?;
    let of_spec = entries
        .iter()
        .filter(|entry| entry.pointer("/fieldsV1/f:spec").is_some());
    let mut managers = of_spec.filter_map(|entry| entry.get("manager")?.as_str());
    managers.find(|manager| *manager != FIELD_MANAGER)
}

async fn is_applied(survivor: &Survivor, planned: &TrafficOverride) -> bool {
    // A manifest rounds the time of expiry.
    let expected = manifest(planned);
    survivor
        .source
        .confirms(|page| page.overrides.iter().any(|it| manifest(it) == expected))
        .await
}

/// Removes the overrides that would hide a request which the servers have accepted.
pub(super) async fn remove(connection: &ConnectionArgs, client: &Client, request: &Request) {
    let Ok(status) = client.admin.status().await else {
        return;
    };
    let problems = Status::new(status, Vec::new()).problems;
    let has_overrides = problems.iter().any(|it| {
        matches!(
            it.problem,
            Problem::Local(LocalFailure {
                kind: FailureKind::TrafficOverridden,
                ..
            })
        )
    });
    if !has_overrides || request.gateway.is_some() {
        return;
    }

    let sources = AgentSource::all(connection, None).await.unwrap_or_default();
    match Survivors::read(&sources, Page::Stored).await {
        Some(survivors) => {
            delete(&survivors, |it| {
                it.cluster == request.cluster && it.scope == request.scope
            })
            .await
        }
        None => note("warning: a TrafficOverride can hide this change; see isthmus check"),
    }
}

/// Deletes the overrides that this command has written, if they match `condition`.
pub(crate) async fn delete(survivors: &Survivors, condition: impl Fn(&TrafficOverride) -> bool) {
    for survivor in survivors.iter() {
        let page = &survivor.page;
        for found in page.overrides.iter().filter(|it| condition(it)) {
            let name = name(found);
            let deleted = match survivor.access() {
                Some(cluster) => {
                    let cluster = cluster.in_namespace(NAMESPACE);
                    let found = cluster.delete_found(&["trafficoverride", &name]).await;
                    found.is_ok_and(|found| !found.is_empty())
                }
                None => false,
            };

            if deleted {
                note(format_args!(
                    "removed the TrafficOverride {name} in {}",
                    page.cluster
                ));
            } else {
                note(format_args!(
                    "warning: remove the TrafficOverride for {} in {}",
                    found.scope.describe(&found.cluster),
                    page.cluster
                ));
            }
        }
    }
}

/// The same for each scope, so that an undrain replaces a drain.
fn name(of: &TrafficOverride) -> String {
    let readable = of.cluster.as_str();

    match &of.scope {
        DrainScope::Cluster => readable.to_owned(),
        part => format!("{readable}-{:08x}", stable_hash(&[&part.to_string()]) >> 32),
    }
}

fn manifest(of: &TrafficOverride) -> Value {
    let target = Drained::new(&of.cluster, &of.scope, None);
    let spec = json!({
        "cluster": target.cluster,
        "service": target.service,
        "zone": target.zone,
        "percent": of.traffic.get(),
        "fence": of.is_fence,
        "expires": of.expires.map(|at| format_unix_millis(at.0)),
    });

    json!({
        "apiVersion": "isthmus.dev/v1alpha1",
        "kind": "TrafficOverride",
        "metadata": {"name": name(of), "namespace": NAMESPACE},
        "spec": without_nulls(spec),
    })
}

impl Report for Overridden {
    fn to_text(&self) -> String {
        let names = |clusters: &[ClusterId]| {
            Vec::from_iter(clusters.iter().map(ClusterId::as_str)).join(", ")
        };
        let part = self
            .target
            .part()
            .map(|part| format!("{part} of "))
            .unwrap_or_default();

        let mut text = format!(
            "{part}cluster {} receives {} % of its normal traffic from the clients in {}\n",
            self.target.cluster,
            self.percent,
            names(&self.overridden_in)
        );
        if !self.missed.is_empty() {
            text += &format!("Not changed in: {}\n", names(&self.missed));
        }

        if self.percent > 0
            && self
                .missed
                .iter()
                .any(|it| it.as_str() == self.target.cluster)
        {
            text += "A fenced cluster refuses connections until it has the override too.\n";
        }
        text + "When the servers are back, run this command again. `isthmus recover` keeps the change.\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn override_from_git_is_found_if_it_sets_other_traffic() {
        let planned = json!({"spec": {"cluster": "west", "percent": 100}});
        let manager_of = |spec: Value, manager: &str| {
            let fields = json!([{"manager": manager, "fieldsV1": {"f:spec": {}}}]);
            let existing = json!({"spec": spec, "metadata": {"managedFields": fields}});
            other_manager(&existing, &planned).map(str::to_owned)
        };
        let drained = json!({"cluster": "west", "percent": 0});

        assert_eq!(manager_of(drained.clone(), "argocd").unwrap(), "argocd");
        assert_eq!(manager_of(drained, FIELD_MANAGER), None);
        assert_eq!(manager_of(planned["spec"].clone(), "argocd"), None);
        assert_eq!(
            manager_of(json!({"cluster": "east", "percent": 0}), "argocd"),
            None
        );
    }
}
