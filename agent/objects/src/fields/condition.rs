//! The condition of a row: `[not] PATH [~ REGEX | !~ REGEX]`, joined by `and`.

use regex::Regex;
use serde_json::Value;

/// Without clauses, a condition holds for each value except the default one.
#[derive(Debug, Clone, Default)]
pub(super) struct Condition(Vec<Clause>);

#[derive(Debug, Clone)]
struct Clause {
    is_negated: bool,
    path: &'static str,
    /// Whether a value must not match the pattern.
    is_inverted: bool,
    /// `None`: any value.
    pattern: Option<Regex>,
}

/// A field, and the objects that the paths of a condition start from.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) resource: &'a Value,
    pub(super) spec: &'a Value,
    pub(super) parent: &'a Value,
    pub(super) value: &'a Value,
}

impl Condition {
    pub(super) fn parse(text: &'static str) -> Result<Self, regex::Error> {
        let clause = |text: &'static str| -> Result<Clause, regex::Error> {
            let positive = text.strip_prefix("not ").unwrap_or(text);
            let (path, pattern) = match positive.split_once("~ ") {
                Some((path, pattern)) => (path, Some(Regex::new(&format!("^(?s:{pattern})$"))?)),
                None => (positive, None),
            };
            let is_inverted = path.ends_with('!');
            let path = path.trim_end_matches([' ', '!']);

            Ok(Clause {
                is_negated: positive != text,
                path,
                is_inverted,
                pattern,
            })
        };

        text.split(" and ")
            .map(clause)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// For a list, one item must fulfill all clauses.
    pub(super) fn holds(&self, scope: Scope<'_>) -> bool {
        if self.0.is_empty() {
            return !is_default(scope.value);
        }
        items(scope.value).iter().any(|value| {
            self.0
                .iter()
                .all(|clause| clause.holds(Scope { value, ..scope }))
        })
    }
}

impl Clause {
    fn holds(&self, scope: Scope<'_>) -> bool {
        let (start, path) = match self.path.split_at_checked(1) {
            Some((".", path)) => (scope.value, path),
            Some(("$", path)) => (scope.resource, path),
            Some(("/", path)) => (scope.spec, path),
            _ => (scope.parent, self.path),
        };
        self.matches(start, path) != self.is_negated
    }

    fn matches(&self, value: &Value, path: &str) -> bool {
        if !path.is_empty() {
            let (name, rest) = path.split_once('.').unwrap_or((path, ""));
            return value
                .get(name)
                .is_some_and(|field| items(field).iter().any(|item| self.matches(item, rest)));
        }

        self.pattern.as_ref().is_none_or(|pattern| match value {
            Value::String(text) => pattern.is_match(text) != self.is_inverted,
            other => pattern.is_match(&other.to_string()) != self.is_inverted,
        })
    }
}

fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(items) => items,
        single => std::slice::from_ref(single),
    }
}

/// Whether a field with this value could as well be absent.
fn is_default(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(entries) => entries.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}
