//! What an agent tells the other replicas about the pod network. The report is a condition of its
//! pod, because the API server often stays reachable when the pod network fails.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::PodStatus;
use serde_json::{Value, json};

const CONDITION: &str = "isthmus.dev/ReachesOtherNodes";
/// The start of the message. The names of the nodes follow, separated by spaces.
const UNREACHABLE: &str = "cannot reach the pods on: ";

/// The view of an agent that cannot reach the pods of some node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkReport {
    /// At least one node.
    pub unreachable: BTreeSet<String>,
    /// Whether the agent still reaches a pod on another node than its own.
    pub is_connected: bool,
}

impl NetworkReport {
    pub(super) fn read(status: &PodStatus) -> Option<Self> {
        let mut conditions = status.conditions.iter().flatten();
        let condition = conditions.find(|it| it.type_ == CONDITION)?;
        let nodes = condition.message.as_ref()?.strip_prefix(UNREACHABLE)?;

        Some(Self {
            unreachable: nodes.split(' ').map(str::to_owned).collect(),
            is_connected: condition.status == "True",
        })
    }
}

/// The condition for a report, or for its end.
pub(super) fn condition(report: Option<&NetworkReport>) -> Value {
    let Some(report) = report else {
        return json!({ "type": CONDITION, "status": "True", "message": null });
    };

    let status = if report.is_connected { "True" } else { "False" };
    let nodes = Vec::from_iter(report.unreachable.iter().map(String::as_str)).join(" ");
    json!({ "type": CONDITION, "status": status, "message": format!("{UNREACHABLE}{nodes}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_is_read_as_it_was_written() {
        let report = |is_connected| NetworkReport {
            unreachable: ["a.example".to_owned(), "b".to_owned()].into(),
            is_connected,
        };

        for written in [None, Some(report(false)), Some(report(true))] {
            let status = json!({ "conditions": [condition(written.as_ref())] });
            let status = serde_json::from_value(status).unwrap();
            assert_eq!(NetworkReport::read(&status), written);
        }
    }
}
