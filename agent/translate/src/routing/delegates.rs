//! VirtualServices that delegate requests to others: the rules of both are combined, as Istio does.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use agent_objects::{Delegation, ObjectKey, Table, VirtualService};
use agent_policy::{
    Action, Clients, Forward, HeaderChanges, HttpMatch, HttpRoutes, HttpRule, Text,
};

use crate::analysis::{includes_path, includes_text};

/// Maximum number of conditions that a resource gets from its delegates in one namespace. Those of
/// both are multiplied.
const MAX_MATCHES: usize = 5_000;

/// The rules of a resource, with those of its delegates.
pub(crate) fn with_delegates<'a>(
    key: &ObjectKey,
    service: &'a VirtualService,
    all: &Table<VirtualService>,
) -> Cow<'a, HttpRoutes> {
    if service.delegations.is_empty() {
        return Cow::Borrowed(&service.routes);
    }

    let own = service.positions.iter().zip(&service.routes.rules);
    let mut rules: Vec<(usize, HttpRule)> = own
        .map(|(position, rule)| (*position, rule.clone()))
        .collect();

    for (delegation, delegate) in service.delegations.iter().zip(delegates(key, service, all)) {
        let of_delegate = delegate
            .into_iter()
            .flat_map(|delegate| &delegate.routes.rules);
        let combined = of_delegate.filter_map(|rule| combine_rules(&delegation.rule, rule));
        rules.extend(combined.map(|rule| (delegation.position, rule)));
    }

    rules.sort_by_key(|(position, _)| *position);
    Cow::Owned(HttpRoutes {
        rules: rules.into_iter().map(|(_, rule)| rule).collect(),
        parents: service.routes.parents.clone(),
        clients: service.routes.clients.clone(),
        order: service.routes.order,
        created: service.routes.created.clone(),
    })
}

/// The delegate of each of `service.delegations`, or why it cannot be used.
pub(crate) fn delegates<'a>(
    key: &ObjectKey,
    service: &VirtualService,
    all: &'a Table<VirtualService>,
) -> Vec<Result<&'a VirtualService, String>> {
    let mut by_namespace: BTreeMap<Arc<str>, usize> = BTreeMap::new();
    let find = |Delegation { to, rule, .. }: &Delegation| {
        let Some(delegate) = all.get(to) else {
            return Err(format!(
                "there is no valid VirtualService {to}; create it or correct the name"
            ));
        };

        if !delegate.is_delegate() {
            return Err(format!(
                "VirtualService {to} has hosts, so that others cannot delegate to it: remove them"
            ));
        }

        if !delegate.delegations.is_empty() {
            return Err(format!(
                "VirtualService {to} delegates too, which needs hosts: name its delegates here"
            ));
        }

        if let Clients::In(namespaces) = &delegate.routes.clients
            && !namespaces
                .iter()
                .any(|namespace| *namespace.as_str() == *key.namespace)
        {
            return Err(format!(
                "exportTo of VirtualService {to} does not include {}: add it",
                key.namespace
            ));
        }

        let count = |rule: &HttpRule| rule.matches.len().max(1);
        let added = count(rule) * delegate.routes.rules.iter().map(count).sum::<usize>();
        let matches = by_namespace.entry(Arc::clone(&to.namespace)).or_default();
        if *matches + added > MAX_MATCHES {
            return Err(format!(
                "the delegates add more than {MAX_MATCHES} matches in {}: remove some",
                to.namespace
            ));
        }

        *matches += added;
        Ok(&**delegate)
    };

    service.delegations.iter().map(find).collect()
}

/// A rule of a delegate, for the requests of the rule that delegates. `None` if its conditions
/// contradict that rule.
fn combine_rules(root: &HttpRule, rule: &HttpRule) -> Option<HttpRule> {
    let matches = match (root.matches.as_slice(), rule.matches.as_slice()) {
        ([], matches) | (matches, []) => matches.to_vec(),
        (roots, matches) => {
            let combine = |one: &HttpMatch| {
                let combined: Vec<_> = roots
                    .iter()
                    .filter_map(|root| combine_matches(root, one))
                    .collect();
                if combined.is_empty() {
                    return None;
                }

                Some(combined)
            };

            matches
                .iter()
                .map(combine)
                .collect::<Option<Vec<_>>>()?
                .concat()
        }
    };

    let action = match (&root.action, &rule.action) {
        (Action::Forward(defaults), Action::Forward(forward)) => {
            Action::Forward(Box::new(with_defaults(forward, defaults)))
        }
        (_, action) => action.clone(),
    };

    let names: Vec<&str> = [&root.name, &rule.name]
        .into_iter()
        .flatten()
        .map(String::as_str)
        .collect();

    Some(HttpRule {
        name: (!names.is_empty()).then(|| names.join("-")),
        matches,
        action,
    })
}

/// `None` if `one` allows other requests than `root`.
fn combine_matches(root: &HttpMatch, one: &HttpMatch) -> Option<HttpMatch> {
    fn is_same<T: PartialEq>(a: Option<&T>, b: Option<&T>) -> bool {
        a.is_none() || b.is_none() || a == b
    }
    let is_narrower = |root: &Option<Text>, one: &Option<Text>| {
        one.is_none() || includes_text(root.as_ref(), one.as_ref())
    };
    let is_allowed = (one.path.is_none() || includes_path(root, one))
        && is_narrower(&root.scheme, &one.scheme)
        && is_narrower(&root.method, &one.method)
        && is_narrower(&root.authority, &one.authority)
        && is_same(root.port.as_ref(), one.port.as_ref())
        && is_same(
            root.client_namespace.as_ref(),
            one.client_namespace.as_ref(),
        )
        && root
            .client_labels
            .iter()
            .all(|(name, value)| is_same(Some(value), one.client_labels.get(name)));
    let path = if one.path.is_some() { one } else { root };
    if !is_allowed {
        return None;
    }

    Some(HttpMatch {
        path: path.path.clone(),
        ignore_path_case: path.ignore_path_case,
        scheme: one.scheme.clone().or_else(|| root.scheme.clone()),
        method: one.method.clone().or_else(|| root.method.clone()),
        authority: one.authority.clone().or_else(|| root.authority.clone()),
        headers: [root.headers.as_slice(), &one.headers].concat(),
        query: [root.query.as_slice(), &one.query].concat(),
        port: one.port.or(root.port),
        client_namespace: one
            .client_namespace
            .clone()
            .or_else(|| root.client_namespace.clone()),
        client_labels: root
            .client_labels
            .clone()
            .into_iter()
            .chain(one.client_labels.clone())
            .collect(),
    })
}

/// The settings of the delegate. Those that it does not have come from the rule that delegates.
fn with_defaults(forward: &Forward, defaults: &Forward) -> Forward {
    let mut merged = forward.clone();
    let defaults = defaults.clone();
    if merged.path.is_none() && merged.host.is_none() {
        merged.path = defaults.path;
        merged.host = defaults.host;
    }

    let no_changes = HeaderChanges::default();
    if merged.request == no_changes && merged.response == no_changes {
        merged.request = defaults.request;
        merged.response = defaults.response;
    }

    if merged.fault == agent_policy::Fault::default() {
        merged.fault = defaults.fault;
    }

    if merged.mirrors.is_empty() {
        merged.mirrors = defaults.mirrors;
    }

    Forward {
        timeout: merged.timeout.or(defaults.timeout),
        retries: merged.retries.or(defaults.retries),
        cors: merged.cors.or(defaults.cors),
        ..merged
    }
}

#[cfg(test)]
mod tests;
