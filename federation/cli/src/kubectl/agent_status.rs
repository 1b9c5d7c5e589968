//! The fields of an agent's page `status` that the checks read.

use agent_objects::service_labels::preview::LabelStatus;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::json::decode_lossy;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct AgentStatus {
    /// Missing in the earliest releases.
    pub(crate) version: Option<IgnoredAny>,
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
    pub(crate) labels: Option<LabelStatus>,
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
}
