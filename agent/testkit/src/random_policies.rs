//! Random AuthorizationPolicies, for the tests that compare a real proxy with the evaluator.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};

/// Fields such as `principals`, each with the values that it can have.
pub type Fields<'a> = &'a [(&'a str, &'a [&'a str])];

/// What the rules of a policy can name. Each field also appears negated.
pub struct PolicyValues<'a> {
    pub source: Fields<'a>,
    pub operation: Fields<'a>,
    /// Whole conditions.
    pub when: Vec<Value>,
}

/// The `spec` of a policy with one or two rules.
pub fn authorization_policy(values: PolicyValues<'_>) -> impl Strategy<Value = Value> + use<> {
    let from = entries("source", values.source);
    let to = entries("operation", values.operation);
    let when = subsequence(values.when, 0..=1);

    let rule = (from, to, when).prop_map(|(from, to, when)| {
        let lists = [("from", from), ("to", to), ("when", when)];
        Value::from_iter(lists.into_iter().filter(|(_, list)| !list.is_empty()))
    });

    (select(vec!["ALLOW", "DENY"]), vec(rule, 1..=2))
        .prop_map(|(action, rules)| json!({"action": action, "rules": rules}))
}

/// A list with up to two entries such as `{"source": {"notPrincipals": ["*"]}}`.
fn entries(name: &'static str, fields: Fields<'_>) -> impl Strategy<Value = Vec<Value>> + use<> {
    let mut conditions = Vec::new();
    for (field, values) in fields {
        let negated = format!("not{}{}", field[..1].to_uppercase(), &field[1..]);
        for field in [field.to_string(), negated] {
            conditions.extend(values.iter().map(|value| (field.clone(), json!([value]))));
        }
    }

    let entry = subsequence(conditions, 1..=2)
        .prop_map(move |fields| json!({name: Value::from_iter(fields)}));
    vec(entry, 0..=2)
}
