//! Checks of AuthorizationPolicies, RequestAuthentications, and of Services that nothing protects.

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::source_state::{Reason, Severity};
use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey};
use agent_policy::{
    Attribute, AuthorizationPolicy, AuthorizationRule, ClientIdentity, Condition, Domain, Glob,
    PolicyAction, RequestAuthentication, RootNamespaces, Selection, matches_labels,
};
use federation_model::{AppProtocol, ServiceId};
use k8s_openapi::api::core::v1::Service;

use super::root_namespace::selects_istio_gateway;
use super::{Checker, list};
use crate::exports::authorization::protected_exports;
use crate::security::security_policies;
use crate::workloads::peer_authentication::PeerPolicies;

/// Whether every request that matches `narrow` also matches `wide`.
fn covers(wide: &AuthorizationRule, narrow: &AuthorizationRule) -> bool {
    let has_entries = |wide: &[Vec<Condition>], narrow: &[Vec<Condition>]| {
        wide.is_empty() || (!narrow.is_empty() && narrow.iter().all(|entry| wide.contains(entry)))
    };

    has_entries(&wide.from, &narrow.from)
        && has_entries(&wide.to, &narrow.to)
        && wide
            .when
            .iter()
            .all(|condition| narrow.when.contains(condition))
}

impl Checker<'_> {
    /// Whether the policy `key` can apply to the workloads of `namespace`.
    pub(super) fn reaches(&self, key: &ObjectKey, namespace: &str) -> bool {
        self.root.contains(&key.namespace) || *key.namespace == *namespace
    }

    /// The east-west gateways enforce the policy for `exports`.
    fn authorization_policy(
        &mut self,
        policy: &AuthorizationPolicy,
        exports: &BTreeSet<ServiceId>,
    ) {
        if let (PolicyAction::Custom(name), Some(known)) =
            (&policy.action, &self.inventory.providers)
            && !known.contains(name)
            && !policy.is_dry_run
        {
            let message = format!(
                "matching requests are denied, because sidecars.authorizers has no provider {name:?}; it has {}",
                list(known)
            );
            let field = FieldPath::of(&["spec", "provider", "name"]);
            self.add(Severity::Error, Reason::UnknownProvider, field, message);
        }

        self.authorizer(policy);
        if self.lacks_proxies(policy, exports) {
            self.enforced_by_gateways(policy, exports);
        }
        let Selection::Pods(selector) = &policy.selection else {
            return;
        };

        if exports.is_empty() {
            self.selection(selector);
        }

        for (index, rule) in policy.rules.iter().enumerate() {
            let field = FieldPath::of(&["spec", "rules"]).index(index);
            self.clients(&field, rule);
            self.plaintext(&field, rule, policy, selector);
            self.protocol(&field, rule, policy, selector);
            self.contradiction(&field, rule, policy, selector);
        }
    }

    /// Whether only the gateways enforce the policy for some pods of `exports`.
    fn lacks_proxies(&self, policy: &AuthorizationPolicy, exports: &BTreeSet<ServiceId>) -> bool {
        if exports.is_empty() || self.inventory.pods.is_none() {
            return false;
        }

        let endpoints = exports
            .iter()
            .filter_map(|id| self.inventory.endpoints.get(id));
        let selector = policy.selection.labels();
        endpoints.flatten().any(|labels| labels.is_empty())
            || selector.is_some_and(|selector| !self.selects_proxy(selector))
    }

    fn selects_proxy(&self, selector: &BTreeMap<String, String>) -> bool {
        let mut pods = self.inventory.pods.iter().flat_map(|pods| pods.iter());
        pods.any(|(namespace, labels)| {
            self.reaches(self.key, namespace.as_str()) && matches_labels(selector, labels)
        })
    }

    /// Labels that no pod with a proxy has. A gateway can still enforce such a policy, for example
    /// in a failover, so the message does not advise its removal.
    pub(super) fn selection(&mut self, selector: &BTreeMap<String, String>) {
        if self.inventory.pods.is_none() {
            return;
        }

        let selects_pod = self.selects_proxy(selector);
        let is_for_gateway = selector.keys().any(|key| key.ends_with("/gateway-name"))
            || selects_istio_gateway(self.objects, &Selection::Pods(selector.clone()));
        if !selector.is_empty() && !selects_pod && !is_for_gateway {
            let message =
                "no pod with a sidecar has these labels; correct them, or give the pods a sidecar";
            let field = FieldPath::of(&["spec", "selector"]);
            self.warn(Reason::SelectsNothing, field, message);
        }
    }

    /// Clients that do not exist.
    fn clients(&mut self, field: &FieldPath, rule: &AuthorizationRule) {
        let identities = rule
            .conditions()
            .filter_map(|condition| match &condition.attribute {
                Attribute::Identity(identities) => Some(identities),
                _ => None,
            });

        for identity in identities.flatten() {
            let account = |namespace: &str, name: &str| {
                let accounts = self.inventory.accounts.as_ref()?;
                let is_used = accounts
                    .iter()
                    .any(|known| (known.0.as_str(), known.1.as_str()) == (namespace, name));
                if is_used {
                    return None;
                }

                Some(format!(
                    "no pod with a sidecar uses the service account {namespace}/{name}"
                ))
            };

            let problem = match identity {
                ClientIdentity::Account { namespace, name } => account(namespace, name),
                ClientIdentity::Principal(Glob::Exact(text) | Glob::Prefix(text))
                    if text.contains('/') =>
                {
                    let text = text.strip_prefix("spiffe://").unwrap_or(text);
                    let (domain, path) = text.split_once('/').unwrap_or((text, ""));
                    let workload = path
                        .strip_prefix("ns/")
                        .and_then(|path| path.split_once("/sa/"));

                    match (domain, workload, self.inventory.trust_domains.as_ref()) {
                        ("cluster.local", Some((namespace, name)), _)
                            if matches!(identity, ClientIdentity::Principal(Glob::Exact(_))) =>
                        {
                            account(namespace, name)
                        }
                        ("cluster.local", ..) | (.., None) => None,
                        (domain, _, Some(known)) => {
                            if known.iter().any(|known| known.as_str() == domain) {
                                None
                            } else {
                                Some(format!("no cluster has the trust domain {domain}"))
                            }
                        }
                    }
                }
                _ => None,
            };

            if let Some(problem) = problem {
                let message = format!(
                    "{problem}; correct the name: isthmus trust status lists trust domains"
                );
                self.warn(Reason::UnknownClient, field.clone(), message);
            }
        }
    }

    /// Clients without mTLS have no identity that a rule could deny.
    fn plaintext(
        &mut self,
        field: &FieldPath,
        rule: &AuthorizationRule,
        policy: &AuthorizationPolicy,
        selector: &BTreeMap<String, String>,
    ) {
        let has_identity = rule.conditions().any(|condition| {
            !condition.is_negated && matches!(condition.attribute, Attribute::Identity(_))
        });
        let peers = || PeerPolicies::new(&self.objects.peer_authentications, self.root);
        let is_strict = || {
            peers()
                .required_by_labels(&self.key.namespace, selector)
                .by_default
        };

        if policy.action == PolicyAction::Deny && has_identity && !is_strict() {
            let message = "does not deny these clients if they send plaintext, because they have no identity then; require \
                           mTLS with a PeerAuthentication";
            self.warn(Reason::PlainText, field.clone(), message);
        }
    }

    /// Conditions on requests, for ports that have none.
    fn protocol(
        &mut self,
        field: &FieldPath,
        rule: &AuthorizationRule,
        policy: &AuthorizationPolicy,
        selector: &BTreeMap<String, String>,
    ) {
        let names_ports = rule
            .conditions()
            .any(|condition| matches!(condition.attribute, Attribute::Port(_)));
        if names_ports
            || !rule
                .conditions()
                .any(|condition| condition.attribute.is_about_requests())
        {
            return;
        }

        if let Some(port) = self.tcp_port(selector) {
            let effect = match policy.action {
                PolicyAction::Allow => "allows nothing there",
                _ => "ignores these conditions there, and denies more",
            };
            let message = format!(
                "has conditions on HTTP requests, but {port}: it {effect}; add the ports of the pods that it is for"
            );
            self.warn(Reason::NotHttp, field.clone(), message);
        }
    }

    /// Describes a TCP port of the selected pods.
    pub(super) fn tcp_port(&self, selector: &BTreeMap<String, String>) -> Option<String> {
        let mut services = self
            .inventory
            .endpoints
            .iter()
            .filter(|(id, _)| self.reaches(self.key, id.namespace.as_str()));

        services.find_map(|(id, endpoints)| {
            let is_selected = endpoints
                .iter()
                .any(|labels| !labels.is_empty() && matches_labels(selector, labels));
            let service = self.inventory.catalog.get(Domain::Cluster, id)?;
            let port = service
                .tcp
                .iter()
                .find(|(_, app)| **app == AppProtocol::Tcp)?;

            if is_selected {
                Some(format!("port {} of Service {id} is TCP", port.0))
            } else {
                None
            }
        })
    }

    /// Rules that allow only what another policy denies.
    fn contradiction(
        &mut self,
        field: &FieldPath,
        rule: &AuthorizationRule,
        policy: &AuthorizationPolicy,
        selector: &BTreeMap<String, String>,
    ) {
        if policy.action != PolicyAction::Allow || policy.is_dry_run {
            return;
        }

        let denying = self
            .objects
            .authorization_policies
            .iter()
            .find(|(key, other)| {
                other.action == PolicyAction::Deny
                    && !other.is_dry_run
                    && self.reaches(key, &self.key.namespace)
                    && other
                        .selection
                        .labels()
                        .is_some_and(|other| matches_labels(other, selector))
                    && other.rules.iter().any(|other| covers(other, rule))
            });

        if let Some((key, _)) = denying {
            let message =
                format!("has no effect, because AuthorizationPolicy {key} denies all of this");
            self.warn(Reason::ContradictingRules, field.clone(), message);
        }
    }

    pub(super) fn request_authentication(&mut self, policy: &RequestAuthentication) {
        let requires_token = |policy: &AuthorizationPolicy| {
            let mut conditions = policy.rules.iter().flat_map(AuthorizationRule::conditions);
            conditions.any(|condition| condition.attribute.is_about_tokens())
        };
        let is_in_scope = |key: &ObjectKey| {
            self.reaches(key, &self.key.namespace) || self.reaches(self.key, &key.namespace)
        };
        let mut policies = self.objects.authorization_policies.iter();

        if !policy.issuers.is_empty()
            && !policy.issuers.iter().any(|issuer| issuer.is_required)
            && !policies.any(|(key, policy)| is_in_scope(key) && requires_token(policy))
        {
            let message = "requests without a token are allowed; require one with an AuthorizationPolicy that has requestPrincipals: \
                           [\"*\"]";
            let field = FieldPath::of(&["spec", "jwtRules"]);
            self.warn(Reason::TokenNotRequired, field, message);
        }
    }

    /// Where other Services of the namespace have policies, one without them was probably
    /// forgotten.
    pub(super) fn open_service(&mut self, service: &Service) {
        let Some(labels) = service
            .spec
            .as_ref()
            .and_then(|spec| spec.selector.as_ref())
        else {
            return;
        };

        let enforced = self
            .objects
            .authorization_policies
            .iter()
            .filter(|(_, policy)| policy.can_deny());

        let is_attached = enforced.clone().any(|(key, policy)| {
            key.namespace == self.key.namespace
                && policy
                    .selection
                    .services()
                    .iter()
                    .any(|name| **name == *self.key.name)
        });

        let mut selectors =
            enforced.filter_map(|(key, policy)| Some((key, policy.selection.labels()?)));
        let has_others = selectors
            .clone()
            .any(|(key, _)| key.namespace == self.key.namespace);

        let could_apply = selectors.any(|(key, selector)| {
            self.reaches(key, &self.key.namespace)
                && selector
                    .iter()
                    .all(|(key, value)| labels.get(key).is_none_or(|own| own == value))
        });

        if has_others && !could_apply && !is_attached {
            let message = "its pods allow all clients, because no AuthorizationPolicy applies to them, although the namespace has \
                           some";
            let field = FieldPath::of(&["spec", "selector"]);
            self.warn(Reason::OpenService, field, message);
        }
    }
}

/// Checks all security policies.
pub(super) fn check(
    objects: &LocalObjects,
    root: &RootNamespaces,
    mut check: impl FnMut(&'static agent_objects::Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    super::ambient::check(objects, &mut check);
    let mut protected = protected_exports(objects, &security_policies(objects, root));
    for (key, policy) in &objects.authorization_policies {
        let exports = protected.remove(&key.to_string()).unwrap_or_default();
        check(&AuthorizationPolicy::RESOURCE, key, &|checker| {
            checker.authorization_policy(policy, &exports)
        });
    }

    for (key, policy) in &objects.request_authentications {
        check(&RequestAuthentication::RESOURCE, key, &|checker| {
            checker.request_authentication(policy)
        });
    }

    let namespaces: BTreeSet<_> = objects
        .authorization_policies
        .keys()
        .map(|key| &*key.namespace)
        .collect();

    for (id, service) in objects
        .services
        .iter()
        .filter(|(id, _)| namespaces.contains(id.namespace.as_str()))
    {
        check(&Service::RESOURCE, &ObjectKey::from(id), &|checker| {
            checker.open_service(service)
        });
    }
}
