//! Which problems an upgrade lists. Pure.

use agent_objects::source_state::{Problem, Reason};

use super::cluster_state::ClusterState;
use crate::kubectl::AgentStatus;

/// The findings which mean that a resource, or a part of it, does not apply. Other findings are
/// advice, and stop no upgrade. Add the code of each new restriction.
const RESTRICTIONS: [Reason; 5] = [
    Reason::AddressInUse,
    Reason::FileNotAllowed,
    Reason::InvalidCertificate,
    Reason::NotRootNamespace,
    Reason::QuotaExceeded,
];

pub(super) fn problems(state: &ClusterState) -> Vec<Problem> {
    let findings = state
        .findings()
        .into_iter()
        .filter(|finding| RESTRICTIONS.contains(&finding.reason));
    let mut problems = state.invalid.clone();
    problems.extend(findings);
    problems
}

/// Whether the running agent has the problem too. Its message can differ, and for an invalid
/// resource it names no field. `status` is its status page, or empty.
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
