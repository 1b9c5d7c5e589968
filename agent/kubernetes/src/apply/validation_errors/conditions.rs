//! The conditions that describe the validation errors of a resource.

use agent_objects::source_state::{Problem, Reason, Severity};
use serde_json::{Value, json};

use crate::call;

/// The condition of Istio's kinds.
pub(super) const VALID: &str = "isthmus.dev/Valid";
/// Whether a resource of Isthmus is valid, and no other one takes precedence.
const ACCEPTED: &str = "Accepted";
/// Whether all clusters, services and workloads that it names exist.
const RESOLVED_REFS: &str = "ResolvedRefs";
/// Maximum length of a message in bytes. The API server allows 32,768.
const MAX_MESSAGE: usize = 4_096;

/// The conditions of this agent, and all others.
pub(super) fn split(status: &Value) -> (Vec<Value>, Vec<Value>) {
    let all = status.get("conditions").and_then(Value::as_array);
    all.into_iter().flatten().cloned().partition(|condition| {
        let name = condition.get("type").and_then(Value::as_str);
        matches!(name, Some(VALID | ACCEPTED | RESOLVED_REFS))
    })
}

/// With warnings only, the condition is true.
pub(super) fn of_istio(problems: &[Problem], generation: i64) -> Vec<Value> {
    let problems = Vec::from_iter(problems);
    let is_error = |problem: &Problem| problem.severity == Severity::Error;
    vec![condition(VALID, &problems, is_error, generation)]
}

pub(super) fn of_isthmus(problems: &[Problem], generation: i64) -> Vec<Value> {
    let (unresolved, others): (Vec<_>, Vec<_>) = problems.iter().partition(|problem| {
        matches!(
            problem.reason,
            Reason::UnknownCluster | Reason::UnknownImport | Reason::SelectsNothing
        )
    });
    let is_rejection = |problem: &Problem| {
        problem.severity == Severity::Error
            || matches!(problem.reason, Reason::SameWorkloads | Reason::MeshDisabled)
    };

    vec![
        condition(ACCEPTED, &others, is_rejection, generation),
        condition(RESOLVED_REFS, &unresolved, |_| true, generation),
    ]
}

fn condition(
    name: &str,
    problems: &[&Problem],
    is_failure: impl Fn(&Problem) -> bool,
    generation: i64,
) -> Value {
    let failure = problems.iter().find(|problem| is_failure(problem));
    let reason = match failure.or_else(|| problems.first()) {
        Some(problem) => problem.reason.camel_case(),
        None => name.trim_start_matches("isthmus.dev/").to_owned(),
    };

    let causes: Vec<String> = problems.iter().map(|problem| problem.cause()).collect();
    let mut message = causes.join("\n");
    call::truncate(&mut message, MAX_MESSAGE);

    json!({
        "type": name,
        "status": if failure.is_none() { "True" } else { "False" },
        "reason": reason,
        "message": message,
        "observedGeneration": generation,
    })
}
