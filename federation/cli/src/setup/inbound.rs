//! Waits until the other clusters know how to reach a new one, and lets it only dial out if they
//! cannot connect to it.

mod evidence;

use std::mem::discriminant;
use std::time::Duration;

use federation_model::Cluster;
use serde_json::Value;
use tokio::time::{Instant, sleep};

pub(crate) use self::evidence::unusable_relays;
use self::evidence::{Observation, may_be_starting, may_detect, without_inbound};
use super::checks::{Check, warn};
use super::rollout::{self, Until};
use super::target::{TargetCluster, releases};
use super::{AGENT, GATEWAY, POLL_INTERVAL, abbreviate, problem};
use crate::arguments::ConnectionArgs;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::Failure;
use crate::json::merged;
use crate::kubernetes::Service;
use crate::values::Values;

/// How long an observation must last. Probes, kube-proxy and the controllers of load balancers
/// react within seconds.
const CONFIRMATION: Duration = Duration::from_secs(30);
/// After this time, the command says what it waits for.
const QUIET: Duration = Duration::from_secs(10);

/// Call it when the agents and gateways run with these `values`.
pub(super) async fn establish(
    target: &TargetCluster<'_>,
    connection: &ConnectionArgs,
    values: &Value,
) -> Result<(), Failure> {
    let TargetCluster {
        helm,
        cluster,
        name,
        progress,
        arguments,
        ..
    } = target;

    let chosen = Values::decode(values)?;
    let mut is_inbound = chosen.has_inbound();
    if may_detect(&chosen)
        && !target.with_server
        && !arguments.chart.skipped.contains(&Check::Import)
        && let Some(observed) = detect(target, connection).await?
    {
        warn(&problem(
            format!(
                "{observed}. So {name} joins as with --no-inbound: it only dials out, and needs no load balancer"
            ),
            format!(
                "if {name} should have an inbound address, correct its firewall or load balancer, and run: \
                 isthmus join --context {} --set connectivity.inbound=true",
                cluster.context
            ),
        ));

        let (release, _) = releases(helm, cluster).await?;
        let services: Vec<Service> = cluster.list(&["service", GATEWAY]).await?;
        let detected = without_inbound(target.agent.version.is_some(), &services);
        helm.apply(cluster, &release, &merged([values, &detected]))
            .await?;
        rollout::wait(cluster, AGENT, Until::Replaced, progress).await?;
        is_inbound = false;
    }

    progress
        .retry(async || announce(target, &catalog(connection).await?, is_inbound))
        .await
}

async fn catalog(connection: &ConnectionArgs) -> Result<CatalogView, Failure> {
    Client::connect(connection).await?.catalog(None).await
}

/// What shows that the cluster has no inbound address. `None` leaves an unclear case to the
/// requests at the end of the command.
async fn detect(
    target: &TargetCluster<'_>,
    connection: &ConnectionArgs,
) -> Result<Option<String>, Failure> {
    let TargetCluster {
        cluster,
        name,
        facts,
        progress,
        ..
    } = target;

    let started = Instant::now();
    let mut since = Instant::now();
    let mut last = Observation::Unclear;
    let mut reported = String::new();

    while started.elapsed() < progress.timeout {
        let catalog = progress.retry(async || catalog(connection).await).await?;
        let observation = Observation::new(name, &catalog);
        if discriminant(&observation) != discriminant(&last) {
            since = Instant::now();
        }

        match &observation {
            Observation::Reachable => break,
            Observation::Unclear if since.elapsed() >= CONFIRMATION => break,
            Observation::NoAddress(observed) | Observation::OneWay(observed)
                if since.elapsed() >= QUIET =>
            {
                let services: Vec<Service> = cluster.list(&["service", GATEWAY]).await?;

                // The load balancer of a cloud can need minutes. The decision must still come
                // before the timeout.
                let is_slow = services
                    .iter()
                    .any(|service| may_be_starting(service, facts));

                // Its targets can need longer than any timeout. Without the load balancer, the next
                // attempt would start from the beginning.
                if is_slow
                    && services
                        .iter()
                        .any(|it| !it.balancer_addresses().is_empty())
                {
                    if reported != *observed {
                        progress.step(format_args!(
                            "{observed}; waiting for the load balancer to register the gateways. If \
                             other clusters cannot reach its address, use --no-inbound"
                        ));
                        reported.clone_from(observed);
                    }

                    last = observation;
                    sleep(POLL_INTERVAL).await;
                    continue;
                }

                let patience = if is_slow {
                    progress.timeout * 4 / 5
                } else {
                    Duration::ZERO
                };

                if since.elapsed() >= CONFIRMATION && started.elapsed() >= patience {
                    let observed = format!("for {} s, {observed}", since.elapsed().as_secs());
                    return Ok(Some(observed));
                }

                if reported != *observed {
                    let seconds = patience.max(CONFIRMATION).as_secs();
                    let reason = if is_slow {
                        ", because its load balancer may be starting"
                    } else {
                        ""
                    };

                    progress.step(format_args!(
                        "{observed}; waiting up to {seconds} s before applying --no-inbound{reason}"
                    ));
                    reported.clone_from(observed);
                }
            }
            _ => {}
        }

        last = observation;
        sleep(POLL_INTERVAL).await;
    }

    Ok(None)
}

/// Prints how other clusters reach the cluster. Fails until the catalog agrees with its values.
fn announce(
    target: &TargetCluster<'_>,
    catalog: &CatalogView,
    is_inbound: bool,
) -> Result<(), Failure> {
    let TargetCluster { name, progress, .. } = target;
    let registered = catalog.view.clusters.get(name);

    let is_current = |it: &&Cluster| it.has_no_inbound() != is_inbound;
    let Some(registered) = registered.filter(is_current) else {
        let next = format!("{} logs deployment/{AGENT}", target.cluster.kubectl_text());
        return Err(problem(
            format!("the agent of {name} has not registered at the federation servers"),
            next,
        ));
    };

    let addresses = registered.gateway_host_ports();

    if !is_inbound {
        progress.step(format_args!(
            "{name} has no inbound address, so its gateways dial out"
        ));
    } else if addresses.is_empty() {
        let without = if target.with_server {
            ""
        } else {
            "; if the cluster has no inbound address, use --no-inbound"
        };

        return Err(problem(
            format!("the Service {GATEWAY} in {name} has no address for other clusters"),
            format!(
                "install a load balancer controller, or use --set gateway.service.type=NodePort{without}"
            ),
        ));
    } else {
        progress.step(format_args!(
            "other clusters reach {name} at {}",
            abbreviate(&addresses)
        ));
    }

    Ok(())
}
