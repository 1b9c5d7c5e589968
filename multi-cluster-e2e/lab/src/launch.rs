//! Starts a lab in order: CA, servers, join tokens, agents and backends, gateways, Envoys. Each
//! step waits until the next one can start, and the last step waits until the example commands
//! work.

mod first_calls;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::ca::write_secret;
use crate::lab::{Lab, Progress};
use crate::layout::create_private_dir;
use crate::plan::LabSpec;
use crate::ports::{PortChoice, Ports};
use crate::render::agent::{agent_toml, system_name_servers};
use crate::render::gateway::gateway_toml;
use crate::render::manifests::{PodEntry, ServiceManifest, common_files, sample_files};
use crate::render::prometheus::prometheus_yml;
use crate::render::server::server_toml;
use crate::state::write_atomically;
use crate::topology::{LabCluster, Trust};
use crate::{ca, envoy};

/// Lifetime of a join token. The agents use theirs at once.
const TOKEN_SECONDS: u64 = 600;
/// The number of the pod that [`add_exporter`] adds to a cluster, after those of the samples.
const ADDED_POD: u8 = 97;

/// Starts all processes of a lab.
pub(crate) async fn start_all(
    lab: &Lab,
    spec: &LabSpec,
    progress: &Progress,
) -> anyhow::Result<()> {
    let topology = lab.topology();
    let environment = |cluster: &LabCluster| {
        spec.environment
            .get(&cluster.id)
            .map_or(&[][..], Vec::as_slice)
    };
    create_private_dir(&lab.layout().root().join("logs"))?;
    lab.save()?;
    write_atomically(
        &lab.layout().prometheus(),
        prometheus_yml(topology).as_bytes(),
    )?;
    progress("creating the CA of the clusterset and an operator's certificate");
    match topology.trust {
        Trust::Separate => ca::create(lab.layout(), &topology.clusterset)?,
        Trust::Shared => ca::create_shared(lab.layout(), topology)?,
    }

    let servers = topology.servers.len();
    progress(&format!(
        "starting {servers} federation server{}",
        if servers == 1 { "" } else { "s" }
    ));
    start_servers(lab, &spec.server_environment).await?;
    progress("creating a one-time join token for each cluster");
    create_join_tokens(lab).await?;
    progress(&format!(
        "starting the agents and sample backends of {}",
        cluster_names(lab)
    ));
    for (index, cluster) in topology.clusters.iter().enumerate() {
        write_manifests(lab, cluster, index, spec.samples)?;
        start_sample_backends(lab, cluster)?;

        let config = agent_toml(lab.layout(), topology, cluster, system_name_servers())?;
        let path = cluster_file(lab, cluster, "agent.toml");
        start_daemon(
            lab,
            &cluster.agent_name(),
            "isthmus-agent",
            &path,
            &config,
            environment(cluster),
        )?;
    }
    for cluster in &topology.clusters {
        lab.wait_ready(&cluster.agent_name(), cluster.agent_http)
            .await?;
    }
    progress("starting the gateways");
    for cluster in &topology.clusters {
        let config = gateway_toml(lab.layout(), cluster)?;
        let path = cluster_file(lab, cluster, "gateway.toml");
        start_daemon(
            lab,
            &cluster.gateway_name(),
            "isthmus-gateway",
            &path,
            &config,
            environment(cluster),
        )?;
    }
    for cluster in &topology.clusters {
        lab.wait_ready(&cluster.gateway_name(), cluster.gateway_http)
            .await?;
    }
    if topology
        .clusters
        .iter()
        .any(|cluster| cluster.envoy.is_some())
    {
        progress("starting the Envoys");
        for cluster in &topology.clusters {
            envoy::start_for_cluster(lab, cluster)?;
        }
        for cluster in &topology.clusters {
            envoy::wait_ready(lab, cluster).await?;
        }
    }
    if spec.samples {
        progress("waiting until every cluster can call the services exported to it");
        first_calls::wait_samples_callable(lab).await?;
    }
    lab.save()
}

fn cluster_names(lab: &Lab) -> String {
    lab.cluster_ids()
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

fn cluster_file(lab: &Lab, cluster: &LabCluster, name: &str) -> PathBuf {
    lab.layout().cluster(cluster.id.as_str()).join(name)
}

/// Writes a daemon's configuration and starts it.
fn start_daemon(
    lab: &Lab,
    name: &str,
    program: &str,
    path: &Path,
    config: &str,
    environment: &[(String, String)],
) -> anyhow::Result<()> {
    write_secret(path, config)?;
    let program = lab.binaries().program(program)?;
    let args = vec![OsString::from("--config"), path.into()];
    if environment.is_empty() {
        return lab.launch(name, program, args).map(drop);
    }

    // `env` replaces itself with the daemon, which keeps the pid.
    let variables = environment
        .iter()
        .map(|(key, value)| OsString::from(format!("{key}={value}")));

    lab.launch(
        name,
        "env".into(),
        variables.chain([program.into()]).chain(args).collect(),
    )
    .map(drop)
}

async fn start_servers(lab: &Lab, environment: &[(String, String)]) -> anyhow::Result<()> {
    let topology = lab.topology();
    for server in &topology.servers {
        let dir = lab.layout().server(server.id);
        create_private_dir(&dir)?;

        let config = server_toml(lab.layout(), topology, server)?;
        start_daemon(
            lab,
            &server.name(),
            "isthmus-server",
            &dir.join("server.toml"),
            &config,
            environment,
        )?;
    }

    for server in &topology.servers {
        lab.wait_ready(&server.name(), server.http).await?;
    }

    Ok(())
}

async fn create_join_tokens(lab: &Lab) -> anyhow::Result<()> {
    let operator = lab.operator()?;
    for cluster in &lab.topology().clusters {
        let created = operator.create_token(&cluster.id, TOKEN_SECONDS).await;
        let token = created
            .with_context(|| format!("cannot create a join token for {}", cluster.id))?
            .token;
        create_private_dir(&lab.layout().cluster(cluster.id.as_str()))?;
        write_secret(&cluster_file(lab, cluster, "join-token"), &token)?;
    }

    Ok(())
}

/// Writes the initial manifests, unless the directory exists: then it holds the user's files from
/// an earlier lab.
fn write_manifests(
    lab: &Lab,
    cluster: &LabCluster,
    index: usize,
    samples: bool,
) -> anyhow::Result<()> {
    let kept = cluster.manifests.exists();
    create_private_dir(&cluster.manifests)?;
    if kept {
        return Ok(());
    }

    let files = if samples {
        sample_files(cluster, index, &lab.cluster_ids())
    } else {
        common_files()
    };

    for (name, text) in files {
        let path = cluster.manifests.join(name);
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }

    Ok(())
}

fn start_sample_backends(lab: &Lab, cluster: &LabCluster) -> anyhow::Result<()> {
    for backend in &cluster.backends {
        start_backend(
            lab,
            &backend.name(),
            cluster,
            &backend.service,
            &backend.pod,
            backend.address,
        )?;
    }

    Ok(())
}

/// Starts a sample backend with the process name `name` as the pod `pod` of `service`.
pub fn start_backend(
    lab: &Lab,
    name: &str,
    cluster: &LabCluster,
    service: &str,
    pod: &str,
    listen: SocketAddr,
) -> anyhow::Result<()> {
    lab.launch(
        name,
        lab.binaries().program("isthmus-lab")?,
        backend_args(cluster, service, pod, listen),
    )
    .map(drop)
}

/// The arguments of `isthmus-lab` for a sample backend.
pub(crate) fn backend_args(
    cluster: &LabCluster,
    service: &str,
    pod: &str,
    listen: SocketAddr,
) -> Vec<OsString> {
    let listen = listen.to_string();
    let cluster = cluster.id.as_str();
    let args = [
        "backend",
        "--listen",
        &listen,
        "--cluster",
        cluster,
        "--service",
        service,
        "--pod",
        pod,
    ];

    args.into_iter().map(OsString::from).collect()
}

/// Adds a pod of `service` to a cluster, and exports the service from there to all clusters.
pub fn add_exporter(lab: &Lab, cluster: &str, service: &str) -> anyhow::Result<()> {
    let cluster = lab.cluster(cluster)?;
    let ip = LabCluster::pod_address(cluster.octet, ADDED_POD);
    let address = Ports::new(PortChoice::Random).pick(ip, 0)?;

    let pod = PodEntry {
        name: format!("{service}-1"),
        address,
        ready: true,
    };

    start_backend(
        lab,
        &format!("{}-{}", cluster.id, pod.name),
        cluster,
        service,
        &pod.name,
        address,
    )?;

    lab.save_manifest(
        cluster.id.as_str(),
        &ServiceManifest::exported(cluster, service, pod),
    )
}
