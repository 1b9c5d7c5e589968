//! `spec.tracing` of a Telemetry.

use std::collections::BTreeMap;

use agent_policy::Share;
use agent_policy::telemetry::{SpanTag, TracingRule};
use serde::Deserialize;

use super::{MAX, ModeSelector, ProviderRef, names};
use crate::istio::values::{Line, Name, PercentValue};
use crate::list::List;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Tracing {
    r#match: Option<ModeSelector>,
    providers: List<ProviderRef, 1>,
    random_sampling_percentage: Option<PercentValue>,
    disable_span_reporting: Option<bool>,
    custom_tags: Option<Tags>,
}

#[derive(Deserialize)]
#[serde(try_from = "BTreeMap<Name, CustomTag>")]
struct Tags(BTreeMap<String, SpanTag>);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CustomTag {
    literal: Option<Literal>,
    environment: Option<Named>,
    header: Option<Named>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Literal {
    value: Name,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Named {
    name: Name,
    default_value: Option<Line>,
}

impl TryFrom<BTreeMap<Name, CustomTag>> for Tags {
    type Error = String;

    fn try_from(tags: BTreeMap<Name, CustomTag>) -> Result<Self, String> {
        if tags.len() > MAX {
            return Err(format!("has more than {MAX} entries"));
        }

        let named =
            |kind: fn(String, String) -> SpanTag,
             Named {
                 name,
                 default_value,
             }| { kind(name.0, default_value.map(|line| line.0).unwrap_or_default()) };

        let tag =
            |(Name(name), tag): (Name, CustomTag)| match (tag.literal, tag.environment, tag.header)
            {
                (Some(literal), None, None) => Ok((name, SpanTag::Literal(literal.value.0))),
                (None, Some(variable), None) => Ok((name, named(SpanTag::Environment, variable))),
                (None, None, Some(header)) => Ok((name, named(SpanTag::Header, header))),
                _ => Err(format!(
                    "{name:?} needs exactly one of literal, environment and header"
                )),
            };

        tags.into_iter()
            .map(tag)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl From<Tracing> for TracingRule {
    fn from(rule: Tracing) -> Self {
        Self {
            mode: rule.r#match.unwrap_or_default().mode.into(),
            provider: names(rule.providers).pop(),
            sampling: rule.random_sampling_percentage.map(|percent| Share {
                millionths: percent.0,
            }),
            disabled: rule.disable_span_reporting,
            tags: rule.custom_tags.map(|tags| tags.0),
        }
    }
}
