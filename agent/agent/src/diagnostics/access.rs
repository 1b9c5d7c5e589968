//! `/access/NAMESPACE/SERVICE?client=CLIENT`: whether a client is authorized for a service, and why. `/access` answers this for all
//! services, and the clients that it names or that are in the cluster.
//!
//! `CLIENT` is `none` (without mTLS), a SPIFFE id, `NAMESPACE/ACCOUNT`, `CLUSTER/NAMESPACE/ACCOUNT`, or `CLUSTER/none`
//! (through the east-west gateway of that cluster). `address` is its IP address, and `tcp` says that it sends no HTTP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use agent_data_plane::ServicePortId;
use agent_ir::{Ir, PortEndpoints};
use agent_policy::{
    AuthorizationPolicy, Decision, Domain, PolicyAction, PolicyTarget, SecurityPolicies, Verdict,
};
use federation_model::measurements::{MAX_RULES, RouteRule};
use federation_model::{ServiceId, SpiffeId, TrustDomain};
use federation_trust::infra::gateway_id;
use serde_json::{Value, json};

use super::MAX_TEXT;
use super::enforcement::{Traffic, decide};

/// The name of a client without mTLS.
const NONE: &str = "none";
/// Maximum number of pairs of a service port and a client.
const MAX_PAIRS: usize = 100_000;

/// The SPIFFE id of a client; `None` without mTLS.
fn client(ir: &Ir, text: &str) -> Result<Option<SpiffeId>, String> {
    let (own, domains) = (&ir.trust().trust_domain, &ir.trust().cluster_domains);
    let parse = |id: &str| id.parse().map(Some).map_err(|error| format!("{id} is no client: {error}"));
    if text == NONE {
        return Ok(None);
    }
    if text.starts_with("spiffe://") {
        return parse(text);
    }
    let id = |domain: &TrustDomain, namespace, account| {
        parse(&format!("spiffe://{domain}/ns/{namespace}/sa/{account}"))
    };
    let domain = |cluster: &str| {
        let found = domains.iter().find(|(_, known)| known.as_str() == cluster);
        found.map(|(domain, _)| domain).ok_or_else(|| format!("there is no cluster {cluster}"))
    };
    match text.split('/').collect::<Vec<_>>().as_slice() {
        [cluster, NONE] if let Ok(domain) = domain(cluster) => Ok(Some(gateway_id(domain))),
        [namespace, account] => id(own, namespace, account),
        [cluster, namespace, account] => id(domain(cluster)?, namespace, account),
        _ => {
            Err(format!("{text:?} is no client: use CLUSTER/NAMESPACE/SERVICE-ACCOUNT, a SPIFFE id, or none"))
        }
    }
}

/// What the pods of a port decide, with their addresses.
fn decisions(
    ir: &Ir,
    port: &PortEndpoints,
    id: &ServicePortId,
    client: Option<&SpiffeId>,
    traffic: Traffic<'_>,
) -> Vec<Value> {
    let decide = |address| decide(ir, (id, port.app, address), client, traffic);
    let mut pods: BTreeMap<(String, &str, Option<&str>), BTreeSet<SocketAddr>> = BTreeMap::new();
    for target in port.endpoints() {
        let (Decision { verdict, reason }, enforced_by) = decide(target.address);
        let verdict = match verdict {
            Verdict::Allowed => "allowed",
            Verdict::Denied => "refused",
            Verdict::Depends => "depends",
        };
        pods.entry((reason, verdict, enforced_by)).or_default().insert(target.address);
    }
    let render = |((reason, verdict, enforced_by), pods): (
        (String, &str, Option<&str>),
        BTreeSet<SocketAddr>,
    )| {
        json!({ "verdict": verdict, "reason": reason, "enforced_by": enforced_by, "pods": pods })
    };
    pods.into_iter().map(render).collect()
}

/// The decisions for one service.
pub(super) fn check(ir: &Ir, service: &ServiceId, name: &str, traffic: Traffic<'_>) -> Result<Value, String> {
    let client = client(ir, name)?;
    let host = Domain::Cluster.host(service);
    let ports = ir.local_ports.iter().filter(|(id, _)| id.service == *service).map(|(id, port)| {
        let pods = decisions(ir, port, id, client.as_ref(), traffic);
        json!({ "port": id.port, "protocol": port.app.to_string(), "decisions": pods })
    });
    Ok(json!({ "host": host, "client": client, "ports": ports.collect::<Vec<_>>() }))
}

/// The decisions for all services. Without names of clients, for those of the cluster.
pub(super) fn matrix(ir: &Ir, names: &[String]) -> Result<Value, String> {
    let mut clients: BTreeSet<Option<SpiffeId>> =
        names.iter().map(|name| client(ir, name)).collect::<Result<_, _>>()?;
    if clients.is_empty() {
        clients = ir.workloads.peers().map(|(_, pod)| Some(pod.id.clone())).chain([None]).collect();
    }
    let pairs = ir.local_ports.iter().flat_map(|pair| clients.iter().map(move |client| (pair, client)));
    let render = |((id, port), client): ((&ServicePortId, &PortEndpoints), &Option<SpiffeId>)| {
        let pods = decisions(ir, port, id, client.as_ref(), Traffic::default());
        json!({ "service": id.to_string(), "client": client, "decisions": pods })
    };
    Ok(pairs.take(MAX_PAIRS).map(render).collect())
}

/// The authorization rules for the pods of exported services, for the federation servers. Long lists are cut.
pub fn reported_access(ir: &Ir) -> BTreeMap<ServiceId, Vec<RouteRule>> {
    let mut room = MAX_RULES;
    let mut reported: BTreeMap<ServiceId, Vec<RouteRule>> = BTreeMap::new();
    let exported: BTreeSet<&ServiceId> = ir.clusterset.exports.keys().map(|id| &id.service).collect();
    let ports = ir.local_ports.iter().filter(|(id, _)| exported.contains(&id.service));
    for (id, port) in ports {
        let rules = reported.entry(id.service.clone()).or_default();
        let targets = port.endpoints();
        for pod in targets.filter_map(|target| ir.workloads.peer(target.address.ip())) {
            for rule in rules_of(&ir.policies.all, &id.service, &pod.labels) {
                if room > 0 && !rules.contains(&rule) {
                    rules.push(rule);
                    room -= 1;
                }
            }
        }
    }
    reported.retain(|_, rules| !rules.is_empty());
    reported
}

fn rules_of(
    access: &SecurityPolicies,
    service: &ServiceId,
    labels: &BTreeMap<String, String>,
) -> Vec<RouteRule> {
    let workload = PolicyTarget::Pod(Some(labels));
    let policies = [
        access.select(&access.rules, &service.namespace, workload),
        access.select_shared(&service.namespace, workload),
    ];
    let policies = policies.into_iter().flatten().flatten();
    let of_policy = |(namespace, name, policy): (&str, &str, &AuthorizationPolicy)| {
        let source = format!("AuthorizationPolicy {namespace}/{name}");
        let dry_run = if policy.is_dry_run { " (dry run)" } else { "" };
        let rule = |clients: &str, conditions: &str, action: String| RouteRule {
            source: cut(&source),
            clients: cut(clients),
            conditions: cut(conditions),
            action,
        };
        if policy.rules.is_empty() && policy.action == PolicyAction::Allow {
            return vec![rule("no client", "no request", format!("allow{dry_run}"))];
        }
        let rules = policy.rules.iter();
        rules
            .map(|one| {
                rule(&one.describe_clients(), &one.describe_requests(), format!("{}{dry_run}", policy.action))
            })
            .collect()
    };
    policies.flat_map(of_policy).collect()
}

fn cut(text: &str) -> String {
    text.chars().take(MAX_TEXT).collect()
}
