//! Combines the conditions of Envoy's RBAC filters.

use agent_envoy_api::envoy::config::rbac::v3::permission::Rule;
use agent_envoy_api::envoy::config::rbac::v3::principal::Identifier;
use agent_envoy_api::envoy::config::rbac::v3::{self as rbac, Permission, Policy, Principal};

pub(crate) fn policy(request: Rule, client: Principal) -> Policy {
    Policy {
        permissions: vec![permission(request)],
        principals: vec![client],
    }
}

pub(crate) fn principal(identifier: Identifier) -> Principal {
    Principal {
        identifier: Some(identifier),
    }
}

pub(crate) fn permission(rule: Rule) -> Permission {
    Permission { rule: Some(rule) }
}

pub(crate) fn not(client: Principal) -> Principal {
    principal(Identifier::NotId(Box::new(client)))
}

/// Envoy rejects empty lists, here and below.
pub(crate) fn all_clients(ids: Vec<Principal>) -> Principal {
    match <[_; 1]>::try_from(ids) {
        Ok([only]) => only,
        Err(ids) if ids.is_empty() => principal(Identifier::Any(true)),
        Err(ids) => principal(Identifier::AndIds(rbac::principal::Set { ids })),
    }
}

pub(crate) fn one_client(ids: Vec<Principal>) -> Principal {
    match <[_; 1]>::try_from(ids) {
        Ok([only]) => only,
        Err(ids) if ids.is_empty() => not(all_clients(ids)),
        Err(ids) => principal(Identifier::OrIds(rbac::principal::Set { ids })),
    }
}

pub(super) fn all_requests(rules: Vec<Permission>) -> Permission {
    match <[_; 1]>::try_from(rules) {
        Ok([only]) => only,
        Err(rules) if rules.is_empty() => permission(Rule::Any(true)),
        Err(rules) => permission(Rule::AndRules(rbac::permission::Set { rules })),
    }
}

pub(crate) fn one_request(rules: Vec<Permission>) -> Permission {
    if rules.is_empty() {
        return permission(Rule::NotRule(Box::new(all_requests(rules))));
    }
    permission(Rule::OrRules(rbac::permission::Set { rules }))
}
