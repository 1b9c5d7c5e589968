//! `Telemetry` of `telemetry.istio.io`: the metrics, access logs and traces of workloads.

mod metrics;
#[cfg(test)]
mod tests;
mod tracing;

use agent_policy::telemetry::{AccessLogRule, Mode, Telemetry};
use serde::Deserialize;

use self::metrics::Metrics;
use self::tracing::Tracing;
use super::values::Name;
use super::{Manifest, Selector, TargetRef, selection};
use crate::list::List;
use crate::{Document, Finding, Kind, Resource};

/// Maximum number of entries of a list, and of tags.
const MAX: usize = 32;
/// Longest CEL expression, in bytes.
const MAX_EXPRESSION: usize = 1_024;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    selector: Option<Selector>,
    target_ref: Option<TargetRef>,
    target_refs: Vec<TargetRef>,
    metrics: List<Metrics, MAX>,
    access_logging: List<AccessLogging, MAX>,
    tracing: List<Tracing, MAX>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AccessLogging {
    r#match: Option<ModeSelector>,
    providers: List<ProviderRef, MAX>,
    disabled: Option<bool>,
    filter: Option<Filter>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Filter {
    expression: Option<Expression>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProviderRef {
    name: Name,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ModeSelector {
    mode: WorkloadMode,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum WorkloadMode {
    #[default]
    ClientAndServer,
    Client,
    Server,
}

impl From<WorkloadMode> for Option<Mode> {
    fn from(mode: WorkloadMode) -> Self {
        match mode {
            WorkloadMode::ClientAndServer => None,
            WorkloadMode::Client => Some(Mode::Client),
            WorkloadMode::Server => Some(Mode::Server),
        }
    }
}

/// A CEL expression. Envoy checks its syntax.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Expression(String);

impl TryFrom<String> for Expression {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.len() > MAX_EXPRESSION {
            return Err(format!("has more than {MAX_EXPRESSION} bytes"));
        }
        Ok(Self(text.trim().to_owned()))
    }
}

impl Expression {
    /// `None` if it is empty, which is the same as no value.
    fn non_empty(self) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }

        Some(self.0)
    }
}

fn names<const MAX: usize>(providers: List<ProviderRef, MAX>) -> Vec<String> {
    providers
        .0
        .into_iter()
        .map(|provider| provider.name.0)
        .collect()
}

impl From<AccessLogging> for AccessLogRule {
    fn from(rule: AccessLogging) -> Self {
        Self {
            mode: rule.r#match.unwrap_or_default().mode.into(),
            providers: names(rule.providers),
            disabled: rule.disabled.unwrap_or_default(),
            filter: rule
                .filter
                .and_then(|filter| filter.expression?.non_empty()),
        }
    }
}

impl Kind for Telemetry {
    const RESOURCE: Resource = Resource::namespaced(
        "telemetry.istio.io",
        &["v1", "v1alpha1"],
        "Telemetry",
        "Telemetries",
    );

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Option<Spec>> { metadata, spec } = document.parse()?;
        let spec = spec.unwrap_or_default();
        Ok(Self {
            selection: selection(spec.selector, spec.target_ref, spec.target_refs)?,
            created: metadata.creation_timestamp.unwrap_or_default(),
            metrics: spec.metrics.0.into_iter().map(Into::into).collect(),
            access_logging: spec.access_logging.0.into_iter().map(Into::into).collect(),
            tracing: spec.tracing.0.into_iter().map(Into::into).collect(),
        })
    }
}
