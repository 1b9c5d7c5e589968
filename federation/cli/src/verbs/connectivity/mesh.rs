//! The checks `webhook`, `sidecar`, `ambient` and `socket-lb` in one cluster.
//!
//! The webhook ignores the system namespace, so the pods with a proxy run in a namespace of their
//! own. They only send requests to the probe without a proxy. Authorization policies apply at
//! servers, so the experiments need no exception from them.

use std::time::Duration;

use agent_inject::ambient::MODE_LABEL;
use agent_inject::options::EXCLUDE_INBOUND_PORTS;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::Experiment;
use super::site::Site;
use super::verdicts::{self, Outcome, Start, Verdict};
use crate::failure::Failure;
use crate::json::merged;
use crate::kubernetes::{Event, Object, Pod, Service, of_kind};
use crate::setup::Progress;
use crate::setup::checks::Check;
use crate::setup::probes::Probe;
use crate::verbs::probe::{Calls, Connection};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(700);
/// The logs are read for a pod that has not started after this time.
const USUAL_START: Duration = Duration::from_secs(10);
/// The port of the agent's Service for proxies.
const XDS_PORT: u16 = 15_012;
const INJECT_LABEL: &str = "isthmus.dev/inject";

pub(super) async fn test(site: &Site<'_>, progress: &Progress) -> Result<Vec<Experiment>, Failure> {
    let (with_namespace, socket_lb) =
        tokio::try_join!(in_namespace(site, progress), socket_lb(site))?;
    let checks = [Check::Webhook, Check::Sidecar, Check::Ambient]
        .into_iter()
        .zip(with_namespace);
    let checks = checks.chain([(Check::SocketLb, socket_lb)]);
    Ok(checks
        .filter_map(|(check, verdict)| site.result(check, verdict))
        .collect())
}

/// The verdicts of the webhook, the sidecar and the ambient pod.
async fn in_namespace(site: &Site<'_>, progress: &Progress) -> Result<[Verdict; 3], Failure> {
    let checks = [Check::Webhook, Check::Sidecar, Check::Ambient];
    if !checks.into_iter().any(|check| site.runs(check)) {
        return Ok([Verdict::SKIPPED; 3]);
    }

    if let Err(failure) = site.probe.create_namespace(&site.agent).await {
        let verdict = verdicts::without_namespace(site.name.as_str(), failure.cause());
        return Ok(checks.map(|check| {
            if site.runs(check) {
                verdict.clone()
            } else {
                Verdict::SKIPPED
            }
        }));
    }

    let sidecar = site.probe.with_proxy("sidecar", (INJECT_LABEL, "enabled"));
    let ambient = site.probe.with_proxy("ambient", (MODE_LABEL, "ambient"));
    let webhook = webhook(site, &sidecar, progress).await?;
    if webhook.outcome == Outcome::Failed {
        return Ok([webhook, Verdict::SKIPPED, Verdict::SKIPPED]);
    }

    let (sidecar, ambient) = tokio::try_join!(
        through_proxy(site, Check::Sidecar, &sidecar, progress),
        through_proxy(site, Check::Ambient, &ambient, progress)
    )?;
    Ok([webhook, sidecar, ambient])
}

/// Repeats an attempt while its verdict can change. Each kind of obstacle has its own time.
async fn settle(
    progress: &Progress,
    mut attempt: impl AsyncFnMut() -> Result<Verdict, Failure>,
) -> Result<Verdict, Failure> {
    let started = Instant::now();
    let mut since = Instant::now();
    let mut obstacle = None;

    loop {
        let verdict = attempt().await?;
        if verdict.next != obstacle {
            since = Instant::now();
            obstacle = verdict.next.clone();
        }

        if !verdict.can_change(since.elapsed(), progress.timeout)
            || started.elapsed() >= progress.timeout
        {
            return Ok(verdict);
        }

        sleep(POLL_INTERVAL).await;
    }
}

/// Only the agent rejects this annotation, so the result does not depend on the admission checks
/// that follow.
async fn webhook(site: &Site<'_>, probe: &Probe, progress: &Progress) -> Result<Verdict, Failure> {
    if !site.runs(Check::Webhook) {
        return Ok(Verdict::SKIPPED);
    }

    let metadata = json!({"name": probe.name(), "annotations": {EXCLUDE_INBOUND_PORTS: "invalid"}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata});
    let pod = merged([&probe.template(&site.agent), &pod]).to_string();

    settle(progress, async || {
        let create = ["create", "--dry-run=server", "--validate=false", "-f", "-"];
        let rejection = probe.cluster.run_with(&create, &pod).await.err();
        Ok(verdicts::webhook(
            site.name.as_str(),
            webhook_port(site),
            rejection.as_ref().map(Failure::cause),
        ))
    })
    .await
}

fn webhook_port<'a>(site: &'a Site<'_>) -> &'a str {
    site.setting("webhook")
        .and_then(|address| address.rsplit_once(':'))
        .map_or("", |(_, port)| port)
}

async fn through_proxy(
    site: &Site<'_>,
    check: Check,
    probe: &Probe,
    progress: &Progress,
) -> Result<Verdict, Failure> {
    if !site.runs(check) {
        return Ok(Verdict::SKIPPED);
    }

    probe.create(&site.agent).await?;

    let cluster = site.name.as_str();

    let started = Instant::now();
    let verdict = settle(progress, async || {
        let objects = probe.cluster.get(&["pods,events"]).await?;
        let pods: Vec<Pod> = of_kind(&objects, "Pod")?;
        let events: Vec<Event> = of_kind(&objects, "Event")?;
        let pod = pods.iter().find(|pod| pod.name().starts_with(probe.name()));
        let subject = pod.map_or_else(|| probe.name(), Pod::name);

        // The names of Events end with their time.
        let warning = events
            .iter()
            .rfind(|event| event.r#type == "Warning" && event.involved_object.name == subject);

        let log = match pod {
            Some(pod) if started.elapsed() >= USUAL_START => logs(probe, check, pod).await,
            _ => String::new(),
        };
        let warning = warning.map_or("", |event| &event.message);

        Ok(verdicts::start(&Start {
            cluster,
            check,
            webhook_port: webhook_port(site),
            pod,
            warning,
            log: &log,
        }))
    })
    .await?;

    if verdict.outcome != Outcome::Passed {
        return Ok(verdict);
    }

    let service = site
        .probe
        .cluster
        .find::<Service>("service", site.probe.name())
        .await?
        .unwrap_or_default();

    let target = [service.spec.cluster_ip];
    settle(progress, async || {
        let calls: Vec<Calls> = probe.run(&["call", "--wait", "3"], &target).await?;
        let Some(error) = calls
            .into_iter()
            .find_map(|calls| calls.dns.error.or(calls.tcp.error))
        else {
            return Ok(Verdict::PASSED);
        };

        let rules = if check == Check::Sidecar {
            mesh_wide_rules(site).await
        } else {
            Vec::new()
        };
        Ok(verdicts::failed_call(cluster, check, &error, &rules))
    })
    .await
}

/// The logs of the container that holds up the pod, and of the component that redirects connections
/// on its node.
async fn logs(probe: &Probe, check: Check, pod: &Pod) -> String {
    let Some(container) = verdicts::blocking_container(pod) else {
        return String::new();
    };

    let own = [
        "logs",
        pod.name(),
        "--container",
        &container.name,
        "--tail=20",
    ];

    let mut log = probe.cluster.run(&own).await.unwrap_or_default();
    let component = if check == Check::Sidecar {
        "isthmus-capture"
    } else {
        "isthmus-node"
    };

    let selector = format!("--selector=app.kubernetes.io/name={component}");
    let node = format!("--field-selector=spec.nodeName={}", pod.spec.node_name);

    for daemon in probe
        .cluster
        .list::<Object>(&["pods", "--all-namespaces", &selector, &node])
        .await
        .unwrap_or_default()
    {
        let namespace = format!("--namespace={}", daemon.namespace());
        log += &probe
            .cluster
            .run(&["logs", &namespace, daemon.name(), "--since=1m", "--tail=20"])
            .await
            .unwrap_or_default();
    }

    log
}

/// The `spec` of a Sidecar, a DestinationRule or an EnvoyFilter.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RuleSpec {
    workload_selector: Option<IgnoredAny>,
}

/// The resources in root namespaces that can change the outbound connections of each sidecar.
async fn mesh_wide_rules(site: &Site<'_>) -> Vec<String> {
    let mut roots: Vec<String> = site
        .setting("root_namespaces")
        .and_then(|list| serde_json::from_str(list).ok())
        .unwrap_or_default();
    roots.push(site.probe.cluster.namespace.clone());
    let mut rules = Vec::new();

    // One missing CRD would hide the other kinds in a common request.
    for kind in ["sidecars", "destinationrules", "envoyfilters"] {
        let all = [&format!("{kind}.networking.istio.io"), "--all-namespaces"];
        let found = site.probe.cluster.list::<Object<RuleSpec>>(&all).await;
        for rule in found.unwrap_or_default() {
            let is_in_root = roots.iter().any(|root| root == rule.namespace());
            if is_in_root && rule.spec.workload_selector.is_none() {
                rules.push(format!("{} {}", rule.kind, rule.key()));
            }
        }
    }

    rules
}

/// A socket load balancer changes the sockets of all pods, so the probe without a proxy shows it.
/// The Service of the agent is old enough for each node to know it.
async fn socket_lb(site: &Site<'_>) -> Result<Verdict, Failure> {
    let (true, Ok(address)) = (site.runs(Check::SocketLb), site.agent_address.parse()) else {
        return Ok(Verdict::SKIPPED);
    };

    let service = std::net::SocketAddr::new(address, XDS_PORT);
    let connections: Vec<Connection> = site.probe.run(&["connect"], &[service.to_string()]).await?;
    Ok(verdicts::socket_lb(
        site.name.as_str(),
        service,
        &connections.into_iter().next().unwrap_or_default(),
    ))
}
