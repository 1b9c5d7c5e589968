//! Kubernetes Events of the controller. An Event reports a change of a condition, once. Expected
//! transitions, such as `Pending` of a new export, cause none.

use super::action::Object;
use super::content::{Condition, ConditionKind, ConditionStatus};
use super::desired::FailoverState;

/// Maximum length of an Event's message in bytes (events.k8s.io/v1, `note`).
const MAX_MESSAGE: usize = 1_024;

/// The content of an Event, without the object and the time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventContent {
    /// `type`.
    pub kind: EventKind,
    /// `reason`, from a fixed set.
    pub reason: &'static str,
    /// `note`, called `message` by kubectl.
    pub message: String,
}

/// The type of an Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    Normal,
    /// `Warning`: a problem that needs attention.
    Warning,
}

impl EventKind {
    /// `Normal` or `Warning`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "Normal",
            Self::Warning => "Warning",
        }
    }
}

/// The Events of a ServiceExport whose conditions change from `before` to `after`: at most one for
/// each condition.
pub fn export_events<'a>(
    before: impl IntoIterator<Item = &'a Condition> + Clone,
    after: &[Condition],
) -> Vec<EventContent> {
    let is_valid = !after
        .iter()
        .any(|c| c.kind == ConditionKind::Valid && c.status == ConditionStatus::False);

    let changed = |condition: &Condition| {
        let old = before
            .clone()
            .into_iter()
            .find(|before| before.kind == condition.kind);
        if old.is_some_and(|old| old.status == condition.status && old.reason == condition.reason) {
            return None;
        }
        event(condition, old.map(|old| old.status), is_valid)
    };

    after.iter().filter_map(changed).collect()
}

fn event(
    condition: &Condition,
    old: Option<ConditionStatus>,
    is_valid: bool,
) -> Option<EventContent> {
    use ConditionKind::{Conflict, Ready, Valid};
    use ConditionStatus::{False, True, Unknown};

    let (kind, reason) = match (condition.kind, condition.status) {
        (Valid, False) => (EventKind::Warning, valid_reason(&condition.reason)),
        (Valid, True) if old == Some(False) => (EventKind::Normal, "Valid"),
        (Ready, True) if old != Some(True) => (EventKind::Normal, "Exported"),
        // For an invalid export, the Event of the condition `Valid` has the reason.
        (Ready, False) if is_valid && condition.reason == "Failed" => {
            (EventKind::Warning, "Refused")
        }
        (Conflict, True) => (EventKind::Warning, "Conflict"),
        (Conflict, False) if old == Some(True) => (EventKind::Normal, "NoConflicts"),
        (Valid | Ready | Conflict, True | False | Unknown) => return None,
    };

    Some(EventContent {
        kind,
        reason,
        message: shorten(&condition.message),
    })
}

fn valid_reason(reason: &str) -> &'static str {
    match reason {
        "NoService" => "NoService",
        "InvalidServiceType" => "InvalidServiceType",
        _ => "InvalidService",
    }
}

/// The Event of a Service whose failover has a new state. `before` is `None` for a new label or
/// import.
pub fn failover_event(before: Option<FailoverState>, after: FailoverState) -> EventContent {
    let (kind, reason, message) = match (before, after) {
        (None | Some(FailoverState::Unsupported(_)), FailoverState::LocalPods) => (
            EventKind::Normal,
            "FailoverEnabled",
            "The Service fails over to other clusters when no local pod is ready. Drains, fences \
             and weights do not move clients without a proxy away from ready local pods."
                .to_owned(),
        ),
        (_, FailoverState::LocalPods) => (
            EventKind::Normal,
            "FailedBack",
            "A local pod is ready, so new connections stay in this cluster.".to_owned(),
        ),
        (_, FailoverState::OtherClusters) => (
            EventKind::Normal,
            "FailedOver",
            "No local pod is ready, so new connections go to other clusters.".to_owned(),
        ),
        (_, FailoverState::Unavailable) => (
            EventKind::Warning,
            "NoFailoverTarget",
            "No local pod is ready, and no other cluster can take the connections.".to_owned(),
        ),
        (_, FailoverState::Unsupported(obstacle)) => (
            EventKind::Warning,
            "FailoverUnsupported",
            format!("The Service does not fail over under its own name, because {obstacle}."),
        ),
    };

    EventContent {
        kind,
        reason,
        message,
    }
}

/// The Event of an object that this controller would write but does not manage.
pub fn unmanaged_event(object: &Object) -> EventContent {
    let label = match object {
        Object::Slice(_) => "endpointslice.kubernetes.io/managed-by: isthmus.dev",
        _ => "app.kubernetes.io/managed-by: isthmus",
    };

    let message = format!(
        "{object} lacks the label {label}, so this controller does not manage it. Delete the object, or add the label to \
         hand it over to this controller."
    );

    EventContent {
        kind: EventKind::Warning,
        reason: "NotOurs",
        message: shorten(&message),
    }
}

/// At most [`MAX_MESSAGE`] bytes of `text`.
fn shorten(text: &str) -> String {
    if text.len() <= MAX_MESSAGE {
        return text.to_owned();
    }

    let room = MAX_MESSAGE - '…'.len_utf8();
    let mut short: String = text
        .char_indices()
        .take_while(|(at, c)| at + c.len_utf8() <= room)
        .map(|(_, c)| c)
        .collect();

    short.push('…');
    short
}

#[cfg(test)]
mod tests;
