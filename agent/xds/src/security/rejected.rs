//! What happens when Envoy rejects the filters for its policies.

use std::collections::BTreeSet;

use agent_ir::waypoint::service_name;
use agent_ir::{Ir, Proxy, Role};
use agent_policy::{EffectivePolicies, Source};

use super::{GLOBAL_LIMITS, JWT, LIMITS, STRICT_LIMITS, filters, forwarded};
use crate::ingress::BACKENDS_SUFFIX;
use crate::resource::ResourceSet;

/// Whether a filter decides about access. The other filters select the backends of one route.
pub(crate) fn is_check(filter: &str) -> bool {
    !filter.ends_with(BACKENDS_SUFFIX)
}

/// Filters that deny all clients. At a waypoint, only those of the pods and service ports with a
/// `rejected` filter.
pub(crate) fn deny_all(ir: &Ir, role: Role<'_>, rejected: &BTreeSet<String>) -> ResourceSet {
    let policies = EffectivePolicies::deny_all("rejected policies", "Envoy rejected the policies");
    let Role::Waypoint(_, waypoint) = role else {
        return filters(ir, &policies).shared_set().clone();
    };

    // A filter without the UID of a pod or the SNI of a port is for all of them.
    let affected: Option<BTreeSet<&str>> = rejected
        .iter()
        .map(|name| Some(name.split_once('/')?.1))
        .collect();

    let is_affected = |name: &String| {
        affected
            .as_ref()
            .is_none_or(|names| names.contains(name.as_str()))
    };

    let names = waypoint
        .pods
        .keys()
        .cloned()
        .chain(waypoint.routed.keys().map(service_name));

    names
        .filter(is_affected)
        .flat_map(|name| forwarded::filters(ir, &policies, &name))
        .collect()
}

/// The policies that a filter can contain. Envoy's error does not say which of them is invalid.
pub(crate) fn sources(proxy: Proxy<'_>, filter: &str) -> Vec<String> {
    let (stage, policies) = match (proxy.role, filter.split_once('/')) {
        (_, None) => (filter, proxy.checks().policies),
        (Role::Waypoint(_, waypoint), Some((stage, uid))) => match waypoint.pods.get(uid) {
            Some(pod) => (stage, proxy.ir.checks(pod).policies),
            None => match waypoint
                .routed
                .iter()
                .find(|(id, _)| service_name(id) == uid)
            {
                Some((_, class)) => (stage, proxy.ir.policies.get(class)),
                None => return Vec::new(),
            },
        },
        _ => return Vec::new(),
    };

    let name = |kind, key: &String| Source::new(kind, key).to_string();

    match stage {
        JWT => policies
            .authentications
            .iter()
            .map(|(key, _)| name("RequestAuthentication", key))
            .collect(),
        LIMITS | GLOBAL_LIMITS | STRICT_LIMITS => policies
            .rate_limits
            .iter()
            .map(|(key, _)| name("RateLimitPolicy", key))
            .collect(),
        _ => {
            let all = [&policies.http, &policies.tcp].into_iter();
            let sets = all.flat_map(|it| {
                [&it.audit, &it.custom, &it.deny]
                    .into_iter()
                    .chain(&it.allow)
            });

            let rules = sets.flat_map(|set| set.enforced.iter().chain(&set.dry_run).flatten());
            rules
                .filter_map(|rule| Some(name("AuthorizationPolicy", &rule.policy()?)))
                .collect()
        }
    }
}
