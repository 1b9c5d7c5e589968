//! Problems of the watches, for logs and `/status`.

use agent_objects::Resource;
use agent_objects::source_state::{Problem, Reason, Severity};
use federation_kit::exit::chain;

use super::board::{Board, Progress};
use super::status::WatchState;
use crate::connect::ApiServerError;
use crate::permissions;

/// At most one problem for each kind. `stale` comes first, because it describes the effect of the
/// others.
pub(super) fn of_watches(
    board: &Board,
    discovery: Option<&ApiServerError>,
    stale: Option<String>,
) -> Vec<Problem> {
    let stale = stale
        .map(|message| Problem::of_object(Severity::Warning, Reason::Stale, "snapshot", message));
    let discovery = discovery.map(|error| failed("the discovery of CRDs", error));
    let watches = board
        .iter()
        .filter_map(|(kind, progress)| of_watch(kind, progress));
    stale.into_iter().chain(discovery).chain(watches).collect()
}

fn of_watch(kind: &Resource, progress: &Progress) -> Option<Problem> {
    let (severity, reason, message) = match (progress.state, &progress.error) {
        (WatchState::NotServed, _) => {
            let name = kind.name();
            let group = kind.group;
            let effect = kind.without_crd?;
            let message = format!(
                "the CRD {name}.{group} is not installed: {effect}; enable its group in the chart value crds, or install it from deploy/crds"
            );
            (Severity::Warning, Reason::NotServed, message)
        }
        (WatchState::Denied, Some(ApiServerError::Forbidden { detail })) => {
            let rule = permissions::read_rule(kind.group, &kind.name());
            let rule = rule.map_or_else(|| kind.name(), ToString::to_string);
            let message = format!("missing rule: get, list, watch of {rule} ({detail})");
            (Severity::Error, Reason::Forbidden, message)
        }
        (_, error) => return error.as_ref().map(|error| failed(kind.plural, error)),
    };

    Some(Problem::of_object(severity, reason, kind.plural, message))
}

fn failed(object: &str, error: &ApiServerError) -> Problem {
    // An overloaded API server recovers by itself.
    let severity = if *error == ApiServerError::Busy {
        Severity::Warning
    } else {
        Severity::Error
    };

    Problem::of_object(
        severity,
        Reason::Unreachable,
        object,
        format!("using cached objects; {}", chain(error)),
    )
}
