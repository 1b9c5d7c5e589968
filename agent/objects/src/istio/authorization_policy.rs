//! `AuthorizationPolicy`: authorization of the clients of workloads.

use std::sync::Arc;

use agent_policy::{
    Attribute, AuthorizationPolicy, AuthorizationRule, ClientIdentity, Condition, Glob, IpRange,
    PolicyAction, Selection,
};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::access_conditions::{When, accounts, add, identities, ports, trust_domains};
use super::access_values::{PolicyPath, PortText, TrustDomainText};
use super::selection::{Selector, TargetRef, policy_selection};
use super::{Manifest, Metadata, security_resource};
use crate::list::List;
use crate::sharing::SHARE;
use crate::{Document, FieldPath, Finding, Kind, Resource};

/// Maximum number of entries of each list.
const MAX: usize = 1_000;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    selector: Option<Selector>,
    target_ref: Option<TargetRef>,
    target_refs: Vec<TargetRef>,
    provider: Option<Provider>,
    action: Action,
    rules: List<Rule, MAX>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Provider {
    name: String,
}

#[derive(Default, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Action {
    #[default]
    Allow,
    Deny,
    Audit,
    Custom,
}

impl Action {
    fn with_provider(self, provider: Option<Provider>) -> Result<PolicyAction, Finding> {
        let field = FieldPath::of(&["spec", "provider"]);
        Ok(match (self, provider) {
            (Self::Custom, Some(Provider { name })) => PolicyAction::Custom(name),
            (Self::Custom, None) => {
                return Err(Finding::new(
                    field,
                    "is missing: CUSTOM asks one of the agent's authorizers",
                ));
            }
            (_, Some(_)) => {
                return Err(Finding::new(
                    field,
                    "is only possible with the action CUSTOM",
                ));
            }
            (Self::Allow, None) => PolicyAction::Allow,
            (Self::Deny, None) => PolicyAction::Deny,
            (Self::Audit, None) => PolicyAction::Audit,
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rule {
    from: List<From, MAX>,
    to: List<To, MAX>,
    when: List<When, MAX>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct From {
    source: Source,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct To {
    operation: Operation,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Source {
    principals: Vec<Glob>,
    not_principals: Vec<Glob>,
    request_principals: Vec<Glob>,
    not_request_principals: Vec<Glob>,
    namespaces: Vec<Glob>,
    not_namespaces: Vec<Glob>,
    service_accounts: Vec<String>,
    not_service_accounts: Vec<String>,
    trust_domains: Vec<TrustDomainText>,
    not_trust_domains: Vec<TrustDomainText>,
    ip_blocks: Vec<IpRange>,
    not_ip_blocks: Vec<IpRange>,
    remote_ip_blocks: Vec<IpRange>,
    not_remote_ip_blocks: Vec<IpRange>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Operation {
    hosts: Vec<Glob>,
    not_hosts: Vec<Glob>,
    ports: Vec<PortText>,
    not_ports: Vec<PortText>,
    methods: Vec<Glob>,
    not_methods: Vec<Glob>,
    paths: Vec<PolicyPath>,
    not_paths: Vec<PolicyPath>,
}

impl Source {
    fn conditions(self, namespace: &str) -> Vec<Condition> {
        let mut all = Vec::new();
        add(
            &mut all,
            [self.principals, self.not_principals],
            identities(ClientIdentity::Principal),
        );

        add(
            &mut all,
            [self.namespaces, self.not_namespaces],
            identities(ClientIdentity::Namespace),
        );

        let of_accounts = |names| accounts(namespace, names);
        add(
            &mut all,
            [self.service_accounts, self.not_service_accounts],
            of_accounts,
        );

        add(
            &mut all,
            [self.trust_domains, self.not_trust_domains],
            trust_domains,
        );

        add(
            &mut all,
            [self.request_principals, self.not_request_principals],
            Attribute::TokenSubject,
        );

        add(
            &mut all,
            [self.ip_blocks, self.not_ip_blocks],
            Attribute::Address,
        );

        add(
            &mut all,
            [self.remote_ip_blocks, self.not_remote_ip_blocks],
            Attribute::ForwardedAddress,
        );
        all
    }
}

impl Operation {
    fn conditions(self) -> Vec<Condition> {
        let mut all = Vec::new();
        add(&mut all, [self.hosts, self.not_hosts], Attribute::Host);
        add(&mut all, [self.ports, self.not_ports], ports);

        add(
            &mut all,
            [self.methods, self.not_methods],
            Attribute::Method,
        );

        let paths = |paths: Vec<PolicyPath>| {
            Attribute::Path(paths.into_iter().map(|path| path.text).collect())
        };
        add(&mut all, [self.paths, self.not_paths], paths);
        all
    }
}

/// Rejects a doubtful path whose match would deny a request.
fn check_paths(rules: &[Rule], action: Action) -> Result<(), Finding> {
    for (rule, Rule { to, .. }) in rules.iter().enumerate() {
        for (entry, To { operation }) in to.0.iter().enumerate() {
            let (name, paths) = if action == Action::Allow {
                ("notPaths", &operation.not_paths)
            } else {
                ("paths", &operation.paths)
            };

            if let Some((index, doubt)) = paths
                .iter()
                .enumerate()
                .find_map(|(index, path)| Some((index, path.doubt.as_ref()?)))
            {
                let to = FieldPath::of(&["spec", "rules"])
                    .index(rule)
                    .key("to")
                    .index(entry);
                return Err(Finding::new(
                    to.key("operation").key(name).index(index),
                    doubt,
                ));
            }
        }
    }

    Ok(())
}

/// Values become regular expressions and CEL expressions, whose size Envoy limits.
fn check_lengths(value: &Value, field: &FieldPath) -> Result<(), Finding> {
    const MAX_BYTES: usize = 2_048;

    match value {
        Value::String(text) if text.len() > MAX_BYTES => Err(Finding::new(
            field.clone(),
            format!("has more than {MAX_BYTES} bytes"),
        )),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .try_for_each(|(index, item)| check_lengths(item, &field.clone().index(index))),
        Value::Object(fields) => fields
            .iter()
            .try_for_each(|(name, it)| check_lengths(it, &field.clone().key(name))),
        _ => Ok(()),
    }
}

impl Kind for AuthorizationPolicy {
    const RESOURCE: Resource = security_resource("AuthorizationPolicy", "AuthorizationPolicies");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Option<Spec>> { metadata, spec } = document.parse()?;
        let Spec {
            selector,
            target_ref,
            target_refs,
            provider,
            action,
            rules,
        } = spec.unwrap_or_default();

        check_paths(&rules.0, action)?;
        check_lengths(
            &document
                .parse::<Manifest<Option<Value>>>()?
                .spec
                .unwrap_or_default(),
            &FieldPath::of(&["spec"]),
        )?;

        let namespace = document.key().namespace.to_string();
        let rule = |(index, Rule { from, to, when }): (usize, Rule)| {
            let field = |name: &str| FieldPath::of(&["spec", "rules"]).index(index).key(name);
            let is_complete = |name: &'static str, part, all: Vec<Vec<Condition>>| match all
                .iter()
                .position(Vec::is_empty)
            {
                Some(empty) => Err(Finding::new(field(name).index(empty).key(part), "is empty")),
                None => Ok(all),
            };

            let sources = from
                .0
                .into_iter()
                .map(|from| from.source.conditions(&namespace))
                .collect();

            let operations =
                to.0.into_iter()
                    .map(|to| to.operation.conditions())
                    .collect();
            let when = when.0.into_iter().enumerate().map(|(index, when)| {
                when.conditions(&namespace)
                    .map_err(|message| Finding::new(field("when").index(index).key("key"), message))
            });
            let when: Vec<Vec<Condition>> = when.collect::<Result<_, _>>()?;

            Ok(AuthorizationRule {
                from: is_complete("from", "source", sources)?,
                to: is_complete("to", "operation", operations)?,
                when: when.into_iter().flatten().collect(),
            })
        };

        let selection = policy_selection(selector, target_ref, target_refs)?;
        let action = action.with_provider(provider)?;

        Ok(Self {
            shared: shared(&metadata, &selection, &action)?
                .then(|| raw_spec(document))
                .transpose()?,
            selection,
            action,
            is_dry_run: metadata
                .annotations
                .get("istio.io/dry-run")
                .is_some_and(|value| value == "true"),
            rules: rules
                .0
                .into_iter()
                .enumerate()
                .map(rule)
                .collect::<Result<_, Finding>>()?,
        })
    }
}

/// Whether the resource holds in all clusters.
fn shared(
    metadata: &Metadata,
    selection: &Selection,
    action: &PolicyAction,
) -> Result<bool, Finding> {
    let Some(value) = metadata.labels.get(SHARE) else {
        return Ok(false);
    };

    let invalid = |message: &str| {
        Err(Finding::new(
            FieldPath::of(&["metadata", "labels", SHARE]),
            message,
        ))
    };

    match (value.as_str(), selection, action) {
        ("clusterset", Selection::Pods(_), PolicyAction::Custom(_)) => {
            invalid("is not possible with CUSTOM: other clusters do not have the authorizer")
        }
        ("clusterset", Selection::Pods(_), _) => Ok(true),
        ("clusterset", ..) => invalid("is not possible with targetRefs: use a selector"),
        _ => invalid("is not clusterset, the only possible value"),
    }
}

fn raw_spec(document: &Document<'_>) -> Result<Arc<str>, Finding> {
    let spec: Option<Value> = document.spec()?;
    let spec = spec.unwrap_or_else(|| Value::Object(Map::new()));
    Ok(spec.to_string().into())
}

#[cfg(test)]
mod tests {
    use agent_policy::Text;
    use serde_json::json;

    use super::*;

    fn decode(spec: &Value) -> Result<AuthorizationPolicy, String> {
        let metadata = json!({ "namespace": "demo", "name": "a", "annotations": { "istio.io/dry-run": "true" } });
        let object = json!({ "metadata": metadata, "spec": spec });
        let document = Document::from_value(&object).unwrap();
        crate::decode::<AuthorizationPolicy>(&document).map_err(|finding| finding.to_string())
    }

    #[test]
    fn rules_are_read() {
        let policy = decode(&json!({
            "selector": { "matchLabels": { "app": "web" } },
            "action": "DENY",
            "rules": [{
                "from": [{ "source": { "serviceAccounts": ["a", "shop/b"], "notIpBlocks": ["10.0.0.0/8"] } }],
                "to": [{ "operation": { "paths": ["/a/{*}/b{**}", "/c*"], "ports": ["80"] } }],
                "when": [
                    { "key": "request.headers[X-User]", "notValues": ["a*"] },
                    { "key": "request.auth.claims[realm][roles]", "values": ["admin"] },
                ],
            }],
        }));

        let policy = policy.unwrap();
        let [rule] = policy.rules.as_slice() else {
            panic!("{policy:?}")
        };

        let account = |namespace: &str, name: &str| ClientIdentity::Account {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        };

        let accounts = Attribute::Identity(vec![account("demo", "a"), account("shop", "b")]);
        assert_eq!(rule.from[0][0], Condition::new(accounts, false));

        let path = Text::Regex("/a/[^/]+/b.*".to_owned().try_into().unwrap());
        let paths = Attribute::Path(vec![path, Text::Prefix("/c".to_owned())]);
        assert_eq!(rule.to[0][1].attribute, paths);

        let header = Attribute::Header("x-user".to_owned(), vec![Glob::Prefix("a".to_owned())]);
        let roles = ["realm", "roles"].map(str::to_owned).into();
        let claim = Attribute::Claim(roles, vec![Glob::Exact("admin".to_owned())]);

        let [header, claim] = [(header, true), (claim, false)]
            .map(|(attribute, is_negated)| Condition::new(attribute, is_negated));
        assert_eq!(rule.when, [header, claim]);

        let selection = Selection::Pods([("app".to_owned(), "web".to_owned())].into());
        assert_eq!(
            (policy.action, policy.is_dry_run, policy.selection),
            (PolicyAction::Deny, true, selection)
        );

        // It allows nothing.
        let empty = decode(&json!({})).unwrap();
        assert_eq!((empty.action, empty.rules.len()), (PolicyAction::Allow, 0));
    }

    #[test]
    fn trust_domains_are_principals() {
        let rule = |rule: Value| decode(&json!({ "rules": [rule] })).unwrap();
        let source = |source: Value| rule(json!({ "from": [{ "source": source }] }));
        assert_eq!(
            source(json!({ "trustDomains": ["west.lab", "*"], "notTrustDomains": ["cluster*"] })),
            source(
                json!({ "principals": ["west.lab/*", "*"], "notPrincipals": ["cluster*", "cluster.local/*"] })
            ),
        );

        assert_eq!(
            rule(json!({ "when": [{ "key": "source.trustDomain", "values": ["west.lab"] }] })),
            rule(json!({ "when": [{ "key": "source.principal", "values": ["west.lab/*"] }] })),
        );
    }

    #[test]
    fn errors_in_authorization_policies_name_the_field() {
        let source = |source: Value| json!({ "rules": [{ "from": [{ "source": source }] }] });
        for (spec, expected) in [
            (source(json!({})), "spec.rules[0].from[0].source: is empty"),
            (source(json!({ "principal": ["a"] })), "principal"),
            (
                source(json!({ "trustDomains": ["west.lab/ns"] })),
                "is not a trust domain",
            ),
            (
                source(json!({ "notTrustDomains": ["*.lab"] })),
                "is not supported",
            ),
            (
                source(json!({ "ipBlocks": ["10.0.0.0/40"] })),
                "is not an IP address or a range",
            ),
            (
                json!({ "rules": [{ "when": [{ "key": "request.auth.claims[a", "values": ["b"] }] }] }),
                "spec.rules[0].when[0].key: is not one of",
            ),
            (
                json!({ "rules": [{ "when": [{ "key": "source.ip" }] }] }),
                "needs values",
            ),
            (
                json!({ "rules": [{ "to": [{ "operation": { "ports": ["http"] } }] }] }),
                "is not a port number",
            ),
            (
                json!({ "rules": [{ "to": [{ "operation": { "paths": ["/{a}"] } }] }] }),
                "another template",
            ),
            (
                json!({ "rules": [{ "to": [{ "operation": { "paths": ["/".repeat(2_049)] } }] }] }),
                "more than 2048",
            ),
            (json!({ "action": "CUSTOM" }), "spec.provider: is missing"),
            (
                json!({ "provider": { "name": "opa" } }),
                "spec.provider: is only possible",
            ),
            (
                json!({ "targetRefs": [{ "kind": "ServiceEntry", "name": "a" }] }),
                "spec.targetRefs[0].kind: is not supported",
            ),
            (
                json!({ "selector": {}, "targetRef": { "kind": "Gateway", "name": "a" } }),
                "cannot be combined with selector",
            ),
        ] {
            let error = decode(&spec).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
