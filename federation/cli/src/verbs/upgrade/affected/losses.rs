//! What the Services and clients of a cluster lose when its agent leaves release 0.5. Pure.

use std::collections::{BTreeMap, BTreeSet};

use agent_exports::derive::{ClusterFacts, derive_local_view};
use agent_imports::policy::effective_policies;
use agent_objects::ServiceExport;
use agent_objects::service_labels::preview::Failovers;
use agent_objects::service_labels::{ExportDecision, LabelInventory, metrics_ports};
use agent_objects::source_state::SourceState;
use agent_policy::{AuthorizationPolicy, ByNamespace, SecurityPolicies};
use agent_translate::failover::{FailoverAccess, FailoverInput, LastPods};
use agent_translate::security::{security_policies, shared};
use agent_translate::{Translator, protected_exports};
use federation_model::policy::{FailoverPolicy, Scope};
use federation_model::{Export, ServiceId};
use serde::Serialize;

use super::cluster_state::ClusterState;
use super::mesh_losses;

const MTLS: &str = ServiceExport::MTLS;
/// Maximum number of clients that one loss names.
const MAX_CLIENTS: usize = 10;

/// Something that works before the upgrade, and not after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(in crate::verbs::upgrade) struct Loss {
    pub(super) service: ServiceId,
    /// What is lost, why, and the step that restores it.
    pub(super) description: String,
    /// Whether clients depend on it now.
    pub(in crate::verbs::upgrade) ends_failover: bool,
}

/// The cluster before its upgrade.
#[derive(Debug)]
pub(super) struct Before<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) labels: &'a LabelInventory,
    /// The Services that have an EndpointSlice for their failover.
    pub(super) failover_slices: BTreeSet<ServiceId>,
    pub(super) failovers: Failovers,
}

pub(super) fn find(before: &Before<'_>) -> Vec<Loss> {
    let mut losses = Vec::new();
    for id in before.labels.service_ids() {
        losses.extend(lost_export(before, id));
        losses.extend(lost_failover(before, id));
    }

    losses.extend(enforced_policies(before));
    losses.extend(denied_clients(before));
    losses.extend(lost_exporters(before));
    losses.extend(lost_active_clusters(before.state));
    losses.extend(mesh_losses::find(before.state));
    losses.sort_by(|a, b| a.service.cmp(&b.service));
    losses
}

pub(super) fn loss(service: &ServiceId, description: String, ends_failover: bool) -> Loss {
    Loss {
        service: service.clone(),
        description,
        ends_failover,
    }
}

fn lost_export(before: &Before<'_>, id: &ServiceId) -> Option<Loss> {
    let labels = before.labels;
    let is_generated = labels.export(id)?.is_generated && labels.starts_exports();
    if !is_generated || labels.decide(id).export != ExportDecision::Absent {
        return None;
    }

    let obstacle = labels.effect(id)?.export.err()?;
    let description = format!(
        "the clients of other clusters lose its export, because {obstacle}; to keep it, label the \
         Service with isthmus.dev/export=true"
    );
    Some(loss(
        id,
        description,
        before.failovers.incoming.contains(id),
    ))
}

fn lost_failover(before: &Before<'_>, id: &ServiceId) -> Option<Loss> {
    if !before.failover_slices.contains(id) {
        return None;
    }

    if let Err(obstacle) = before.labels.effect(id)?.failover {
        let description = format!(
            "it no longer fails over, because {obstacle}; to keep that, label the Service with \
             isthmus.dev/cluster-local=failover"
        );
        return Some(loss(
            id,
            description,
            before.failovers.outgoing.contains(id),
        ));
    }

    let ports = metrics_ports(before.labels.service(id)?);
    if ports.is_empty() {
        return None;
    }

    let description = format!(
        "its ports for metrics no longer fail over: {}; if clients use one, rename it",
        join(ports)
    );
    Some(loss(id, description, false))
}

/// Release 0.5 ignored all AuthorizationPolicies without proxies, and for the endpoints that
/// terminate mTLS themselves.
fn enforced_policies(before: &Before<'_>) -> Vec<Loss> {
    let state = before.state;
    let policies = SecurityPolicies {
        shared: shared_policies(state),
        ..security_policies(&state.objects, &state.settings.root)
    };

    let mut losses = Vec::new();
    for (policy, exports) in protected_exports(&state.objects, &policies) {
        for id in &exports {
            let is_in_use = before.failovers.incoming.contains(id);
            if asks_for_end_to_end(state, id) {
                let description = format!(
                    "its endpoints without a proxy leave the export, because the east-west gateways \
                     cannot enforce the AuthorizationPolicy {policy} with {MTLS}=EndToEnd; remove \
                     the annotation, or give each pod a proxy"
                );
                losses.push(loss(id, description, is_in_use));
            } else if !state.settings.has_proxies() {
                let description = format!(
                    "the east-west gateways begin to enforce the AuthorizationPolicy {policy}, so \
                     the clients that it does not allow lose access; allow each cluster that needs it"
                );
                losses.push(loss(id, description, is_in_use));
            }
        }
    }
    losses
}

fn asks_for_end_to_end(state: &ClusterState, id: &ServiceId) -> bool {
    let export = state.objects.exports.get(id);
    export.is_some_and(|it| it.has_mode(MTLS, "EndToEnd"))
}

fn shared_policies(state: &ClusterState) -> ByNamespace<AuthorizationPolicy> {
    shared::shared_policies(&state.view, &state.id, &state.objects, Some(&state.mesh))
}

/// The local clients that the policies of a Service's pods now keep from other clusters.
fn denied_clients(before: &Before<'_>) -> Vec<Loss> {
    let state = before.state;
    let Some(access) = failover_access(before) else {
        return Vec::new();
    };

    let mut losses = Vec::new();
    for (id, guard) in &access.guards {
        let mut exporters = state
            .view
            .exports
            .get(id)
            .into_iter()
            .flat_map(|it| it.keys());
        if exporters.all(|cluster| *cluster == state.id) {
            continue;
        }

        let denied = access.denied_workloads(id);
        let mut description = match &guard.blocked_by {
            Some(cause) => format!("no client fails over: {cause}"),
            None if denied.is_empty() => continue,
            None => format!(
                "these clients no longer fail over, because the policies of its local pods do not \
                 admit them: {}",
                list_clients(&denied)
            ),
        };
        for restriction in &guard.restrictions {
            description.push_str(&format!("; {restriction}"));
        }

        losses.push(loss(id, description, needs_other_clusters(before, id)));
    }
    losses
}

fn failover_access(before: &Before<'_>) -> Option<FailoverAccess> {
    let state = before.state;
    let facts = ClusterFacts {
        cluster: state.id.clone(),
        trust_domain: state.trust_domain()?,
        zone: None,
        pod_vips: false,
    };

    let source = SourceState {
        objects: state.objects.clone(),
        loaded: true,
        ..SourceState::default()
    };
    let input = FailoverInput {
        source: &source,
        mesh: &state.mesh_with_labels(before.labels),
        exports: &derive_local_view(&state.objects, &facts).exports,
        shared_policies: &shared_policies(state),
        trust_domain: &facts.trust_domain,
    };

    let mut translator = Translator::new(state.settings.clone());
    Some(translator.failover_access(input, &mut LastPods::default()))
}

/// The exporters that only a less specific FailoverPolicy excludes.
fn lost_exporters(before: &Before<'_>) -> Vec<Loss> {
    let state = before.state;
    let with_all_limits = effective_policies(&state.objects.policies);
    let mut with_own_limits: BTreeMap<Scope, FailoverPolicy> = BTreeMap::new();
    for object in state.objects.policies.values() {
        for scope in &object.scopes {
            let entry = with_own_limits.entry(scope.clone());
            entry.or_insert_with(|| object.policy.clone());
        }
    }

    let mut losses = Vec::new();
    for (id, exporters) in state.view.exports.iter() {
        let exporters = exporters.values().filter(|it| it.cluster != state.id);
        let lost: Vec<_> = exporters
            .filter(|export| allows(&with_own_limits, state, export))
            .filter(|export| !allows(&with_all_limits, state, export))
            .collect();
        if lost.is_empty() {
            continue;
        }

        let description = format!(
            "local clients no longer reach {}, because the limits of all FailoverPolicies add up; \
             to keep that, widen the other policies",
            join(lost.iter().map(|export| &export.cluster))
        );
        let is_used = lost.iter().any(|export| export.ready() > 0);
        losses.push(loss(
            id,
            description,
            is_used && needs_other_clusters(before, id),
        ));
    }
    losses
}

/// Asks the most specific policy, whose scope is the last in their order.
fn allows(
    policies: &BTreeMap<Scope, FailoverPolicy>,
    state: &ClusterState,
    export: &Export,
) -> bool {
    let cluster = state.view.clusters.get(&export.cluster);
    let region = cluster.and_then(|it| it.region.as_ref());
    let policy = policies
        .iter()
        .rfind(|(scope, _)| scope.includes(&export.service));
    policy.is_none_or(|(_, it)| it.allows(&export.cluster, region))
}

/// The local exports without `Manual`, whose clients followed the annotation of another export.
/// The promotions of release 0.5 keep binding them.
fn lost_active_clusters(state: &ClusterState) -> Vec<Loss> {
    let mut losses = Vec::new();
    for (id, exporters) in state.view.exports.iter() {
        if let Some(own) = exporters.get(&state.id)
            && let Some(claim) = state.view.active_cluster(id)
            && !claim.binds(own)
            && claim.with_checksum().is_none()
        {
            let description = format!(
                "local clients stop following the active cluster {}, because the local export \
                 lacks the annotation isthmus.dev/failover=Manual; add it",
                claim.cluster
            );
            losses.push(loss(id, description, claim.cluster != state.id));
        }
    }
    losses
}

/// Whether the local clients of a service have no ready local pod.
fn needs_other_clusters(before: &Before<'_>, id: &ServiceId) -> bool {
    let state = before.state;
    let own = state.view.exports.get(id).and_then(|it| it.get(&state.id));
    before.failovers.outgoing.contains(id) || own.is_some_and(|it| it.ready() == 0)
}

pub(super) fn list_clients(clients: &BTreeSet<String>) -> String {
    let listed = join(clients.iter().take(MAX_CLIENTS));
    match clients.len().saturating_sub(MAX_CLIENTS) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

fn join(items: impl IntoIterator<Item = impl ToString>) -> String {
    let texts: Vec<String> = items.into_iter().map(|it| it.to_string()).collect();
    texts.join(", ")
}
