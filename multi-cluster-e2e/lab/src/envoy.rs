//! Runs Envoys that get their configuration from a cluster's agent over xDS.

mod admin;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::time::Duration;

use agent_xds::bootstrap::{self, Bootstrap, XdsProtocol};
use agent_xds::{Inbound, NodeMeta};
use anyhow::{Context, bail};
use federation_kit::grpc::LocalAddr;
use serde_json::{Value, json};

use crate::binaries::Binaries;
use crate::ca::write_secret;
use crate::lab::Lab;
use crate::samples::{GUARDED, NAMESPACE};
use crate::topology::{LabCluster, SERVICE_PORT};
use crate::wait::{Condition, wait_until};

/// How long an Envoy may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// How many xDS updates an Envoy has accepted and rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct XdsCounters {
    /// `update_success` over all subscriptions.
    pub accepted: u64,
    /// `update_rejected` over all subscriptions.
    pub rejected: u64,
}

/// An Envoy to start.
#[derive(Debug, Clone)]
pub struct EnvoySpec {
    /// The process name, which is also the xDS node id.
    pub name: String,
    /// The address of its admin endpoint.
    pub admin: SocketAddr,
    /// The node metadata, which selects its configuration.
    pub meta: NodeMeta,
    /// The xDS protocol variant.
    pub protocol: XdsProtocol,
}

/// Starts the Envoy of a cluster, if it has one. It routes its clients' HTTP requests by the Host
/// header.
pub(crate) fn start_for_cluster(lab: &Lab, cluster: &LabCluster) -> anyhow::Result<()> {
    let Some(envoy) = &cluster.envoy else {
        return Ok(());
    };

    let mut meta = NodeMeta {
        outbound: Some(envoy.outbound),
        namespace: Some(NAMESPACE.parse()?),
        service_account: Some("client".to_owned()),
        ..NodeMeta::default()
    };

    if let Some((listen, pod)) = envoy.inbound.zip(cluster.backends_of("echo").next()) {
        meta.labels = Some(std::sync::Arc::new(
            [("app".to_owned(), GUARDED.to_owned())].into(),
        ));

        meta.inbound.push(Inbound {
            service: GUARDED.parse()?,
            namespace: NAMESPACE.parse()?,
            port: SERVICE_PORT.try_into()?,
            listen,
            backend: pod.address,
        });
    }

    let spec = EnvoySpec {
        name: cluster.envoy_name(),
        admin: envoy.admin,
        meta,
        protocol: XdsProtocol::Delta,
    };
    start(lab, cluster, spec)
}

/// Starts an Envoy that gets its configuration from the agent of `cluster`.
pub fn start(lab: &Lab, cluster: &LabCluster, spec: EnvoySpec) -> anyhow::Result<()> {
    let path = lab
        .layout()
        .cluster(cluster.id.as_str())
        .join(format!("{}.json", spec.name));

    let bootstrap = bootstrap::render(&Bootstrap {
        node_id: spec.name.clone(),
        node_cluster: cluster.id.to_string(),
        meta: spec.meta,
        admin: spec.admin,
        agent: LocalAddr::Unix(cluster.agent_socket.clone()),
        protocol: spec.protocol,
    });

    let socket = lab.layout().envoy_socket(spec.admin);
    let mut bootstrap: Value = serde_json::from_str(&bootstrap)?;
    *bootstrap
        .pointer_mut("/admin/address")
        .context("the bootstrap has no admin address")? = json!({"pipe": {"path": socket}});
    write_secret(&path, &format!("{bootstrap:#}"))?;
    lab.spawn(admin::forward(spec.admin, &socket)?);

    let options = [
        "--disable-hot-restart",
        "--drain-time-s",
        "5",
        "--concurrency",
        "1",
        "--log-level",
        "warning",
        "-c",
    ];

    let mut args: Vec<OsString> = options.into_iter().map(OsString::from).collect();
    args.push(path.into());
    lab.launch(&spec.name, Binaries::envoy()?, args).map(drop)
}

/// Waits until the Envoy of a cluster has received its configuration and listens.
pub(crate) async fn wait_ready(lab: &Lab, cluster: &LabCluster) -> anyhow::Result<()> {
    let Some(envoy) = &cluster.envoy else {
        return Ok(());
    };

    let name = cluster.envoy_name();
    let poll = || async {
        lab.expect_running(&name)?;
        let live = lab.observer().get(envoy.admin, "/ready").await;
        let listening = tokio::net::TcpStream::connect(envoy.outbound).await;
        Ok(Condition::from_result(live.and_then(|_| {
            listening
                .map(drop)
                .context("the outbound listener is not open yet")
        })))
    };

    let waited = wait_until(&format!("{name} to be ready"), READY_TIMEOUT, poll).await;
    waited
        .map(drop)
        .map_err(|error| lab.with_log(&error, &name))
}

/// Reads the xDS counters of a cluster's Envoy.
pub async fn xds_counters(lab: &Lab, cluster: &LabCluster) -> anyhow::Result<XdsCounters> {
    let Some(envoy) = &cluster.envoy else {
        bail!(
            "cluster {} has no Envoy: start the lab with --envoy",
            cluster.id
        )
    };

    let stats = lab
        .observer()
        .get(envoy.admin, "/stats?filter=update_(success|rejected)")
        .await?;
    Ok(sum(&stats))
}

fn sum(stats: &str) -> XdsCounters {
    let mut counters = XdsCounters::default();
    for (name, value) in stats.lines().filter_map(|line| line.split_once(": ")) {
        let value = value.trim().parse().unwrap_or(0);
        if name.ends_with("update_success") {
            counters.accepted += value;
        } else if name.ends_with("update_rejected") {
            counters.rejected += value;
        }
    }

    counters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_summed_over_subscriptions() {
        let stats = "cluster_manager.cds.update_success: 3\ncluster_manager.cds.update_rejected: 0\n\
                     listener_manager.lds.update_success: 2\nsds.default.update_rejected: 1\nother: 9\n";
        assert_eq!(
            sum(stats),
            XdsCounters {
                accepted: 5,
                rejected: 1
            }
        );
    }
}
