//! What each field of Istio's kinds does here, compared to Istio. The rows are in
//! `agent/objects/fields/`.

mod condition;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value;

use self::condition::Scope;
use self::table::{Field, KINDS, Row};
use crate::{FieldPath, Finding, Resource, Step, Verdict};

/// The beginning of the message for [`Status::Unsupported`].
pub(crate) const NOT_SUPPORTED: &str = "is not supported";

/// How a field compares to Istio, with Istio's semantics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// It has the same effect.
    #[default]
    Same,
    /// It has another effect.
    Differs,
    /// It has no effect. The rest of the resource applies.
    Ignored,
    /// The resource is invalid.
    Unsupported,
}

/// All fields of a resource that differ from Istio, are ignored or are not supported. Empty for
/// kinds of other APIs. A field that occurs several times is reported at its first place.
pub fn findings(object: &Value) -> Vec<Finding<Status>> {
    report(object, Status::Differs)
}

/// The fields of a resource that have no effect, while its other fields apply.
pub fn ignored(object: &Value) -> Vec<Finding<Status>> {
    let mut findings = report(object, Status::Ignored);
    findings.retain(|finding| finding.verdict == Status::Ignored);
    findings
}

fn report(object: &Value, minimum: Status) -> Vec<Finding<Status>> {
    let text = |name: &str| object.get(name).and_then(Value::as_str).unwrap_or_default();
    if !text("apiVersion").contains(".istio.io/") {
        return Vec::new();
    }

    let mut reported = BTreeSet::new();
    let matches = Search::run(text("kind"), object, minimum).into_iter();
    matches
        .filter(|found| found.has_effect && reported.insert((found.name, found.row.text)))
        .map(|found| Finding {
            message: found.row.message(),
            verdict: found.row.status,
            field: found.field,
        })
        .collect()
}

/// The resource without the fields that its decoder does not know. `None` if it has no such field.
///
/// # Errors
/// With the first field that is not supported.
pub(crate) fn supported_part(
    resource: &Resource,
    object: &Value,
) -> Result<Option<Value>, Finding> {
    let matches = Search::run(resource.kind, object, Status::Ignored);
    if let Some(found) = matches
        .iter()
        .find(|found| found.has_effect && found.row.status == Status::Unsupported)
    {
        // Istio accepts far more patches, so no finding of an EnvoyFilter is an error.
        let verdict = if resource.kind == "EnvoyFilter" {
            Verdict::Unsupported
        } else {
            Verdict::Invalid
        };

        return Err(Finding {
            field: found.field.clone(),
            message: found.row.message(),
            verdict,
        });
    }

    if matches.is_empty() {
        return Ok(None);
    }

    let mut supported = object.clone();
    for found in &matches {
        remove(&mut supported, found.field.steps());
    }

    Ok(Some(supported))
}

/// What to use instead of a kind that is not supported.
pub(crate) fn instead_of(kind: &str) -> &'static str {
    KINDS
        .get(kind)
        .and_then(|spec| spec.rows.first())
        .map_or("", |row| row.text)
}

fn remove(value: &mut Value, path: &[Step]) -> Option<Value> {
    match path {
        [] => None,
        [Step::Key(key)] => value.as_object_mut()?.remove(key),
        [Step::Key(key), rest @ ..] => remove(value.get_mut(key)?, rest),
        [Step::Index(index), rest @ ..] => remove(value.get_mut(*index)?, rest),
    }
}

/// A row for a field that a resource has.
struct Match {
    field: FieldPath,
    /// The name of the field in the table.
    name: &'static str,
    row: &'static Row,
    /// False if the field could as well be absent.
    has_effect: bool,
}

/// Walks a resource and the table together. The table bounds the depth.
struct Search<'a> {
    resource: &'a Value,
    spec: &'a Value,
    minimum: Status,
    matches: Vec<Match>,
}

impl<'a> Search<'a> {
    fn run(kind: &str, object: &'a Value, minimum: Status) -> Vec<Match> {
        let (Some(table), Some(spec)) = (KINDS.get(kind), object.get("spec")) else {
            return Vec::new();
        };

        let mut search = Self {
            resource: object,
            spec,
            minimum,
            matches: Vec::new(),
        };

        search.visit(table, spec, &FieldPath::of(&["spec"]));
        search.matches
    }

    fn visit(&mut self, table: &'static Field, parent: &Value, path: &FieldPath) {
        let minimum = self.minimum;

        for (key, value) in parent.as_object().into_iter().flatten() {
            let known = table
                .fields
                .get_key_value(key.as_str())
                .or_else(|| table.fields.get_key_value("*"));
            let Some((&name, field)) = known.filter(|(_, field)| field.worst >= minimum) else {
                continue;
            };

            let path = path.clone().key(key);
            let scope = Scope {
                resource: self.resource,
                spec: self.spec,
                parent,
                value,
            };

            for row in field.rows.iter().filter(|row| row.status >= minimum) {
                let has_effect = row.condition.holds(scope);
                if has_effect || field.is_always_removed() {
                    self.matches.push(Match {
                        field: path.clone(),
                        name,
                        row,
                        has_effect,
                    });
                }
            }

            match value {
                Value::Array(items) => {
                    for (index, item) in items.iter().enumerate() {
                        self.visit(field, item, &path.clone().index(index));
                    }
                }
                _ => self.visit(field, value, &path),
            }
        }
    }
}
