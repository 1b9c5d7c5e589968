//! Finds the labels and annotations that are meant for Isthmus and have no effect: a misspelled
//! name or domain, a label in place of an annotation, another kind, or an unknown value.

mod table;

use std::collections::BTreeMap;

use federation_model::spelling::{nearest, suggestion};
use serde::Deserialize;

use self::table::{SETTINGS, Setting, WRITTEN};
use crate::checks::short;
use crate::{FieldPath, Finding};

const PREFIX: &str = "isthmus.dev/";
/// The domain of the kind ServiceExport, which defines no annotation.
const MCS_PREFIX: &str = "multicluster.x-k8s.io/";
/// Maximum number of findings for one object.
const MAX_FINDINGS: usize = 8;

/// Where a name stands in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// In `metadata.labels`.
    Label,
    /// In `metadata.annotations`.
    Annotation,
}

/// The labels and annotations of an object, or of its pod template.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Metadata {
    pub labels: Option<BTreeMap<String, String>>,
    pub annotations: Option<BTreeMap<String, String>>,
}

impl Place {
    /// The path of the entry `key`.
    pub fn field(self, key: &str) -> FieldPath {
        match self {
            Self::Label => FieldPath::of(&["metadata", "labels", key]),
            Self::Annotation => FieldPath::of(&["metadata", "annotations", key]),
        }
    }

    fn with_article(self) -> &'static str {
        match self {
            Self::Label => "a label",
            Self::Annotation => "an annotation",
        }
    }
}

impl Metadata {
    /// The entries that have no effect on an object of `kind`.
    pub fn findings(&self, kind: &str) -> Vec<Finding> {
        if self.is_generated() {
            return Vec::new();
        }

        let findings = self.entries().filter_map(|(place, key, value)| {
            check_name(kind, place, key).or_else(|| check_value(place, key, value))
        });
        findings.take(MAX_FINDINGS).collect()
    }

    /// The same for a workload, such as a Deployment, whose pods get `template`. Charts often
    /// repeat the entries of the template on the workload.
    pub fn findings_of_workload(&self, template: &Self) -> Vec<Finding> {
        let is_inherited = |key: &str| template.entries().any(|(_, own, _)| own == key);
        let misplaced = self.entries().filter_map(|(place, key, _)| {
            let setting = meant_setting(key)?;
            if !setting.kinds.contains(&"Pod") || is_inherited(key) {
                return None;
            }

            let message = format!(
                "must be {} of the pod template",
                setting.place.with_article()
            );
            Some(Finding::new(place.field(key), message))
        });
        misplaced.take(MAX_FINDINGS).collect()
    }

    fn entries(&self) -> impl Iterator<Item = (Place, &str, &str)> {
        let places = [
            (Place::Label, &self.labels),
            (Place::Annotation, &self.annotations),
        ];
        places.into_iter().flat_map(|(place, entries)| {
            let entries = entries.iter().flatten();
            entries.map(move |(key, value)| (place, key.as_str(), value.as_str()))
        })
    }

    /// Whether a controller has copied the entries from a ServiceExport or a Gateway.
    fn is_generated(&self) -> bool {
        self.labels
            .iter()
            .flatten()
            .any(|(key, value)| match key.as_str() {
                "app.kubernetes.io/managed-by" => value == "isthmus" || value == "isthmus-gateway",
                other => other == "gateway.networking.k8s.io/gateway-name",
            })
    }
}

/// Whether `key` is in the domain of Isthmus, or is a misspelled setting.
pub fn is_related(key: &str) -> bool {
    key.starts_with(PREFIX) || meant_setting(key).is_some()
}

/// Whether `key` is a setting of ServiceExports, or a misspelling of one.
pub fn is_for_export(key: &str) -> bool {
    meant_setting(key).is_some_and(|setting| setting.kinds.contains(&"ServiceExport"))
}

/// Whether `key` is the setting `name`, or a misspelling of it.
pub(crate) fn means(key: &str, name: &str) -> bool {
    meant_setting(key).is_some_and(|setting| name.strip_prefix(PREFIX) == Some(setting.name))
}

/// Why `key` has no effect at this place on an object of `kind`.
pub fn check_name(kind: &str, place: Place, key: &str) -> Option<Finding> {
    let name = key.strip_prefix(PREFIX);
    // `isthmus.dev/cluster` on a ServiceExport is an attempt to set its scope.
    let is_export_annotation = kind == "ServiceExport" && place == Place::Annotation;
    if !is_export_annotation && name.is_some_and(|name| WRITTEN.contains(&name)) {
        return None;
    }

    let message = match meant_setting(key) {
        Some(setting) if name == Some(setting.name) => misplaced(setting, kind, place)?,
        Some(setting) => {
            let meant = format!("{PREFIX}{}", setting.name);
            format!("is unknown{}", suggestion(Some(meant)))
        }
        None if name.is_some() => unknown(kind, place),
        None => return None,
    };
    Some(Finding::new(place.field(key), message))
}

fn check_value(place: Place, key: &str, value: &str) -> Option<Finding> {
    let name = key.strip_prefix(PREFIX)?;
    let values = SETTINGS.iter().find(|setting| setting.name == name)?.values;
    if values.is_empty() || values.contains(&value) {
        return None;
    }

    let message = match values {
        [only] => format!("{:?} is not {only}, the only possible value", short(value)),
        _ => format!("{:?} is neither {}", short(value), values.join(" nor ")),
    };
    Some(Finding::new(place.field(key), message))
}

fn misplaced(setting: &Setting, kind: &str, place: Place) -> Option<String> {
    let expected = setting.place.with_article();
    if setting.kinds.contains(&kind) {
        return (place != setting.place).then(|| format!("must be {expected}"));
    }

    // Charts put the labels of pods on all objects, and a Gateway can pass its entries to its pods.
    let is_for_pods = setting.kinds.contains(&"Pod") && place == setting.place;
    if is_for_pods && (place == Place::Label || kind == "Gateway") {
        return None;
    }

    Some(format!(
        "must be {expected} of the {}",
        setting.kinds.join(" or ")
    ))
}

fn unknown(kind: &str, place: Place) -> String {
    let fitting = SETTINGS
        .iter()
        .filter(|setting| setting.place == place && setting.kinds.contains(&kind));
    let names: Vec<&str> = fitting.map(|setting| setting.name).collect();
    if names.is_empty() {
        return "is unknown".to_owned();
    }

    format!(
        "is unknown; the names under {PREFIX} are {}",
        names.join(", ")
    )
}

/// The setting that `key` names, or misspells.
fn meant_setting(key: &str) -> Option<&'static Setting> {
    let find = |name: &str| SETTINGS.iter().find(|setting| setting.name == name);
    if let Some(name) = key.strip_prefix(MCS_PREFIX) {
        return find(name);
    }

    let name = without_domain(key)?.to_ascii_lowercase();
    // Istio's label is `istio-injection`.
    if name == "injection" {
        return find("inject");
    }

    // A team's own label, such as `isthmus-team`, is no misspelled `term`.
    if !key.contains('/') {
        return find(&name);
    }

    find(nearest(&name, SETTINGS.iter().map(|setting| setting.name))?)
}

/// The rest of a key that begins like `isthmus.dev/`: also `isthmus.io/`, `istmus.dev/`,
/// `isthmus.dev.` or `isthmus-`.
fn without_domain(key: &str) -> Option<&str> {
    const SEPARATORS: [char; 4] = ['/', '.', '-', '_'];

    let (first, rest) = key.split_once(SEPARATORS)?;
    nearest(first, ["isthmus"])?;

    match key.split_once('/') {
        Some((domain, _)) if domain.matches('.').count() > 1 => None,
        Some((_, name)) => Some(name),
        None => {
            let name = rest
                .strip_prefix("dev")
                .and_then(|it| it.strip_prefix(SEPARATORS));
            Some(name.unwrap_or(rest))
        }
    }
}

#[cfg(test)]
mod tests;
