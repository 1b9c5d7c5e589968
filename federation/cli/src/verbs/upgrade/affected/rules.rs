//! Which problems an upgrade lists. Pure.

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_translate::analysis::narrowed_service_entries;

use super::cluster_state::ClusterState;
use crate::kubectl::AgentStatus;

/// The findings which mean that a resource, or a part of it, does not apply. Other findings are
/// advice, and stop no upgrade. Add the code of each new restriction.
const RESTRICTIONS: [Reason; 6] = [
    Reason::AddressInUse,
    Reason::FileNotAllowed,
    Reason::GatewayMoved,
    Reason::InvalidCertificate,
    Reason::NotRootNamespace,
    Reason::QuotaExceeded,
];

/// `status` is the status page of the running agent, or empty.
pub(super) fn problems(state: &ClusterState, status: &AgentStatus) -> Vec<Problem> {
    let findings = state
        .findings()
        .into_iter()
        .filter(|finding| RESTRICTIONS.contains(&finding.reason));
    let mut problems = state.invalid.clone();
    problems.extend(findings);

    // Agents that report their version already have these limits. No agent reports them, because
    // the resources are valid.
    if status.version.is_none() {
        let entries = narrowed_service_entries(&state.objects, &state.settings).into_iter();
        let entries: Vec<_> = entries.filter(|entry| !problems.contains(entry)).collect();
        problems.extend(entries);
        problems.extend(narrowed_shared_policies(state));
    }

    problems
}

/// Whether the running agent has the problem too. Its message can differ, and for an invalid
/// resource it names no field.
pub(super) fn is_reported(problem: &Problem, state: &ClusterState, status: &AgentStatus) -> bool {
    if state
        .rejected_routes
        .iter()
        .any(|route| Some(route) == problem.object.as_ref())
    {
        return true;
    }

    let object = problem
        .object
        .as_ref()
        .map(ToString::to_string)
        .unwrap_or_default();
    let field = problem.field.as_ref().map(ToString::to_string);

    status.source.problems.iter().any(|reported| {
        reported.object == object
            && reported.reason == problem.reason.as_str()
            && (reported.field.is_none() || reported.field == field)
    })
}

/// Releases before 0.3 applied the policies of other clusters also beyond the endpoints of the
/// export: to the whole namespace of a Service without a selector, and from a root namespace to all
/// namespaces.
fn narrowed_shared_policies(state: &ClusterState) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (id, exports) in state
        .view
        .exports
        .iter()
        .filter(|(id, _)| state.objects.exports.contains_key(id))
    {
        let selector = state
            .objects
            .services
            .get(id)
            .and_then(|service| service.spec.as_ref()?.selector.as_ref());

        let has_selector = selector.is_some_and(|selector| !selector.is_empty());
        if has_selector && !state.settings.root.contains(id.namespace.as_str()) {
            continue;
        }

        for export in exports.values().filter(|export| export.cluster != state.id) {
            problems.extend(export.policies.iter().map(|policy| {
                let object = format!("AuthorizationPolicy {}/{} of {}", id.namespace, policy.name, export.cluster);
                let message = format!(
                    "is shared, and now applies only to the endpoints of the Service {id}: if other pods of this cluster need it, \
                     create it here"
                );
                Problem::of_object(Severity::Warning, Reason::OtherNamespace, object.as_str(), message)
            }));
        }
    }

    problems
}
