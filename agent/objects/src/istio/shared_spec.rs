//! The `spec` of a shared AuthorizationPolicy for other clusters. An agent of the previous release
//! denies all clients if it cannot read a field, so trust domains become principals.

use federation_model::export::MAX_POLICY_SPEC;
use serde::Deserialize;
use serde_json::{Value, json};

use super::access_values::TrustDomainText;

/// The text of a valid `spec`. It keeps its trust domains if it would otherwise be too long to
/// share.
pub(super) fn shared_text(spec: Value) -> String {
    let original = spec.to_string();
    if original.len() > MAX_POLICY_SPEC {
        return original;
    }

    let rewritten = without_trust_domains(spec).to_string();
    if rewritten.len() > MAX_POLICY_SPEC {
        original
    } else {
        rewritten
    }
}

fn without_trust_domains(mut spec: Value) -> Value {
    if let Some(Value::Array(rules)) = spec.get_mut("rules") {
        *rules = std::mem::take(rules)
            .into_iter()
            .flat_map(rewrite_rule)
            .collect();
    }
    spec
}

/// A source can have `principals` too, so its trust domains move to `when`. That applies to all
/// sources of a rule, so the source gets its own rule.
fn rewrite_rule(mut rule: Value) -> Vec<Value> {
    let conditions = rule
        .get_mut("when")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();

    for condition in
        conditions.filter(|it| it.get("key").is_some_and(|key| key == "source.trustDomain"))
    {
        *condition = principals([condition.get("values"), condition.get("notValues")]);
    }

    let Some(Value::Array(from)) = rule.get_mut("from") else {
        return vec![rule];
    };

    let has_domains = |entry: &mut Value| {
        ["/source/trustDomains", "/source/notTrustDomains"]
            .iter()
            .any(|field| entry.pointer(field).is_some())
    };
    let moved: Vec<Value> = from.extract_if(.., has_domains).collect();

    // A rule without sources would match all clients.
    let rest = if moved.is_empty() || !from.is_empty() {
        Some(rule.clone())
    } else {
        None
    };

    let own_rule = |entry: Value| {
        let mut source = entry
            .get("source")
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default();

        let [values, others] =
            ["trustDomains", "notTrustDomains"].map(|field| source.remove(field));
        source.retain(|_, list| list.as_array().is_some_and(|list| !list.is_empty()));

        let from = Vec::from_iter((!source.is_empty()).then(|| json!({ "source": source })));
        let list = |name| {
            rule.get(name)
                .and_then(Value::as_array)
                .cloned()
                .unwrap_or_default()
        };

        let added = Some(principals([values.as_ref(), others.as_ref()]))
            .filter(|condition| *condition != principals([None, None]));
        let when: Vec<Value> = list("when").into_iter().chain(added).collect();
        json!({ "from": from, "to": list("to"), "when": when })
    };

    rest.into_iter()
        .chain(moved.into_iter().map(own_rule))
        .collect()
}

/// The condition on the clients of these trust domains, and not of those.
fn principals(domains: [Option<&Value>; 2]) -> Value {
    let [values, others] = domains.map(|list| {
        let list = list.and_then(|list| Vec::<TrustDomainText>::deserialize(list).ok());
        list.into_iter()
            .flatten()
            .flat_map(|domain| domain.0)
            .collect::<Vec<_>>()
    });
    json!({ "key": "source.principal", "values": values, "notValues": others })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trust_domains_become_principals() {
        let when = |values: &[&str], others: &[&str]| json!({ "key": "source.principal", "values": values, "notValues": others });
        let shop = json!({ "source": { "namespaces": ["shop"] } });
        let to = json!([{ "operation": { "ports": ["80"] } }]);
        let of_west = json!({ "source": { "namespaces": ["shop"], "trustDomains": ["west.lab"] } });

        let spec = json!({ "rules": [
            { "from": [shop, of_west], "to": to },
            { "from": [{ "source": { "notTrustDomains": ["cluster.*"], "namespaces": [] } }] },
            { "when": [{ "key": "source.trustDomain", "values": ["*"] }] },
        ] });

        let expected = json!({ "rules": [
            { "from": [shop], "to": to },
            { "from": [shop], "to": to, "when": [when(&["west.lab/*"], &[])] },
            { "from": [], "to": [], "when": [when(&[], &["cluster.*", "cluster.local/*"])] },
            { "when": [when(&["*"], &[])] },
        ] });
        assert_eq!(without_trust_domains(spec), expected);
    }
}
