//! The `spec` of a shared AuthorizationPolicy, as other clusters get it.
//!
//! This is a fallback for agents of release 0.2. They do not know the fields for trust domains, and
//! deny all clients if they cannot read a field. So trust domains become principals with the same
//! meaning. If that fails, the `spec` stays as it is, and these agents deny all clients.

use federation_model::export::MAX_POLICY_SPEC;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::access_values::TrustDomainText;

const TRUST_DOMAIN_KEY: &str = "source.trustDomain";
const PRINCIPAL_KEY: &str = "source.principal";

/// These types name only the fields that the rewrite reads. Other fields pass unchanged.
#[derive(Deserialize, Serialize)]
struct Spec {
    rules: Vec<Rule>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Deserialize, Serialize)]
struct Rule {
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<Vec<FromEntry>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<Vec<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    when: Option<Vec<Condition>>,
}

#[derive(Clone, Deserialize, Serialize)]
struct FromEntry {
    source: Source,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Source {
    #[serde(skip_serializing)]
    trust_domains: Option<Vec<Value>>,
    #[serde(skip_serializing)]
    not_trust_domains: Option<Vec<Value>>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    not_values: Option<Vec<Value>>,
}

/// The text of a valid `spec`. It keeps its trust domains if it would otherwise be too long to
/// share.
pub(super) fn shared_text(spec: &Value) -> String {
    let original = spec.to_string();
    let names_trust_domains = original.contains("rustDomain");
    if !names_trust_domains || original.len() > MAX_POLICY_SPEC {
        return original;
    }

    match without_trust_domains(spec).map(|spec| spec.to_string()) {
        Ok(rewritten) if rewritten.len() <= MAX_POLICY_SPEC => rewritten,
        _ => original,
    }
}

fn without_trust_domains(spec: &Value) -> serde_json::Result<Value> {
    let mut spec = Spec::deserialize(spec)?;
    for rule in std::mem::take(&mut spec.rules) {
        spec.rules.extend(rewrite_rule(rule)?);
    }
    serde_json::to_value(spec)
}

/// A source can have `principals` too, so its trust domains move to `when`. That applies to all
/// sources of a rule, so the source gets its own rule.
fn rewrite_rule(mut rule: Rule) -> serde_json::Result<Vec<Rule>> {
    for condition in rule.when.iter_mut().flatten() {
        if condition.key == TRUST_DOMAIN_KEY {
            *condition = on_principals(condition.values.take(), condition.not_values.take())?;
        }
    }

    let Some(from) = &mut rule.from else {
        return Ok(vec![rule]);
    };
    let moved = Vec::from_iter(from.extract_if(.., |it| it.source.has_trust_domains()));

    // A rule that has lost all its sources would match all clients.
    let mut rules = Vec::new();
    if moved.is_empty() || !from.is_empty() {
        rules.push(rule.clone());
    }

    for entry in moved {
        rules.push(rule_for_source(entry.source, &rule)?);
    }
    Ok(rules)
}

/// `rule` with `source` as its only source, whose trust domains become a condition.
fn rule_for_source(mut source: Source, rule: &Rule) -> serde_json::Result<Rule> {
    let mut when = rule.when.clone().unwrap_or_default();
    let domains = on_principals(source.trust_domains.take(), source.not_trust_domains.take())?;
    if domains.has_values() {
        when.push(domains);
    }

    // A source without values is invalid. Without it, only the condition selects the clients.
    let other = &mut source.other;
    other.retain(|_, list| list.as_array().is_some_and(|list| !list.is_empty()));
    let mut from = Vec::new();
    if !other.is_empty() {
        from.push(FromEntry { source });
    }

    Ok(Rule {
        from: Some(from),
        to: Some(rule.to.clone().unwrap_or_default()),
        when: Some(when),
    })
}

/// The condition for the clients that belong to a trust domain in `included`, and to none in
/// `excluded`.
fn on_principals(
    included: Option<Vec<Value>>,
    excluded: Option<Vec<Value>>,
) -> serde_json::Result<Condition> {
    Ok(Condition {
        key: PRINCIPAL_KEY.to_owned(),
        values: Some(principals(included.unwrap_or_default())?),
        not_values: Some(principals(excluded.unwrap_or_default())?),
    })
}

fn principals(domains: Vec<Value>) -> serde_json::Result<Vec<Value>> {
    let mut principals = Vec::new();
    for domain in domains {
        let TrustDomainText(globs) = TrustDomainText::deserialize(domain)?;
        principals.extend(globs.into_iter().map(|glob| String::from(glob).into()));
    }
    Ok(principals)
}

impl Source {
    fn has_trust_domains(&self) -> bool {
        self.trust_domains.is_some() || self.not_trust_domains.is_some()
    }
}

impl Condition {
    fn has_values(&self) -> bool {
        let mut lists = self.values.iter().chain(&self.not_values);
        lists.any(|list| !list.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
        assert_eq!(without_trust_domains(&spec).unwrap(), expected);
    }
}
