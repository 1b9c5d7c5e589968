//! What the security policies do for pods without a proxy: the east-west gateways enforce
//! AuthorizationPolicies for exports, and nothing enforces the other kinds.

use std::collections::BTreeSet;

use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey, PeerAuthentication, Resource};
use agent_policy::{AuthorizationPolicy, RateLimitPolicy, RequestAuthentication, RootNamespaces};
use federation_model::ServiceId;

use super::{Checker, Inventory, list};
use crate::exports::authorization::{has_unchecked_rules, protected_exports};
use crate::security::security_policies;

const ENABLE_PROXIES: &str =
    "set the chart value sidecars.enabled, or local.mesh in an agent that reads files";

/// Checks the policies of a cluster that has no proxies at all.
pub(super) fn check(
    objects: &LocalObjects,
    root: &RootNamespaces,
    inventory: &Inventory,
    check: &mut impl FnMut(&'static Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    // An Istio in the same cluster enforces the policies of its kinds with its own proxies.
    let mut services = inventory.endpoints.keys();
    let has_istio = services.any(|id| id.name.as_str().starts_with("istiod"));

    let mut protected = protected_exports(objects, &security_policies(objects, root));
    for (key, policy) in &objects.authorization_policies {
        let kind = &AuthorizationPolicy::RESOURCE;
        match protected.remove(&key.to_string()) {
            Some(exports) => check(kind, key, &|it| it.enforced_by_gateways(policy, &exports)),
            None if has_istio => {}
            None if policy.can_deny() => check(kind, key, &|it| it.protects_no_export()),
            None => check(kind, key, &|it| it.has_no_effect()),
        }
    }

    for key in objects.rate_limit_policies.keys() {
        check(&RateLimitPolicy::RESOURCE, key, &|it| it.has_no_effect());
    }
    if has_istio {
        return;
    }

    for key in objects.peer_authentications.keys() {
        check(&PeerAuthentication::RESOURCE, key, &|it| it.has_no_effect());
    }
    for key in objects.request_authentications.keys() {
        check(&RequestAuthentication::RESOURCE, key, &|it| {
            it.has_no_effect()
        });
    }
}

impl Checker<'_> {
    /// Says for which clients the policy is in force.
    pub(super) fn enforced_by_gateways(
        &mut self,
        policy: &AuthorizationPolicy,
        exports: &BTreeSet<ServiceId>,
    ) {
        let unchecked = if has_unchecked_rules(policy) {
            ". A gateway checks only identities and ports, and denies where a rule needs more"
        } else {
            ""
        };
        let message = format!(
            "the east-west gateways enforce it for clients of other clusters that connect to {}. \
             Clients in this cluster, and clients that connect to the address of a pod, pass no \
             gateway and reach a pod without a proxy unchecked. A client without a proxy has the \
             identity of its cluster's gateway, TRUST-DOMAIN/isthmus/gateway{unchecked}",
            list(exports)
        );
        self.warn(Reason::GatewayOnly, FieldPath::of(&["spec"]), message);
    }

    fn protects_no_export(&mut self) {
        let message = format!(
            "applies to no exported Service, and clients in this cluster reach local pods without \
             passing a gateway; to check these clients, {ENABLE_PROXIES}"
        );
        self.warn(Reason::MeshDisabled, FieldPath::of(&["spec"]), message);
    }

    fn has_no_effect(&mut self) {
        let message = format!("has no effect without proxies; {ENABLE_PROXIES}");
        self.warn(Reason::MeshDisabled, FieldPath::of(&["spec"]), message);
    }
}
