//! `/access/NAMESPACE/SERVICE?client=CLIENT`: whether a client is authorized for a service, and
//! why. `/access` answers this for all services, and the clients that it names or else those
//! of the cluster and the gateways of the other clusters. `/client?client=CLIENT` says whether the
//! pods of a local client have a proxy, without which they have no identity of their own.
//!
//! `CLIENT` is `none` (without mTLS), a SPIFFE id, `NAMESPACE/ACCOUNT`,
//! `CLUSTER/NAMESPACE/ACCOUNT`, or `CLUSTER/none` (through the east-west gateway of that cluster).
//! `address` is its IP address, and `tcp` says that it sends no HTTP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use agent_data_plane::ServicePortId;
use agent_ir::{DataPlaneMode, Ir, PortEndpoints};
use agent_policy::{
    AuthorizationPolicy, AuthorizationRule, Decision, Domain, PolicyAction, PolicyTarget, Verdict,
};
use federation_health::measurements::{RouteRule, group_rules};
use federation_model::{ServiceId, SpiffeId, TrustDomain};
use federation_trust::infra::gateway_id;
use serde_json::{Value, json};

use super::MAX_TEXT;
use super::enforcement::{Traffic, decide, decide_without_endpoints};

/// The name of a client without mTLS.
const NONE: &str = "none";
/// Maximum number of pairs of a service port and a client.
const MAX_PAIRS: usize = 100_000;

/// The SPIFFE id of a client; `None` without mTLS.
fn client(ir: &Ir, text: &str) -> Result<Option<SpiffeId>, String> {
    let own = &ir.trust().trust_domain;
    let domains = &ir.trust().cluster_domains;

    let parse = |id: &str| {
        id.parse()
            .map(Some)
            .map_err(|error| format!("{id} is no client: {error}"))
    };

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
        found
            .map(|(domain, _)| domain)
            .ok_or_else(|| format!("there is no cluster {cluster}"))
    };

    match text.split('/').collect::<Vec<_>>().as_slice() {
        [cluster, NONE] if let Ok(domain) = domain(cluster) => Ok(Some(gateway_id(domain))),
        [namespace, account] => id(own, namespace, account),
        [cluster, namespace, account] => id(domain(cluster)?, namespace, account),
        _ => Err(format!(
            "{text:?} is no client: use CLUSTER/NAMESPACE/SERVICE-ACCOUNT, a SPIFFE id, or none"
        )),
    }
}

/// How many pods of a client have a proxy: `all`, `some` or `none`. It is `unknown` for a client of
/// another cluster.
pub(super) fn proxies(ir: &Ir, name: &str) -> Result<Value, String> {
    let proxies = match client(ir, name)? {
        Some(id) if *id.trust_domain() != ir.trust().trust_domain => "unknown",
        Some(id) if ir.has_mesh => {
            let pods = ir.workloads.iter();
            let running = pods.filter(|pod| pod.id == id && !pod.addresses.is_empty());
            let (without, with): (Vec<_>, Vec<_>) =
                running.partition(|pod| pod.mode == DataPlaneMode::Outside);

            // Without pods, the question is about a client that will have a proxy.
            match (with.len(), without.len()) {
                (_, 0) => "all",
                (0, _) => "none",
                _ => "some",
            }
        }
        _ => "none",
    };
    Ok(json!({ "proxies": proxies }))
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
        pods.entry((reason, verdict_name(verdict), enforced_by))
            .or_default()
            .insert(target.address);
    }

    if pods.is_empty()
        && let Some(Decision { verdict, reason }) = decide_without_endpoints(ir, id, client)
    {
        pods.insert((reason, verdict_name(verdict), Some("gateway")), [].into());
    }

    let render = |((reason, verdict, enforced_by), pods): (
        (String, &str, Option<&str>),
        BTreeSet<SocketAddr>,
    )| {
        json!({ "verdict": verdict, "reason": reason, "enforced_by": enforced_by, "pods": pods })
    };
    pods.into_iter().map(render).collect()
}

fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Allowed => "allowed",
        Verdict::Denied => "refused",
        Verdict::Depends => "depends",
    }
}

/// The decisions for one service.
pub(super) fn check(
    ir: &Ir,
    service: &ServiceId,
    name: &str,
    traffic: Traffic<'_>,
) -> Result<Value, String> {
    let client = client(ir, name)?;
    let host = Domain::Cluster.host(service, ir.cluster_domain());

    let ports = ir
        .local_ports
        .iter()
        .filter(|(id, _)| id.service == *service)
        .map(|(id, port)| {
            let pods = decisions(ir, port, id, client.as_ref(), traffic);
            json!({ "port": id.port, "protocol": port.app.to_string(), "decisions": pods })
        });
    Ok(json!({ "host": host, "client": client, "ports": ports.collect::<Vec<_>>() }))
}

/// The decisions for all services. Without names of clients, for those of the cluster,
/// and for the clients without a proxy in each other cluster.
pub(super) fn matrix(ir: &Ir, names: &[String]) -> Result<Value, String> {
    let mut clients: BTreeSet<Option<SpiffeId>> = names
        .iter()
        .map(|name| client(ir, name))
        .collect::<Result<_, _>>()?;

    if clients.is_empty() {
        let trust = ir.trust();
        let domains = trust.cluster_domains.keys();
        let others = domains.filter(|domain| **domain != trust.trust_domain);
        clients = ir
            .workloads
            .iter()
            .filter(|pod| pod.mode.has_proxy() && !pod.addresses.is_empty())
            .map(|pod| Some(pod.id.clone()))
            .chain([None])
            .chain(others.map(|domain| Some(gateway_id(domain))))
            .collect();
    }

    let pairs = ir
        .local_ports
        .iter()
        .flat_map(|pair| clients.iter().map(move |client| (pair, client)));
    let render = |((id, port), client): ((&ServicePortId, &PortEndpoints), &Option<SpiffeId>)| {
        let pods = decisions(ir, port, id, client.as_ref(), Traffic::default());
        json!({ "service": id.to_string(), "client": client, "decisions": pods })
    };
    Ok(pairs.take(MAX_PAIRS).map(render).collect())
}

/// The authorization rules for the pods of exported services, for the federation servers. Long
/// lists are cut.
pub fn reported_access(ir: &Ir) -> BTreeMap<ServiceId, Vec<RouteRule>> {
    let all = &ir.policies.all;
    let exported: BTreeSet<&ServiceId> =
        ir.clusterset.exports.keys().map(|id| &id.service).collect();
    let mut labels: BTreeMap<&ServiceId, BTreeSet<_>> = BTreeMap::new();

    for (id, port) in ir
        .local_ports
        .iter()
        .filter(|(id, _)| exported.contains(&id.service))
    {
        let pods = port
            .endpoints()
            .filter_map(|target| ir.workloads.at(target.address.ip()));
        labels
            .entry(&id.service)
            .or_default()
            .extend(pods.map(|pod| &*pod.labels));
    }

    let mut rules = Vec::new();
    for (service, labels) in labels {
        let mut seen = BTreeSet::new();
        for workload in labels
            .into_iter()
            .map(|labels| PolicyTarget::Pod(Some(labels)))
        {
            let local = all.select(&all.rules, &service.namespace, workload);
            let shared = all.select_shared(&service.namespace, workload);

            let attached =
                all.in_scope(&all.rules, &service.namespace)
                    .filter(|(namespace, _, policy)| {
                        *namespace == service.namespace.as_str()
                            && policy
                                .selection
                                .services()
                                .iter()
                                .any(|name| name == service.name.as_str())
                    });

            for (namespace, name, policy) in
                local.into_iter().chain(shared).flatten().chain(attached)
            {
                if seen.insert((namespace, name)) {
                    // A policy without rules has one line if it allows nothing.
                    let is_empty = policy.rules.is_empty() && policy.action == PolicyAction::Allow;
                    let lines = policy
                        .rules
                        .iter()
                        .map(Some)
                        .chain(is_empty.then_some(None));

                    rules.extend(lines.map(|rule| {
                        (
                            &service.namespace,
                            (service, (namespace, name, policy, rule)),
                        )
                    }));
                }
            }
        }
    }

    let groups = group_rules(rules).into_iter();
    groups
        .map(|(service, rules)| (service.clone(), rules.into_iter().map(describe).collect()))
        .collect()
}

fn describe(
    (namespace, name, policy, rule): (&str, &str, &AuthorizationPolicy, Option<&AuthorizationRule>),
) -> RouteRule {
    let dry_run = if policy.is_dry_run { " (dry run)" } else { "" };
    RouteRule {
        source: cut(&format!("AuthorizationPolicy {namespace}/{name}")),
        clients: rule.map_or_else(
            || "no client".to_owned(),
            |rule| cut(&rule.describe_clients()),
        ),
        conditions: rule.map_or_else(
            || "no request".to_owned(),
            |rule| cut(&rule.describe_requests()),
        ),
        action: format!("{}{dry_run}", policy.action),
    }
}

fn cut(text: &str) -> String {
    text.chars().take(MAX_TEXT).collect()
}
