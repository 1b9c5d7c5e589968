//! Rewrites an invalid security policy or FailoverPolicy into a valid one that allows no more than
//! its author can have meant.
//!
//! The decoder of the kind says which parts can be read, so this module knows only the outline of
//! each kind.

mod failover_policy;

use serde_json::{Map, Value, json};

use crate::{AnyKind, Document, FailoverPolicyResource, Kind, Resource, TABLE_KINDS};

type Fields = Map<String, Value>;

/// The fields that select workloads.
const SELECTION: [&str; 3] = ["selector", "targetRef", "targetRefs"];
/// A JWKS that verifies no token.
pub(crate) const NO_KEYS: &str = r#"{"keys":[{"kty":"none"}]}"#;

/// Whether workloads are more open without a resource of this kind.
pub fn is_security_policy(resource: &Resource) -> bool {
    resource.group == "security.istio.io" || resource.kind == "RateLimitPolicy"
}

/// Whether a resource of this kind can set a limit, which an error in it must not widen.
pub fn fails_closed(resource: &Resource) -> bool {
    is_security_policy(resource) || *resource == FailoverPolicyResource::RESOURCE
}

/// The replacement for an invalid resource. `None` if it sets no limit.
pub fn fail_closed(resource: &Resource, object: &Value) -> Option<Value> {
    let kind = &TABLE_KINDS
        .iter()
        .find(|table| table.kind.resource == *resource && fails_closed(resource))?
        .kind;

    let spec = object
        .get("spec")
        .and_then(Value::as_object)
        .cloned()
        .unwrap_or_default();

    let policy = Policy { kind, spec };
    if *resource == FailoverPolicyResource::RESOURCE {
        return failover_policy::replacement(&policy, object);
    }

    let mut metadata = object.get("metadata")?.as_object()?.clone();

    let (fields, strictest) = match resource.kind {
        "AuthorizationPolicy" => (
            policy.authorization(),
            json!({ "action": "DENY", "rules": [{}] }),
        ),
        "PeerAuthentication" => {
            // The oldest one of a scope applies.
            metadata.remove("creationTimestamp");
            let strict = json!({ "mtls": { "mode": "STRICT" } });
            (strict.clone(), strict)
        }
        "RequestAuthentication" => (
            policy.request_authentication(),
            json!({ "jwtRules": [unknown_issuer()] }),
        ),
        _ => (
            json!({ "limits": policy.readable("limits") }),
            json!({ "limits": [] }),
        ),
    };

    let fields = if policy.accepts(fields.clone()) {
        fields
    } else {
        strictest
    };

    let spec = merge(policy.selection().unwrap_or_default(), fields);
    let replacement = json!({ "metadata": metadata, "spec": spec });
    if policy.decodes(&replacement) {
        return Some(replacement);
    }

    // The label for sharing is what is invalid.
    metadata.remove("labels");
    Some(json!({ "metadata": metadata, "spec": spec }))
}

struct Policy {
    kind: &'static AnyKind,
    spec: Fields,
}

impl Policy {
    fn decodes(&self, object: &Value) -> bool {
        Document::from_value(object).is_ok_and(|document| (self.kind.decode)(&document).is_ok())
    }

    fn accepts(&self, spec: Value) -> bool {
        self.decodes(&json!({ "metadata": { "namespace": "a", "name": "a" }, "spec": spec }))
    }

    /// The valid entries of a list.
    fn readable(&self, list: &str) -> Vec<&Value> {
        entries(self.spec.get(list))
            .filter(|entry| self.accepts(json!({ list: [entry] })))
            .collect()
    }

    /// `None` if it cannot be read. The policy then applies to all workloads that it could select.
    fn selection(&self) -> Option<Fields> {
        let mut selection = self.spec.clone();
        selection.retain(|name, _| SELECTION.contains(&name.as_str()));

        let required = if self.kind.resource.kind == "RateLimitPolicy" {
            json!({ "limits": [] })
        } else {
            json!({})
        };

        if self.accepts(merge(selection.clone(), required)) {
            Some(selection)
        } else {
            None
        }
    }

    /// An ALLOW rule that cannot be read matches nothing, and a DENY condition that cannot be read
    /// is true.
    fn authorization(&self) -> Value {
        let is_known = |name: &str| {
            SELECTION.contains(&name) || ["action", "provider", "rules"].contains(&name)
        };

        let unknown: Vec<&Value> = self
            .spec
            .iter()
            .filter(|(name, _)| !is_known(name))
            .map(|(_, value)| value)
            .collect();
        let provider = self.spec.get("provider");

        // An unknown field can be the misspelled action, selector or list of rules.
        let action = match self.spec.get("action") {
            None if provider.is_none() && !unknown.iter().any(|value| value.is_string()) => {
                Some("ALLOW")
            }
            action => action.and_then(Value::as_str),
        };

        let denied: Vec<Value> = match self.spec.get("rules") {
            Some(Value::Array(rules)) if !unknown.iter().any(|value| value.is_array()) => {
                rules.iter().map(|rule| self.widen(rule)).collect()
            }
            _ => vec![json!({})],
        };

        match action {
            Some("ALLOW")
                if unknown.is_empty() && provider.is_none() && self.selection().is_some() =>
            {
                json!({ "rules": self.readable("rules") })
            }
            Some("ALLOW") => json!({}),
            Some("AUDIT") => json!({ "action": "AUDIT", "rules": denied }),
            Some("CUSTOM") if self.accepts(json!({ "action": "CUSTOM", "provider": provider })) => {
                json!({ "action": "CUSTOM", "provider": provider, "rules": denied })
            }
            Some("DENY" | "CUSTOM") => json!({ "action": "DENY", "rules": denied }),
            _ => json!({ "action": "DENY", "rules": [{}] }),
        }
    }

    /// A rule without the conditions that cannot be read.
    fn widen(&self, rule: &Value) -> Value {
        let is_readable = |list: &str, entry: &Value| {
            self.accepts(json!({ "action": "DENY", "rules": [{ list: [entry] }] }))
        };

        let alternatives = |list: &str, part: &str| -> Vec<Value> {
            let widen = |entry: &Value| {
                let mut fields = entry.get(part)?.as_object()?.clone();
                fields.retain(|name, value| is_readable(list, &json!({ part: { name: value } })));
                if fields.is_empty() {
                    return None;
                }

                Some(json!({ part: fields }))
            };

            // If one alternative is always true, so is the list.
            entries(rule.get(list))
                .map(widen)
                .collect::<Option<_>>()
                .unwrap_or_default()
        };

        let when: Vec<&Value> = entries(rule.get("when"))
            .filter(|entry| is_readable("when", entry))
            .collect();
        json!({ "from": alternatives("from", "source"), "to": alternatives("to", "operation"), "when": when })
    }

    /// A rule that cannot be read rejects its tokens. It keeps its readable fields, which say where
    /// the tokens are.
    fn request_authentication(&self) -> Value {
        let is_known = |name: &String| SELECTION.contains(&name.as_str()) || name == "jwtRules";
        let is_scope_known = self.selection().is_some() && self.spec.keys().all(is_known);

        let restrict = |rule: &Value| {
            if is_scope_known && self.accepts(json!({ "jwtRules": [rule] })) {
                return rule.clone();
            }

            let mut fields = rule.as_object().cloned().unwrap_or_default();

            // The name of the field can be misspelled too.
            if fields
                .iter()
                .any(|(name, it)| *it == "REQUIRED" || (name == "presence" && *it != "OPTIONAL"))
            {
                fields.insert("presence".to_owned(), "REQUIRED".into());
            }

            fields.retain(|name, value| {
                name != "jwks"
                    && self.accepts(
                        json!({ "jwtRules": [merge(unknown_issuer(), json!({ name: value }))] }),
                    )
            });
            merge(unknown_issuer(), fields.into())
        };

        let rules: Vec<Value> = entries(self.spec.get("jwtRules")).map(restrict).collect();
        json!({ "jwtRules": if rules.is_empty() { vec![unknown_issuer().into()] } else { rules } })
    }
}

fn unknown_issuer() -> Fields {
    [("issuer", "unknown"), ("jwks", NO_KEYS)]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.into()))
        .collect()
}

fn entries(list: Option<&Value>) -> impl Iterator<Item = &Value> {
    list.and_then(Value::as_array).into_iter().flatten()
}

fn merge(mut fields: Fields, more: Value) -> Value {
    if let Value::Object(more) = more {
        fields.extend(more);
    }
    fields.into()
}

#[cfg(test)]
mod tests;
