//! An agent for an API server.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;

use multi_cluster_e2e_kube::ApiServer;
use multi_cluster_e2e_lab::ca::write_secret;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::layout::create_private_dir;
use multi_cluster_e2e_lab::ports::Ports;
use multi_cluster_e2e_lab::topology::LabCluster;

use super::services::NAMESPACE;

/// Port of the gateways, which do not run. It identifies them in the Envoy configuration.
pub(super) const GATEWAY_PORT: u16 = 15_443;
/// Lifetime of join tokens.
const TOKEN_SECONDS: u64 = 600;

/// Starts the agent of a cluster. It joins the servers of the lab, which has the cluster `south`.
/// `options` are added to its configuration.
pub(crate) async fn launch(
    lab: &Lab,
    ports: &mut Ports,
    name: &str,
    api: &ApiServer,
    options: &str,
) -> anyhow::Result<LabCluster> {
    let cluster = plan_cluster(lab, ports, name, lab.cluster("south")?)?;
    let dir = lab.layout().cluster(name);
    create_private_dir(&dir)?;

    let token = lab
        .operator()?
        .create_token(&cluster.id, TOKEN_SECONDS)
        .await?
        .token;

    write_secret(&dir.join("join-token"), &token)?;
    let path = dir.join("agent.toml");
    let config = agent_toml(lab, &cluster, &dir, &api.kubeconfig("admin")?);
    write_secret(&path, &format!("{config}{options}"))?;

    let args = vec![OsString::from("--config"), path.into()];
    lab.launch(
        &cluster.agent_name(),
        lab.binaries().program("isthmus-agent")?,
        args,
    )?;
    Ok(cluster)
}

/// Chooses the addresses of a cluster, on the same IP address as an existing one.
fn plan_cluster(
    lab: &Lab,
    ports: &mut Ports,
    name: &str,
    existing: &LabCluster,
) -> anyhow::Result<LabCluster> {
    let ip = existing.agent_http.ip();
    let mut pick = || ports.pick(ip, 0);

    Ok(LabCluster {
        id: name.parse()?,
        octet: existing.octet,
        manifests: lab.layout().manifests(name),
        dns: pick()?,
        global_dns: None,
        agent_http: pick()?,
        agent_socket: lab.layout().agent_socket(name),
        gateway: SocketAddr::new(ip, GATEWAY_PORT),
        gateway_http: pick()?,
        link_proxy: None,
        connectivity: None,
        envoy: None,
        backends: Vec::new(),
    })
}

fn agent_toml(lab: &Lab, cluster: &LabCluster, dir: &Path, kubeconfig: &Path) -> String {
    let servers: Vec<String> = lab
        .topology()
        .api_addresses()
        .iter()
        .map(ToString::to_string)
        .collect();

    let LabCluster {
        id,
        dns,
        agent_http,
        agent_socket,
        gateway,
        ..
    } = cluster;

    let data = dir.join("data");
    let token = dir.join("join-token");

    format!(
        "cluster = '{id}'\nclusterset = '{}'\ndata_dir = '{}'\nip_families = ['IPv4']\n\
         join.servers = {servers:?}\njoin.token_file = '{}'\n\
         local.listen = 'unix:{}'\ndns.listen = '{dns}'\nhttp.listen = '{agent_http}'\n\
         [source.kubernetes]\nkubeconfig = '{}'\nnamespace = '{NAMESPACE}'\n\
         [[gateways]]\naddress = '{gateway}'\n",
        lab.topology().clusterset,
        data.display(),
        token.display(),
        agent_socket.display(),
        kubeconfig.display(),
    )
}
