//! The measured clusterset: three servers and `south` in a lab, `east` and `west` with API servers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use anyhow::Context;
use multi_cluster_e2e_kube::{ApiServer, Objects, Options, crds};
use multi_cluster_e2e_lab::envoy::{self, EnvoySpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::topology::LabEnvoy;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};

use super::services::{NAMESPACE, Service};
use super::{agent, create_services};

/// Maximum time until the Envoy is ready.
const ENVOY_READY: Duration = Duration::from_secs(60);

/// The running processes.
pub(super) struct Clusterset {
    lab: Arc<Lab>,
    /// API server of the importing cluster.
    pub(super) east: ApiServer,
    west: ApiServer,
    /// Objects of the exporting cluster.
    pub(super) west_objects: Objects,
    agents: Vec<SocketAddr>,
    envoy_admin: SocketAddr,
}

impl Clusterset {
    /// Starts all processes, and creates the namespace in both API servers.
    pub(super) async fn start() -> anyhow::Result<Self> {
        eprintln!("starting two API servers, three federation servers, three agents and an Envoy");
        let (east, west) = tokio::try_join!(
            ApiServer::start(Options::default()),
            ApiServer::start(Options::default())
        )?;

        for cluster in [&east, &west] {
            cluster.install_crds(&crds::ours()?).await?;
            cluster.objects().await?.create_namespace(NAMESPACE).await?;
        }

        // The endpoint of all imports. No gateway runs at that address.
        let gateway = Service::gateway();
        create_services(&east.objects().await?, &[gateway]).await?;

        let south = vec!["south".parse()?];
        let spec = LabSpec {
            clusters: south,
            ports: PortChoice::Random,
            ..LabSpec::default()
        };

        let lab = Lab::temporary(spec).await?;
        let started = start_agents(&lab, &east, &west).await;

        let (agents, envoy_admin) = match started {
            Ok(started) => started,
            Err(error) => {
                let error = with_logs(&lab, &error);
                lab.down().await?;
                return Err(error);
            }
        };

        let west_objects = west.objects().await?;
        Ok(Self {
            lab,
            east,
            west,
            west_objects,
            agents,
            envoy_admin,
        })
    }

    /// Stops all processes.
    pub(super) async fn stop(self) -> anyhow::Result<()> {
        self.lab.down().await?;
        self.east.stop().await;
        self.west.stop().await;
        Ok(())
    }

    /// Address of the admin interface of the Envoy in `east`.
    pub(super) fn envoy_admin(&self) -> SocketAddr {
        self.envoy_admin
    }

    /// Waits until the agents have written all objects.
    pub(super) async fn wait_idle(&self, timeout: Duration) -> anyhow::Result<()> {
        for agent in &self.agents {
            let check = || async {
                let status = self.lab.observer().status(*agent).await?;
                let controller = status.pointer("/kubernetes/controller/status");
                let is_zero =
                    |field| controller.and_then(|status| status.get(field)?.as_u64()) == Some(0);
                let idle = is_zero("pending") && is_zero("in_flight");

                Ok(if idle {
                    Condition::Met(())
                } else {
                    Condition::NotMet(format!("{controller:?}"))
                })
            };

            wait_until("an agent to be idle", timeout, check).await?;
        }

        Ok(())
    }

    /// How often the controllers of both agents have compared the objects of all services.
    pub(super) async fn full_passes(&self) -> anyhow::Result<f64> {
        let mut passes = 0.0;
        for agent in &self.agents {
            let metrics = self.lab.observer().get(*agent, "/metrics").await?;
            let counter = metrics
                .lines()
                .find_map(|line| line.strip_prefix("isthmus_agent_apply_full_passes_total "));
            passes += counter.map_or(Ok(f64::NAN), str::parse)?;
        }

        Ok(passes)
    }

    /// Adds the last log lines of the agents to an error.
    pub(super) fn with_logs(&self, error: &anyhow::Error) -> anyhow::Error {
        with_logs(&self.lab, error)
    }

    /// Exports the same services in `south`.
    pub(super) fn export_in_south(&self, services: &[Service]) -> anyhow::Result<()> {
        let namespace =
            format!("apiVersion: v1\nkind: Namespace\nmetadata: {{name: {NAMESPACE}}}\n");
        self.lab
            .save_manifest_text("south", "bench.yaml", &namespace)?;

        services.iter().try_for_each(|service| {
            self.lab.save_manifest_text(
                "south",
                &format!("bench-{}.yaml", service.name),
                &service.south_yaml(),
            )
        })
    }
}

fn with_logs(lab: &Lab, error: &anyhow::Error) -> anyhow::Error {
    let tails = ["east-agent", "west-agent"]
        .map(|name| format!("last log lines of {name}:\n{}", lab.log_tail(name)));
    anyhow::anyhow!("{error:#}\n{}", tails.join("\n"))
}

/// Starts the agents of `east` and `west`, and an Envoy in `east`. Returns the HTTP addresses of
/// the agents and the admin address of the Envoy.
async fn start_agents(
    lab: &Lab,
    east: &ApiServer,
    west: &ApiServer,
) -> anyhow::Result<(Vec<SocketAddr>, SocketAddr)> {
    let mut ports = Ports::new(PortChoice::Random);
    let mut clusters = Vec::new();
    for (name, api) in [("east", east), ("west", west)] {
        clusters.push(agent::launch(lab, &mut ports, name, api, "").await?);
    }

    for cluster in &clusters {
        lab.wait_ready(&cluster.agent_name(), cluster.agent_http)
            .await?;
    }

    let east = clusters.first().context("there is no cluster")?;
    let ip = east.agent_http.ip();
    let addresses = LabEnvoy {
        inbound: None,
        outbound: ports.pick(ip, 0)?,
        admin: ports.pick(ip, 0)?,
    };

    let meta = NodeMeta {
        outbound: Some(addresses.outbound),
        ..NodeMeta::default()
    };

    let spec = EnvoySpec {
        name: east.envoy_name(),
        admin: addresses.admin,
        meta,
        protocol: XdsProtocol::Delta,
    };

    envoy::start(lab, east, spec)?;
    let check = || async {
        Ok(Condition::from_result(
            lab.observer().get(addresses.admin, "/ready").await,
        ))
    };

    wait_until("the Envoy of east to be ready", ENVOY_READY, check).await?;
    Ok((
        clusters.iter().map(|cluster| cluster.agent_http).collect(),
        addresses.admin,
    ))
}
