//! Checks of AuthorizationPolicies, RequestAuthentications, and of Services that nothing protects.

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey};
use agent_policy::{
    Attribute, AuthorizationPolicy, AuthorizationRule, ClientIdentity, Condition, Domain, Glob, PolicyAction,
    PolicyTarget, RequestAuthentication, RootNamespaces, Selection,
};
use federation_model::data_plane::AppProtocol;
use k8s_openapi::api::core::v1::Service;

use super::inventory::KnownPod;
use super::root_namespace::selects_istio_gateway;
use super::{Checker, list};
use crate::mesh::PeerPolicies;
use crate::source_state::{Reason, Severity};

/// All security policies.
pub(super) struct AccessDocuments<'a> {
    pub(super) objects: &'a LocalObjects,
    pub(super) root: &'a RootNamespaces,
}

fn conditions(rule: &AuthorizationRule) -> impl Iterator<Item = &Condition> {
    rule.from.iter().chain(&rule.to).flatten().chain(&rule.when)
}

/// Whether every call that matches `narrow` also matches `wide`.
fn covers(wide: &AuthorizationRule, narrow: &AuthorizationRule) -> bool {
    let has_entries = |wide: &[Vec<Condition>], narrow: &[Vec<Condition>]| {
        wide.is_empty() || (!narrow.is_empty() && narrow.iter().all(|entry| wide.contains(entry)))
    };
    has_entries(&wide.from, &narrow.from)
        && has_entries(&wide.to, &narrow.to)
        && wide.when.iter().all(|condition| narrow.when.contains(condition))
}

impl AccessDocuments<'_> {
    /// Whether a policy applies to everything in `namespace` that has `labels`.
    fn applies(
        &self,
        key: &ObjectKey,
        selection: &Selection,
        namespace: &str,
        labels: &BTreeMap<String, String>,
    ) -> bool {
        (self.root.contains(&key.namespace) || *key.namespace == *namespace)
            && selection.includes(PolicyTarget::Pod(Some(labels))) == Some(true)
    }

    /// Whether pods with these labels accept only mTLS.
    fn is_strict(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        let policies = PeerPolicies::new(&self.objects.peer_authentications, self.root);
        policies.required_by_labels(namespace, labels).by_default
    }
}

impl Checker<'_> {
    pub(super) fn access_policy(&mut self, policy: &AuthorizationPolicy, documents: &AccessDocuments<'_>) {
        if let (PolicyAction::Custom(name), Some(known)) = (&policy.action, &self.inventory.providers)
            && !known.contains(name)
            && !policy.is_dry_run
        {
            let message = format!(
                "matching requests are denied, because sidecars.authorizers has no provider {name:?}; it has {}",
                list(known)
            );
            self.add(
                Severity::Error,
                Reason::UnknownProvider,
                FieldPath::of(&["spec", "provider", "name"]),
                message,
            );
        }
        let Selection::Pods(selector) = &policy.selection else { return };
        self.selection(selector, documents);
        for (index, rule) in policy.rules.iter().enumerate() {
            let field = FieldPath::of(&["spec", "rules"]).index(index);
            self.clients(&field, rule);
            self.plain_text(&field, rule, policy, selector, documents);
            self.protocol(&field, rule, policy, selector, documents);
            self.contradiction(&field, rule, policy, selector, documents);
        }
    }

    /// Labels that no pod has.
    fn selection(&mut self, selector: &BTreeMap<String, String>, documents: &AccessDocuments<'_>) {
        let Some(pods) = self.inventory.pods.as_ref() else { return };
        let is_root = documents.root.contains(&self.key.namespace);
        let selects = |pod: &KnownPod| {
            (is_root || *self.key.namespace == *pod.namespace.as_str())
                && selector.iter().all(|(key, value)| pod.labels.get(key) == Some(value))
        };
        let is_for_gateway = selector.keys().any(|key| key.ends_with("/gateway-name"))
            || selects_istio_gateway(documents.objects, &Selection::Pods(selector.clone()));
        if !selector.is_empty() && !pods.iter().any(selects) && !is_for_gateway {
            let message = "no pod with a sidecar has these labels; correct them, or remove the resource";
            let field = FieldPath::of(&["spec", "selector"]);
            self.add(Severity::Warning, Reason::SelectsNothing, field, message.to_owned());
        }
    }

    /// Clients that do not exist.
    fn clients(&mut self, field: &FieldPath, rule: &AuthorizationRule) {
        let identities = conditions(rule).filter_map(|condition| match &condition.attribute {
            Attribute::Identity(identities) => Some(identities),
            _ => None,
        });
        let identities: Vec<_> = identities.flatten().collect();
        for identity in identities {
            let account = |namespace: &str, name: &str| {
                let pods = self.inventory.pods.as_ref()?;
                let is_used =
                    pods.iter().any(|pod| pod.namespace.as_str() == namespace && pod.account == name);
                (!is_used)
                    .then(|| format!("no pod with a sidecar uses the service account {namespace}/{name}"))
            };
            let problem = match identity {
                ClientIdentity::Account { namespace, name } => account(namespace, name),
                ClientIdentity::Principal(Glob::Exact(text) | Glob::Prefix(text)) if text.contains('/') => {
                    let text = text.strip_prefix("spiffe://").unwrap_or(text);
                    let (domain, path) = text.split_once('/').unwrap_or((text, ""));
                    let workload = path.strip_prefix("ns/").and_then(|path| path.split_once("/sa/"));
                    match (domain, workload, self.inventory.trust_domains.as_ref()) {
                        ("cluster.local", Some((namespace, name)), _)
                            if matches!(identity, ClientIdentity::Principal(Glob::Exact(_))) =>
                        {
                            account(namespace, name)
                        }
                        ("cluster.local", ..) | (.., None) => None,
                        (domain, _, Some(known)) => (!known.iter().any(|known| known.as_str() == domain))
                            .then(|| format!("no cluster has the trust domain {domain}")),
                    }
                }
                _ => None,
            };
            if let Some(problem) = problem {
                let message =
                    format!("{problem}; correct the name: isthmus trust status lists trust domains");
                self.add(Severity::Warning, Reason::UnknownClient, field.clone(), message);
            }
        }
    }

    /// Clients without mTLS have no identity that a rule could deny.
    fn plain_text(
        &mut self,
        field: &FieldPath,
        rule: &AuthorizationRule,
        policy: &AuthorizationPolicy,
        selector: &BTreeMap<String, String>,
        documents: &AccessDocuments<'_>,
    ) {
        let has_identity = conditions(rule)
            .any(|condition| !condition.is_negated && matches!(condition.attribute, Attribute::Identity(_)));
        if policy.action == PolicyAction::Deny
            && has_identity
            && !documents.is_strict(&self.key.namespace, selector)
        {
            let message = "does not deny these clients if they send plaintext, because they have no identity then; require \
                           mTLS with a PeerAuthentication";
            self.add(Severity::Warning, Reason::PlainText, field.clone(), message.to_owned());
        }
    }

    /// Conditions on requests, for ports that have none.
    fn protocol(
        &mut self,
        field: &FieldPath,
        rule: &AuthorizationRule,
        policy: &AuthorizationPolicy,
        selector: &BTreeMap<String, String>,
        documents: &AccessDocuments<'_>,
    ) {
        let names_ports = conditions(rule).any(|condition| matches!(condition.attribute, Attribute::Port(_)));
        if names_ports || !conditions(rule).any(|condition| condition.attribute.is_about_requests()) {
            return;
        }
        let is_root = documents.root.contains(&self.key.namespace);
        let mut services = self
            .inventory
            .endpoints
            .iter()
            .filter(|(id, _)| is_root || *id.namespace.as_str() == *self.key.namespace);
        let is_tcp = services.find_map(|(id, endpoints)| {
            let is_selected = endpoints.iter().any(|labels| {
                !labels.is_empty() && selector.iter().all(|(key, value)| labels.get(key) == Some(value))
            });
            let port = self
                .inventory
                .catalog
                .get(Domain::Cluster, id)?
                .tcp
                .iter()
                .find(|(_, app)| **app == AppProtocol::Tcp)?;
            is_selected.then(|| format!("port {} of Service {id} is TCP", port.0))
        });
        if let Some(port) = is_tcp {
            let effect = match policy.action {
                PolicyAction::Allow => "allows nothing there",
                _ => "ignores these conditions there, and denies more",
            };
            let message = format!(
                "has conditions on HTTP requests, but {port}: it {effect}; add the ports of the pods that it is for"
            );
            self.add(Severity::Warning, Reason::NotHttp, field.clone(), message);
        }
    }

    /// Rules that allow only what another policy denies.
    fn contradiction(
        &mut self,
        field: &FieldPath,
        rule: &AuthorizationRule,
        policy: &AuthorizationPolicy,
        selector: &BTreeMap<String, String>,
        documents: &AccessDocuments<'_>,
    ) {
        if policy.action != PolicyAction::Allow || policy.is_dry_run {
            return;
        }
        let refused = documents.objects.authorization_policies.iter().find(|(key, other)| {
            other.action == PolicyAction::Deny
                && !other.is_dry_run
                && documents.applies(key, &other.selection, &self.key.namespace, selector)
                && other.rules.iter().any(|other| covers(other, rule))
        });
        if let Some((key, _)) = refused {
            let message = format!("has no effect, because AuthorizationPolicy {key} denies all of this");
            self.add(Severity::Warning, Reason::ContradictingRules, field.clone(), message);
        }
    }

    pub(super) fn token_policy(&mut self, policy: &RequestAuthentication, documents: &AccessDocuments<'_>) {
        let requires_token = |policy: &AuthorizationPolicy| {
            let is_about_tokens = |condition: &Condition| {
                matches!(condition.attribute, Attribute::TokenSubject(_) | Attribute::Claim(..))
            };
            policy.rules.iter().flat_map(conditions).any(is_about_tokens)
        };
        let is_in_scope = |key: &ObjectKey| {
            key.namespace == self.key.namespace
                || [&key.namespace, &self.key.namespace].iter().any(|name| documents.root.contains(name))
        };
        let mut policies = documents.objects.authorization_policies.iter();
        if !policy.issuers.is_empty()
            && !policies.any(|(key, policy)| is_in_scope(key) && requires_token(policy))
        {
            let message = "requests without a token are allowed; require one with an AuthorizationPolicy that has requestPrincipals: \
                           [\"*\"]";
            let field = FieldPath::of(&["spec", "jwtRules"]);
            self.add(Severity::Warning, Reason::TokenNotRequired, field, message.to_owned());
        }
    }

    /// Where other Services of the namespace have policies, one without them was probably forgotten.
    pub(super) fn open_service(&mut self, service: &Service, documents: &AccessDocuments<'_>) {
        let Some(labels) = service.spec.as_ref().and_then(|spec| spec.selector.as_ref()) else { return };
        let enforced = || {
            documents
                .objects
                .authorization_policies
                .iter()
                .filter(|(_, policy)| policy.can_deny() && matches!(policy.selection, Selection::Pods(_)))
        };
        let has_others = enforced().any(|(key, _)| key.namespace == self.key.namespace);
        let could_apply = |(key, policy): (&ObjectKey, &std::sync::Arc<AuthorizationPolicy>)| {
            let Selection::Pods(selector) = &policy.selection else { return false };
            let in_scope = key.namespace == self.key.namespace || documents.root.contains(&key.namespace);
            in_scope && selector.iter().all(|(key, value)| labels.get(key).is_none_or(|own| own == value))
        };
        if has_others && !enforced().any(could_apply) {
            let message = "its pods allow all clients, because no AuthorizationPolicy applies to them, although the namespace has \
                           some";
            let field = FieldPath::of(&["spec", "selector"]);
            self.add(Severity::Warning, Reason::OpenService, field, message.to_owned());
        }
    }
}

/// Checks all security policies.
pub(super) fn check(
    documents: &AccessDocuments<'_>,
    mut check: impl FnMut(&'static agent_objects::Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    let objects = documents.objects;
    for (key, policy) in &objects.authorization_policies {
        check(&AuthorizationPolicy::RESOURCE, key, &|checker| checker.access_policy(policy, documents));
    }
    for (key, policy) in &objects.request_authentications {
        check(&RequestAuthentication::RESOURCE, key, &|checker| checker.token_policy(policy, documents));
    }
    let namespaces: BTreeSet<&str> =
        objects.authorization_policies.keys().map(|key| &*key.namespace).collect();
    for (id, service) in objects.services.iter().filter(|(id, _)| namespaces.contains(id.namespace.as_str()))
    {
        check(&Service::RESOURCE, &ObjectKey::from(id), &|checker| checker.open_service(service, documents));
    }
}
