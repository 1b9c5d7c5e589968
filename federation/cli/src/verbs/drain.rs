//! `drain` and `undrain`: moves traffic away from a cluster or gateway, and back.

use std::net::SocketAddr;
use std::time::Duration;

use federation_api::federation::DrainRequest;
use federation_model::{Cluster, ClusterId, FederationView, Gateway, Traffic};
use serde::Serialize;

use crate::arguments::DrainTarget;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::Report;

/// How often the progress is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A drain or undrain.
#[derive(Debug, Clone, Copy)]
pub struct Options<'a> {
    /// The cluster to drain.
    pub cluster: &'a ClusterId,
    /// Drains this gateway only.
    pub gateway: Option<SocketAddr>,
    /// Target share of the normal traffic.
    pub traffic: Traffic,
    /// Duration in seconds.
    pub over: u64,
    /// Whether to drain the only exporter of a service.
    pub force: bool,
    /// Whether to return before the target is reached.
    pub detach: bool,
}

/// Traffic of a cluster or gateway after a drain or undrain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DrainStatus {
    /// Name of the cluster.
    pub cluster: String,
    /// Address of the gateway, if only one is drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<SocketAddr>,
    /// Current share of the normal traffic, in percent.
    pub percent: u8,
    /// Revision that contains the request.
    pub revision: u64,
}

/// Finds the cluster of a drain target, and the gateway if the target is one.
pub async fn resolve(
    client: &Client,
    target: DrainTarget,
) -> Result<(ClusterId, Option<SocketAddr>), Failure> {
    match target {
        DrainTarget::Cluster(cluster) => Ok((cluster, None)),
        DrainTarget::ClusterGateway(cluster, address) => Ok((cluster, Some(address))),
        DrainTarget::Gateway(address) => {
            Ok((owner(&client.catalog(None).await?.view, address)?, Some(address)))
        }
    }
}

/// The cluster with a gateway at `address`.
///
/// # Errors
/// When no cluster has the address, or when it is a private one and several clusters have it.
pub fn owner(view: &FederationView, address: SocketAddr) -> Result<ClusterId, Failure> {
    let is_at = |gateway: &Gateway| gateway.address == address;
    let owners: Vec<&Cluster> = view.clusters.values().filter(|it| it.all_gateways().any(is_at)).collect();
    match owners.as_slice() {
        [] => Err(Failure::new(Kind::NotFound, format!("no cluster has a gateway at {address}"))
            .hint("list gateways: isthmus clusters")),
        [first, second, ..] if owners.iter().any(|it| it.private_gateways().iter().any(is_at)) => {
            Err(Failure::new(
                Kind::Usage,
                format!("{} and {} both have a gateway at {address}", first.id, second.id),
            )
            .hint(format!("name the cluster, for example: {}/{address}", first.id)))
        }
        [first, ..] => Ok(first.id.clone()),
    }
}

/// Starts a drain or undrain. Unless detached, waits for its end and prints progress to standard error.
pub async fn drain(client: &Client, options: Options<'_>) -> Result<DrainStatus, Failure> {
    let Options { cluster, gateway, traffic, over, force, detach } = options;
    let request = DrainRequest {
        cluster: cluster.to_string(),
        percent: u32::from(traffic.get()),
        over_seconds: over,
        force,
        gateway: gateway.map(|gateway| gateway.to_string()).unwrap_or_default(),
    };
    let revision = client.call(client.admin.drain(&request)).await?.revision;
    let mut printed = None;
    loop {
        let view = client.catalog(None).await?.view;
        let Some(found) = view.clusters.get(cluster) else {
            let cause = format!("cluster {cluster} was removed during the drain");
            return Err(Failure::new(Kind::NotFound, cause));
        };
        let current = gateway.map_or(found.traffic, |gateway| {
            found.gateway_traffic.get(&gateway).copied().unwrap_or_default()
        });
        let status = DrainStatus { cluster: cluster.to_string(), gateway, percent: current.get(), revision };
        if detach || current == traffic {
            return Ok(status);
        }
        if printed.replace(current) != Some(current) {
            eprint!("{}", status.to_text());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Report for DrainStatus {
    fn to_text(&self) -> String {
        let target = match self.gateway {
            None => format!("cluster {}", self.cluster),
            Some(gateway) => format!("gateway {gateway} of cluster {}", self.cluster),
        };
        match self.percent {
            0 => format!("{target} is drained; open connections may continue\n"),
            100 => format!("{target} receives its normal traffic\n"),
            percent => format!("{target} receives {percent} % of its normal traffic\n"),
        }
    }
}
