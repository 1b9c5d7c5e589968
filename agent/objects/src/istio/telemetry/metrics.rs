//! `spec.metrics` of a Telemetry.

use std::collections::BTreeMap;

use agent_policy::telemetry::{Metric, MetricsOverride, MetricsRule, TagOverrides};
use serde::Deserialize;

use super::{Expression, MAX, ProviderRef, WorkloadMode, names};
use crate::checks::short;
use crate::list::List;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Metrics {
    providers: List<ProviderRef, MAX>,
    overrides: List<Override, MAX>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Override {
    r#match: Option<MetricSelector>,
    disabled: Option<bool>,
    tag_overrides: Option<Tags>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct MetricSelector {
    metric: Selected,
    mode: WorkloadMode,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
enum Selected {
    #[default]
    All,
    One(Metric),
    /// The counters of gRPC messages, which Envoy does not have.
    Absent,
}

impl TryFrom<String> for Selected {
    type Error = serde_json::Error;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        match name.as_str() {
            "ALL_METRICS" => Ok(Self::All),
            "GRPC_REQUEST_MESSAGES" | "GRPC_RESPONSE_MESSAGES" => Ok(Self::Absent),
            _ => serde_json::from_value(short(&name).into()).map(Self::One),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(try_from = "BTreeMap<String, TagOverride>")]
struct Tags(TagOverrides);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct TagOverride {
    operation: Operation,
    value: Option<Expression>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Operation {
    #[default]
    Upsert,
    Remove,
}

impl TryFrom<BTreeMap<String, TagOverride>> for Tags {
    type Error = String;

    fn try_from(tags: BTreeMap<String, TagOverride>) -> Result<Self, String> {
        if tags.len() > MAX {
            return Err(format!("has more than {MAX} entries"));
        }

        let tag = |(name, TagOverride { operation, value }): (String, TagOverride)| {
            let error = |message: &str| Err(format!("{:?} {message}", short(&name)));

            match (operation, value.and_then(Expression::non_empty)) {
                _ if !is_label(&name) => {
                    error("is not available as a label; use a letter, then letters, digits and _")
                }
                (Operation::Remove, _) => Ok((name, None)),
                (Operation::Upsert, None) => error("needs a value"),
                // Istio omits such a label. Envoy would reject all telemetry of the proxy.
                (Operation::Upsert, Some(value)) if is_other_syntax(&value) => Ok((name, None)),
                // It would end the expression in Envoy's format string.
                (Operation::Upsert, Some(value)) if value.contains('%') => {
                    error("has a % in its value")
                }
                (Operation::Upsert, value) => Ok((name, value)),
            }
        };

        tags.into_iter()
            .map(tag)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

/// Whether a value is certainly not CEL: a format string such as `%REQ(x)%`, or Mixer's
/// `value | "default"`.
fn is_other_syntax(value: &str) -> bool {
    let mut quote: Option<char> = None;

    let mut unquoted = String::new();
    for c in value.chars() {
        match quote {
            Some(open) if open == c => quote = None,
            Some(_) => {}
            None if matches!(c, '"' | '\'') => quote = Some(c),
            None => unquoted.push(c),
        }
    }

    // Escapes, triple quotes and comments change what is quoted.
    let is_simple = !["\\", "'''", "\"\"\""]
        .into_iter()
        .any(|mark| value.contains(mark));
    let has_default = unquoted.replace("||", "").contains('|');
    value.starts_with('%') || (is_simple && !unquoted.contains("//") && has_default)
}

/// Histograms have `le`, and internal labels begin with `_`.
fn is_label(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && name.len() <= 64
        && name != "le"
}

impl From<Metrics> for MetricsRule {
    fn from(metrics: Metrics) -> Self {
        let convert = |change: Override| {
            let selector = change.r#match.unwrap_or_default();
            let metric = match selector.metric {
                Selected::All => None,
                Selected::One(metric) => Some(metric),
                Selected::Absent => return None,
            };

            let tags = change.tag_overrides.unwrap_or_default().0;
            Some(MetricsOverride {
                mode: selector.mode.into(),
                metric,
                disabled: change.disabled,
                tags,
            })
        };

        Self {
            providers: names(metrics.providers),
            overrides: metrics
                .overrides
                .0
                .into_iter()
                .filter_map(convert)
                .collect(),
        }
    }
}
