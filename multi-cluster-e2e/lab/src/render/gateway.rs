//! `gateway.toml` of a cluster's gateway.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::Serialize;

use crate::layout::Layout;
use crate::topology::LabCluster;

#[derive(Serialize)]
struct GatewayConfig {
    name: String,
    agent: String,
    data_dir: PathBuf,
    listen: SocketAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    internal_listen: Option<SocketAddr>,
    http_listen: SocketAddr,
    egress: Egress,
}

#[derive(Serialize)]
struct Egress {
    enabled: bool,
}

/// Renders the gateway configuration of one cluster.
pub fn gateway_toml(layout: &Layout, cluster: &LabCluster) -> anyhow::Result<String> {
    Ok(toml::to_string(&GatewayConfig {
        name: cluster.gateway_name(),
        agent: format!("unix:{}", cluster.agent_socket.display()),
        data_dir: layout.cluster(cluster.id.as_str()).join("gateway-data"),
        listen: cluster.gateway,
        internal_listen: cluster
            .connectivity
            .as_ref()
            .map(|connectivity| connectivity.internal),
        http_listen: cluster.gateway_http,
        egress: Egress { enabled: true },
    })?)
}
