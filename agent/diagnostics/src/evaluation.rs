//! What happens to a request.

use agent_ir::{Backend, RouteProtocol};
use agent_policy::{Action, Client, ClusterDomain, Destination, Forward, PortRoutes, Request};
use serde_json::{Value, json};

use super::service::{render_rule, render_targets};

/// The rule for a request, the earlier rules that do not match, and the destinations. `requested`
/// is the backend of the service port; an ingress gateway has none.
pub(super) fn evaluate<'a>(
    rules: &PortRoutes,
    client: Client<'_>,
    request: &Request,
    requested: Option<&Backend>,
    cluster_domain: &ClusterDomain,
    backend: impl Fn(&Destination, RouteProtocol) -> Option<&'a Backend>,
) -> Value {
    let mut skipped = Vec::new();
    let mut rule = None;
    for (route, reason) in rules.evaluate(client, request) {
        let Some(reason) = reason else {
            rule = Some(route);
            break;
        };
        skipped.push(json!({ "source": route.source, "reason": reason }));
    }

    let has_rules = rules.0.iter().any(rules.applicable(client));

    let destinations = |forward: &Forward| match requested {
        Some(backend) if forward.to.is_empty() => {
            let to = format!("{}:{}", backend.id.host(), backend.id.port.port);
            vec![
                json!({ "to": to, "share": 1_000, "status": null, "targets": render_targets(backend) }),
            ]
        }
        _ => destinations(forward, cluster_domain, |to| backend(to, rule?.kind.into())),
    };

    let (action, destinations) = match rule.map(|rule| rule.action.as_ref()) {
        Some(action @ Action::Forward(forward)) => {
            (action.describe(cluster_domain), destinations(forward))
        }
        Some(action) => (action.describe(cluster_domain), Vec::new()),
        None if has_rules || requested.is_none() => (
            "respond with status 404, because no rule matches".to_owned(),
            Vec::new(),
        ),
        None => {
            let action =
                "the requested service, because it has no rules for this client".to_owned();
            (action, destinations(&Forward::default()))
        }
    };

    json!({ "rule": rule.map(|rule| render_rule(rule, cluster_domain)), "skipped": skipped, "action": action, "destinations": destinations })
}

/// `share` is in thousandths. `status` is what the client gets if the destination does not exist.
pub(super) fn destinations<'a>(
    forward: &Forward,
    cluster_domain: &ClusterDomain,
    backend: impl Fn(&Destination) -> Option<&'a Backend>,
) -> Vec<Value> {
    let total: u64 = forward.to.iter().map(|to| u64::from(to.weight)).sum();
    let used = forward.to.iter().filter(|to| to.weight > 0);
    let render = used.map(|to| {
        let port = to.to.as_ref().and_then(&backend).map(render_targets);
        json!({
            "to": to.to.as_ref().map_or_else(|| "a destination that is not allowed".to_owned(), |to| to.describe(cluster_domain)),
            "share": (u64::from(to.weight) * 1_000 + total / 2) / total,
            "status": port.is_none().then(|| forward.missing_status()),
            "targets": port.unwrap_or_default(),
        })
    });

    render.collect()
}
