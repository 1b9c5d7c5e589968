//! `LabelSelector`: conditions on the labels of an object.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Conditions on labels, which must all be fulfilled. Without conditions, it selects all objects.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct LabelSelector {
    /// Labels with their values.
    pub match_labels: BTreeMap<String, String>,
    /// Other conditions.
    pub match_expressions: Vec<Expression>,
}

/// A condition on one label.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expression {
    key: String,
    operator: Operator,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

impl LabelSelector {
    /// The selector without conditions.
    pub fn all() -> &'static Self {
        static ALL: LabelSelector = LabelSelector {
            match_labels: BTreeMap::new(),
            match_expressions: Vec::new(),
        };
        &ALL
    }

    /// Whether each object with these labels, and any others, fulfils all conditions.
    pub fn must_match(&self, known: &BTreeMap<String, String>) -> bool {
        let mut expressions = self.match_expressions.iter();
        self.matches(known) && expressions.all(|it| known.contains_key(&it.key))
    }

    /// Whether an object with these labels fulfils all conditions.
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.match_labels
            .iter()
            .all(|(key, value)| labels.get(key) == Some(value))
            && self
                .match_expressions
                .iter()
                .all(|expression| expression.matches(labels))
    }

    /// Whether an object with these labels, and any others, can fulfil all conditions.
    pub fn may_match(&self, known: &BTreeMap<String, String>) -> bool {
        let is_possible = |expression: &Expression| {
            !known.contains_key(&expression.key) || expression.matches(known)
        };
        self.match_labels
            .iter()
            .all(|(key, value)| known.get(key).is_none_or(|own| own == value))
            && self.match_expressions.iter().all(is_possible)
    }
}

impl Expression {
    fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        let value = labels.get(&self.key);
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        match self.operator {
            Operator::In => is_listed,
            Operator::NotIn => !is_listed,
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn all_conditions_must_be_fulfilled() {
        let labels: BTreeMap<String, String> = [("env".to_owned(), "test".to_owned())].into();

        let expression = |key: &str, operator: &str, values: &[&str]| json!({ "matchExpressions": [{ "key": key, "operator": operator, "values": values }] });
        for (selector, expected) in [
            (json!({}), true),
            (json!({ "matchLabels": { "env": "test" } }), true),
            (
                json!({ "matchLabels": { "env": "test", "team": "a" } }),
                false,
            ),
            (expression("env", "In", &["test", "dev"]), true),
            (expression("team", "In", &["a"]), false),
            (expression("env", "NotIn", &["test"]), false),
            (expression("team", "NotIn", &["a"]), true),
            (expression("env", "Exists", &[]), true),
            (expression("env", "DoesNotExist", &[]), false),
        ] {
            let parsed: LabelSelector = serde_json::from_value(selector.clone()).unwrap();
            assert_eq!(parsed.matches(&labels), expected, "{selector}");
        }
    }
}
