//! The fields of an agent's page `status` that the checks read.

use agent_objects::service_labels::preview::LabelStatus;
use serde::Deserialize;
use serde_json::Value;

use crate::json::decode_lossy;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct AgentStatus {
    pub(crate) source: SourceStatus,
    pub(crate) kubernetes: KubernetesStatus,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct SourceStatus {
    pub(crate) problems: Vec<ReportedProblem>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ReportedProblem {
    pub(crate) object: String,
    pub(crate) reason: String,
    pub(crate) field: Option<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct KubernetesStatus {
    pub(crate) dns: DnsStatus,
    /// The lossy decoder knows no enums, so [`AgentStatus::labels`] decodes it.
    labels: Value,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct DnsStatus {
    pub(crate) problem: Option<String>,
}

impl AgentStatus {
    /// The agent can have any release, so a field with another format reads as empty.
    pub(crate) fn decode(page: &Value) -> Self {
        decode_lossy(page)
    }

    /// `None` while the agent starts, and in release 0.5.
    pub(crate) fn labels(&self) -> Option<LabelStatus> {
        LabelStatus::deserialize(&self.kubernetes.labels).ok()
    }
}

#[cfg(test)]
mod tests {
    use agent_objects::service_labels::{ExportByLabel, Sign};
    use federation_model::testing::parse;
    use serde_json::json;

    use super::*;

    #[test]
    fn status_has_the_labels_that_the_agent_writes() {
        let labels = LabelStatus {
            export_by_label: ExportByLabel::Namespaces,
            earlier_signs: vec![(parse("shop/db"), Sign::StatefulSet)],
            ..LabelStatus::default()
        };
        let page = json!({"version": "0.6.0", "kubernetes": {"labels": labels}});

        let status = AgentStatus::decode(&page);
        assert_eq!(status.labels(), Some(labels));
        assert_eq!(AgentStatus::decode(&json!({})).labels(), None);
    }
}
