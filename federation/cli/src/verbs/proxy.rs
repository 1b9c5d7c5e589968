//! `proxy`: the Envoys of a cluster and their configuration.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::arguments::{Format, PodArgs, ProxyCommand, Section};
use crate::failure::{Failure, Kind};
use crate::kubectl::{self, ForwardedPort};
use crate::output::{Report, Table, format_age, print, write};

/// The port of Envoy's admin interface, on the loopback interface of the pod.
const ADMIN_PORT: u16 = 15_000;

/// Runs a subcommand.
pub async fn run(command: ProxyCommand, output: Format) -> Result<(), Failure> {
    match command {
        ProxyCommand::Status { cluster } => {
            print(&status(&kubectl::Agent::new(&cluster)).await?, output)
        }
        ProxyCommand::Config { pod, section } => {
            let path = match section {
                None => "/config_dump?include_eds",
                Some(Section::Clusters) => "/config_dump?resource=dynamic_active_clusters",
                Some(Section::Listeners) => "/config_dump?resource=dynamic_listeners",
                Some(Section::Routes) => "/config_dump?resource=dynamic_route_configs",
                Some(Section::Endpoints) => "/clusters?format=json",
                Some(Section::Secrets) => "/certs",
            };

            let admin = admin(&pod).await?;
            write(
                request(reqwest::Method::GET, &admin, path)
                    .await?
                    .as_bytes(),
            )
        }
        ProxyCommand::LogLevel { pod, level } => {
            let admin = admin(&pod).await?;
            request(
                reqwest::Method::POST,
                &admin,
                &format!("/logging?level={level}"),
            )
            .await?;

            write(
                format!(
                    "The log level of {}/{} is {level}\n",
                    pod.namespace, pod.pod
                )
                .as_bytes(),
            )
        }
    }
}

/// The Envoys of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Proxies {
    /// Connected Envoys and node proxies.
    pub proxies: Vec<Proxy>,
    /// Running pods (`namespace/pod`) that are labeled for a sidecar but have none.
    pub pods_without_sidecar: Vec<String>,
    /// Ambient pods that joined while they were running.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ambient_pods_to_replace: Vec<String>,
    /// The replicas of the agent.
    pub agents: Vec<Agent>,
}

/// One replica of the agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Agent {
    /// The name of its pod.
    pub name: String,
    /// `leader`, `unconfirmed_leader` or `follower`.
    pub role: String,
    /// Whether it leads, or is connected to the leader.
    pub reaches_leader: bool,
    /// Number of its Envoys.
    pub proxies: usize,
}

/// One Envoy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proxy {
    /// `namespace/pod`, or its node id.
    #[serde(alias = "node")]
    pub name: String,
    /// The pod of the agent that it is connected to.
    #[serde(default)]
    pub agent: String,
    /// The version of Envoy, if known.
    #[serde(default)]
    pub version: Option<String>,
    /// Whether it has accepted the current configuration.
    #[serde(default)]
    pub synced: bool,
    /// For how long it has been connected to the agent.
    #[serde(default)]
    pub connected_seconds: u64,
    /// Number of rejected updates.
    pub rejected: u64,
    /// The last rejection.
    pub last_error: Option<String>,
}

#[derive(Deserialize)]
struct AgentStatus {
    xds: Vec<Proxy>,
    #[serde(default)]
    ambient_pods_to_replace: Vec<String>,
    kubernetes: KubernetesStatus,
    replica: Option<ReplicaStatus>,
}

#[derive(Deserialize)]
struct ReplicaStatus {
    role: String,
    reaches_leader: bool,
}

#[derive(Deserialize)]
struct KubernetesStatus {
    #[serde(default)]
    pods_without_sidecar: Vec<String>,
}

/// Asks all replicas of the cluster's agent.
pub(super) async fn status(agent: &kubectl::Agent<'_>) -> Result<Proxies, Failure> {
    let mut all = Proxies {
        proxies: Vec::new(),
        pods_without_sidecar: Vec::new(),
        ambient_pods_to_replace: Vec::new(),
        agents: Vec::new(),
    };

    for (name, page) in agent.pages("status").await? {
        let AgentStatus {
            xds,
            ambient_pods_to_replace,
            kubernetes,
            replica,
        } = serde_json::from_str(&page).map_err(|error| other_version(&error))?;

        let alone = || ReplicaStatus {
            role: "leader".to_owned(),
            reaches_leader: true,
        };
        let ReplicaStatus {
            role,
            reaches_leader,
        } = replica.unwrap_or_else(alone);

        if role != "follower" {
            all.pods_without_sidecar = kubernetes.pods_without_sidecar;
            all.ambient_pods_to_replace = ambient_pods_to_replace;
        }

        all.agents.push(Agent {
            name: name.clone(),
            role,
            reaches_leader,
            proxies: xds.len(),
        });

        all.proxies.extend(xds.into_iter().map(|proxy| Proxy {
            agent: name.clone(),
            ..proxy
        }));
    }

    all.proxies.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

pub(super) fn other_version(error: &serde_json::Error) -> Failure {
    Failure::new(
        Kind::Refused,
        format!("the agent has another version: {error}"),
    )
}

async fn admin(pod: &PodArgs) -> Result<ForwardedPort, Failure> {
    kubectl::forward(pod.context.as_deref(), &pod.namespace, &pod.pod, ADMIN_PORT).await
}

async fn request(
    method: reqwest::Method,
    admin: &ForwardedPort,
    path: &str,
) -> Result<String, Failure> {
    let failed = |error: reqwest::Error| {
        Failure::new(
            Kind::Unreachable,
            format!("the pod has no sidecar, or it does not respond: {error}"),
        )
    };

    let client = reqwest::Client::builder()
        .no_proxy()
        .build()
        .map_err(failed)?;
    let response = client
        .request(method, format!("http://{}{path}", admin.address))
        .send()
        .await;

    response
        .and_then(reqwest::Response::error_for_status)
        .map_err(failed)?
        .text()
        .await
        .map_err(failed)
}

impl Report for Proxies {
    fn to_text(&self) -> String {
        let mut table = Table::new(&[
            "PROXY",
            "VERSION",
            "SYNCED",
            "CONNECTED",
            "REJECTED",
            "LAST ERROR",
        ]);

        for proxy in &self.proxies {
            table.row([
                proxy.name.clone(),
                proxy.version.clone().unwrap_or_default(),
                if proxy.synced { "yes" } else { "no" }.to_owned(),
                format_age(proxy.connected_seconds * 1_000),
                proxy.rejected.to_string(),
                proxy.last_error.clone().unwrap_or_default(),
            ]);
        }

        let mut agents = Table::new(&["AGENT", "ROLE", "PROXIES"]);
        for Agent {
            name,
            role,
            reaches_leader,
            proxies,
        } in &self.agents
        {
            let role = if *reaches_leader {
                role.replace('_', " ")
            } else {
                format!("{role}, reaches no leader")
            };
            agents.row([name.clone(), role, proxies.to_string()]);
        }

        let mut text = format!("{}\n{}", table.to_text(), agents.to_text());
        for pod in &self.ambient_pods_to_replace {
            text += &format!(
                "{pod} joined ambient mode while it was running, so its earlier connections have no mTLS and no policies: replace it\n"
            );
        }

        for pod in &self.pods_without_sidecar {
            // Writing to a String cannot fail.
            let _ = writeln!(
                text,
                "{pod} has no sidecar, because it started before it was labeled: restart it"
            );
        }

        text
    }
}
