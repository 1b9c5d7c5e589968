//! Merges the resources of a workload, as Istio does: later levels override earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    Collector, LogFormat, Metric, Mode, PROMETHEUS, Providers, SpanTag, TagOverrides, Telemetry,
};
use crate::Share;

/// Istio's default: 1%.
const DEFAULT_SAMPLING: Share = Share { millionths: 10_000 };

/// What a proxy reports about the traffic of one [`Mode`].
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Signals {
    /// The enabled metrics.
    pub metrics: BTreeMap<Metric, TagOverrides>,
    /// By the names of their providers.
    pub logs: Vec<AccessLog>,
    /// `None`: no spans.
    pub tracing: Option<Tracing>,
}

/// An enabled access log.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AccessLog {
    /// `None`: standard output.
    pub collector: Option<Collector>,
    /// The format of entries.
    pub format: LogFormat,
    /// The CEL expression that selects requests and connections.
    pub filter: Option<String>,
}

/// Enabled traces.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tracing {
    /// Where spans go.
    pub collector: Collector,
    /// The share of requests without a sampling decision that are traced.
    pub sampling: Share,
    /// Additional tags of spans.
    pub tags: BTreeMap<String, SpanTag>,
}

impl Signals {
    /// Merges `levels`, the least specific one first. Unknown providers get nothing.
    pub fn new(levels: &[&Telemetry], providers: &Providers, mode: Mode) -> Self {
        let applies = |of_rule: Option<Mode>| of_rule.is_none_or(|of_rule| of_rule == mode);
        Self {
            metrics: metrics(levels, providers, applies),
            logs: logs(levels, providers, applies),
            tracing: tracing(levels, providers, applies),
        }
    }

    /// The collectors that get something.
    pub fn collectors(&self) -> impl Iterator<Item = &Collector> {
        let of_logs = self.logs.iter().flat_map(|log| &log.collector);
        of_logs.chain(self.tracing.iter().map(|tracing| &tracing.collector))
    }
}

fn metrics(
    levels: &[&Telemetry],
    providers: &Providers,
    applies: impl Fn(Option<Mode>) -> bool,
) -> BTreeMap<Metric, TagOverrides> {
    let has_prometheus = |names: &[String]| names.iter().any(|name| name == PROMETHEUS);
    let mut is_selected = has_prometheus(&providers.defaults.metrics);
    let mut all = Metric::ALL.map(|metric| (metric, false, TagOverrides::new()));

    for rule in levels.iter().flat_map(|level| &level.metrics) {
        if !rule.providers.is_empty() {
            is_selected = has_prometheus(&rule.providers);
        }

        for change in rule
            .overrides
            .iter()
            .filter(|change| is_selected && applies(change.mode))
        {
            let matching = all
                .iter_mut()
                .filter(|(metric, ..)| change.metric.is_none_or(|one| one == *metric));
            for (_, disabled, tags) in matching {
                *disabled = change.disabled.unwrap_or(*disabled);
                tags.extend(change.tags.clone());
            }
        }
    }

    let enabled = all
        .into_iter()
        .filter(|(_, disabled, _)| is_selected && !disabled);
    enabled.map(|(metric, _, tags)| (metric, tags)).collect()
}

fn logs(
    levels: &[&Telemetry],
    providers: &Providers,
    applies: impl Fn(Option<Mode>) -> bool,
) -> Vec<AccessLog> {
    // Whether each provider is disabled, and its filter.
    let mut selected: BTreeMap<&String, (bool, Option<&String>)> = providers
        .defaults
        .access_logging
        .iter()
        .map(|name| (name, (false, None)))
        .collect();

    for level in levels {
        let rules = level
            .access_logging
            .iter()
            .filter(|rule| applies(rule.mode));
        let named: BTreeSet<&String> = rules.clone().flat_map(|rule| &rule.providers).collect();
        selected.retain(|name, _| named.is_empty() || named.contains(name));

        for rule in rules {
            selected.extend(
                rule.providers
                    .iter()
                    .map(|name| (name, (rule.disabled, rule.filter.as_ref()))),
            );

            if rule.providers.is_empty() {
                for (disabled, filter) in selected.values_mut() {
                    *disabled = rule.disabled;
                    *filter = rule.filter.as_ref().or(*filter);
                }
            }
        }
    }

    let enabled = selected.into_iter().filter(|(_, (disabled, _))| !disabled);
    enabled
        .filter_map(|(name, (_, filter))| {
            let (collector, format) = providers.for_logs(name)?;
            Some(AccessLog {
                collector: collector.cloned(),
                format: format.clone(),
                filter: filter.cloned(),
            })
        })
        .collect()
}

fn tracing(
    levels: &[&Telemetry],
    providers: &Providers,
    applies: impl Fn(Option<Mode>) -> bool,
) -> Option<Tracing> {
    let rules = || {
        levels
            .iter()
            .flat_map(|level| &level.tracing)
            .filter(|rule| applies(rule.mode))
            .rev()
    };
    let provider = rules()
        .find_map(|rule| rule.provider.as_ref())
        .or_else(|| providers.defaults.tracing.first())?;
    let tracing = Tracing {
        collector: providers.for_traces(provider)?,
        sampling: rules()
            .find_map(|rule| rule.sampling)
            .unwrap_or(DEFAULT_SAMPLING),
        tags: rules()
            .find_map(|rule| rule.tags.clone())
            .unwrap_or_default(),
    };
    if rules().find_map(|rule| rule.disabled) == Some(true) {
        return None;
    }

    Some(tracing)
}
