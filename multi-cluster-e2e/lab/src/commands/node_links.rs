//! `node-links` (hidden): the links of a kind lab, on one of its nodes. `deploy/kind/wan.sh` starts
//! it on each node.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use federation_model::ClusterId;
use multi_cluster_e2e_lab::control::{self, ControlServer, Request};
use multi_cluster_e2e_lab::layout::remove_all;
use multi_cluster_e2e_lab::wan::{Wan, WanSpec};

use super::print;
use super::supervise::READY;

#[derive(Debug, clap::Args)]
pub(crate) struct NodeLinks {
    /// The cluster of this node.
    #[arg(long)]
    cluster: ClusterId,
    /// The interface that leads to the other nodes.
    #[arg(long, default_value = "eth0")]
    interface: String,
    /// An address of a node. Repeat it for all nodes of all clusters.
    #[arg(long, value_name = "CLUSTER=IP", value_parser = parse_node)]
    node: Vec<(ClusterId, IpAddr)>,
    /// The links, as for `up`.
    #[arg(long)]
    wan: WanSpec,
    /// The socket for `link --socket`. A process that already listens there is stopped.
    #[arg(long)]
    socket: PathBuf,
}

fn parse_node(text: &str) -> anyhow::Result<(ClusterId, IpAddr)> {
    let (cluster, address) = text.split_once('=').context("write CLUSTER=IP")?;
    Ok((cluster.parse()?, address.parse()?))
}

/// Runs until a signal arrives or another process takes over.
pub(crate) async fn run(links: &NodeLinks) -> anyhow::Result<ExitCode> {
    let shutdown = federation_kit::signal::shutdown()?;

    // Fails if this process is the first.
    let _ = control::send_to_socket(&links.socket, &Request::Down).await;
    let _ = std::fs::remove_file(&links.socket);
    let wan = Wan::open_on_node(&links.wan, &links.cluster, &links.interface, &links.node)?;
    let control = ControlServer::bind(&links.socket)?;
    print(READY)?;

    let down_request = tokio::select! {
        request = control.run_links(&wan) => Some(request),
        _ = shutdown => None,
    };
    drop(wan);
    remove_all(&links.socket)?;

    if let Some(request) = down_request {
        request.confirm().await;
    }

    Ok(ExitCode::SUCCESS)
}
