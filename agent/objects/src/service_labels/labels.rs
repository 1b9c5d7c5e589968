//! The values of the two labels.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;

use super::Obstacle;
use crate::names;

/// Label of namespaces and Services: `true` creates ServiceExports, `false` excludes a Service.
pub const EXPORT: &str = "isthmus.dev/export";
/// Label of namespaces and Services: with `failover`, a Service without a ready pod leads to the
/// other exporters. `none` excludes a Service from that, and `only` also from exports.
pub const CLUSTER_LOCAL: &str = "isthmus.dev/cluster-local";

/// The two labels of a Service or a namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Labels {
    pub(super) export: Option<Value>,
    pub(super) failover: Option<Value>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value {
    On,
    Off,
    Only,
    Invalid,
}

impl Value {
    /// Succeeds if the label asks for its feature.
    pub(super) fn check(value: Option<Self>) -> Result<(), Obstacle> {
        match value {
            Some(Self::On) => Ok(()),
            Some(Self::Off) => Err(Obstacle::Excluded),
            Some(Self::Only) => Err(Obstacle::Regional),
            Some(Self::Invalid) => Err(Obstacle::InvalidLabel),
            None => Err(Obstacle::Unlabeled),
        }
    }
}

impl Labels {
    /// A misspelled name counts as an invalid value, because the label can be an exclusion.
    pub fn read(labels: &BTreeMap<String, String>) -> Self {
        let export = labels.get(EXPORT).map(|value| match value.as_str() {
            "true" => Value::On,
            "false" => Value::Off,
            _ => Value::Invalid,
        });
        let failover = labels.get(CLUSTER_LOCAL).map(|value| match value.as_str() {
            "failover" => Value::On,
            "none" => Value::Off,
            "only" => Value::Only,
            _ => Value::Invalid,
        });

        Self { export, failover }.or_attempts(labels)
    }

    /// An annotation in the place of a label counts as an invalid value too.
    pub fn of_service(service: &Service) -> Self {
        let metadata = &service.metadata;
        let labels = metadata.labels.as_ref().map(Self::read).unwrap_or_default();
        match &metadata.annotations {
            Some(annotations) => labels.or_attempts(annotations),
            None => labels,
        }
    }

    pub fn asks_for_export(self) -> bool {
        self.export == Some(Value::On)
    }

    pub fn asks_for_failover(self) -> bool {
        self.failover == Some(Value::On)
    }

    /// Whether the Service is neither exported nor fails over, whatever else asks for that.
    pub fn is_regional(self) -> bool {
        self.failover == Some(Value::Only)
    }

    /// Whether the label can be a mistyped `only`.
    pub fn may_be_regional(self) -> bool {
        self.failover == Some(Value::Invalid)
    }

    /// Marks a missing label as invalid if one of the entries is an attempt to set it.
    fn or_attempts(mut self, entries: &BTreeMap<String, String>) -> Self {
        for key in entries.keys() {
            if names::means(key, EXPORT) {
                self.export.get_or_insert(Value::Invalid);
            } else if names::means(key, CLUSTER_LOCAL) {
                self.failover.get_or_insert(Value::Invalid);
            }
        }
        self
    }
}

/// Whether `key` is one of the two labels, or a misspelling of one.
pub(super) fn is_meant(key: &str) -> bool {
    names::means(key, EXPORT) || names::means(key, CLUSTER_LOCAL)
}
