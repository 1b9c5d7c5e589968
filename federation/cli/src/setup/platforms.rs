//! Recognizes the platform of a cluster from the rows of `platforms/table.yaml`, which also
//! describes their fields. Pure.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;
use serde::Deserialize;
use serde_json::Value;

use super::checks::Check;
use super::helm::{Release, with_defaults};
use super::problem;
use crate::failure::Failure;
use crate::json::{decode_lossy, merged, without_nulls};
use crate::kubernetes::{Object, kind_of};
use crate::values::Values;

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    serde_saphyr::from_str(include_str!("platforms/table.yaml")).expect("a test parses the table")
});

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    objects: Vec<Vec<String>>,
    platforms: Vec<Row>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Row {
    name: String,
    base: Option<String>,
    addon: bool,
    detect: Vec<Condition>,
    unless: Vec<Condition>,
    values: Value,
    load_balancer: Value,
    dns_backend: Option<String>,
    notes: Vec<Note>,
    sources: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Condition {
    kind: String,
    name: Option<String>,
    fields: BTreeMap<String, Pattern>,
    except: BTreeMap<String, Pattern>,
}

#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
struct Pattern(Regex);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Note {
    feature: Option<Feature>,
    #[serde(default)]
    when: Vec<Condition>,
    check: Option<Check>,
    cause: String,
    next: String,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Feature {
    /// Sidecars or ambient mode.
    Mesh,
    Ambient,
    CniPlugin,
}

/// The chart values of a Service with a load balancer of the platform.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct LoadBalancer {
    /// The values for both exposures.
    pub(crate) service: Value,
    pub(crate) internal: Value,
    pub(crate) public: Value,
}

/// The rows that apply to a cluster, in the order of the table.
#[derive(Debug, Clone, Default)]
pub(crate) struct Platform(Vec<&'static Row>);

/// The values of `--platform`.
pub(crate) fn names() -> Vec<&'static str> {
    TABLE
        .platforms
        .iter()
        .map(|row| row.name.as_str())
        .collect()
}

/// The arguments of each `kubectl get` whose objects the conditions need.
pub(crate) fn queries() -> impl Iterator<Item = Vec<&'static str>> {
    TABLE
        .objects
        .iter()
        .map(|query| query.iter().map(String::as_str).collect())
}

impl Platform {
    /// `chosen` rows replace the detection, except that of add-ons.
    pub(crate) fn detect(objects: &[Value], chosen: &[String]) -> Self {
        let mut rows: Vec<&Row> = Vec::new();

        // A base precedes the rows that name it.
        for row in TABLE.platforms.iter().rev() {
            let is_detected = (chosen.is_empty() || row.addon)
                && any_holds(&row.detect, objects)
                && !any_holds(&row.unless, objects);
            let is_base = rows
                .iter()
                .any(|later| later.base.as_ref() == Some(&row.name));

            if is_detected || is_base || chosen.contains(&row.name) {
                rows.insert(0, row);
            }
        }

        Self(rows)
    }

    /// The names of the rows, without those that another one implies.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        let is_base = |row: &Row| {
            self.0
                .iter()
                .any(|other| other.base.as_ref() == Some(&row.name))
        };

        let names: Vec<&str> = self
            .0
            .iter()
            .filter(|row| !is_base(row))
            .map(|row| row.name.as_str())
            .collect();

        if names.is_empty() {
            vec!["generic"]
        } else {
            names
        }
    }

    pub(crate) fn values(&self) -> Value {
        merged(self.0.iter().map(|row| &row.values))
    }

    /// `None` if the platform creates no load balancers.
    pub(crate) fn load_balancer(&self) -> Option<LoadBalancer> {
        let layers = || self.0.iter().map(|row| &row.load_balancer);
        if layers().any(|layer| !layer.is_null()) {
            Some(decode_lossy(&without_nulls(merged(layers()))))
        } else {
            None
        }
    }

    pub(crate) fn dns_backend(&self) -> Option<&'static str> {
        self.0
            .iter()
            .rev()
            .find_map(|row| row.dns_backend.as_deref())
    }

    /// The notes for these objects and chart `values`, each with the check that it fails.
    pub(crate) fn notes(
        &self,
        objects: &[Value],
        values: &Values,
    ) -> Vec<(Option<Check>, Failure)> {
        let applies = |note: &&Note| {
            note.feature
                .is_none_or(|feature| feature.is_enabled(values))
                && (note.when.is_empty() || any_holds(&note.when, objects))
        };

        let notes = self.0.iter().flat_map(|row| &row.notes).filter(applies);
        let mut notes: Vec<_> = notes
            .map(|note| (note.check, problem(&note.cause, &note.next)))
            .collect();
        notes.dedup();
        notes
    }
}

/// The `suggested` values that cannot disturb a release: all for a new one, and otherwise those of
/// features that it does not use yet.
pub(crate) fn applicable(suggested: &Value, release: &Release) -> Result<Value, Failure> {
    if release.version.is_none() {
        return Ok(suggested.clone());
    }

    let current = with_defaults(&release.values)?;
    let parts = [
        ("ambient", current.has_ambient()),
        ("sidecars", current.has_webhook()),
        ("nodeNamespace", current.has_webhook()),
        ("nodeTolerations", current.has_webhook()),
    ];

    let unused = parts.into_iter().filter(|(_, is_in_use)| !is_in_use);
    Ok(Value::Object(
        unused
            .filter_map(|(key, _)| Some((key.to_owned(), suggested.get(key)?.clone())))
            .collect(),
    ))
}

fn any_holds(conditions: &[Condition], objects: &[Value]) -> bool {
    conditions
        .iter()
        .any(|condition| objects.iter().any(|object| condition.matches(object)))
}

impl Condition {
    fn matches(&self, object: &Value) -> bool {
        if kind_of(object) != self.kind {
            return false;
        }

        let is_match = |(pointer, pattern): (&String, &Pattern)| match object.pointer(pointer) {
            None | Some(Value::Null) => false,
            Some(Value::String(text)) => pattern.0.is_match(text),
            Some(other) => pattern.0.is_match(&other.to_string()),
        };
        self.name
            .as_ref()
            .is_none_or(|name| name == decode_lossy::<Object>(object).name())
            && self.fields.iter().all(is_match)
            && !self.except.iter().any(is_match)
    }
}

impl TryFrom<String> for Pattern {
    type Error = regex::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Regex::new(&text).map(Self)
    }
}

impl Feature {
    fn is_enabled(self, values: &Values) -> bool {
        match self {
            Self::Mesh => values.sidecars.enabled || values.has_ambient(),
            Self::Ambient => values.has_ambient(),
            Self::CniPlugin => values.has_ambient() && values.ambient.cni.enabled,
        }
    }
}

#[cfg(test)]
mod tests;
