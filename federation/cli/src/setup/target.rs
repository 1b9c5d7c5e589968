//! The cluster that `install` or `join` adds: its name, its chart values, and the checks before the
//! first change.

mod layers;
mod name;
mod verify;

use std::path::Path;

use federation_model::{ClusterId, TrustDomain};
use serde_json::{Value, json};

use self::layers::{Layers, ReleaseValues};
use self::name::choose_name;
use super::facts::{Facts, check_access};
use super::helm::{Helm, Release};
use super::platforms::Platform;
use super::server::{Server, own_member};
use super::{AGENT, Progress, SERVER};
use crate::arguments::NewClusterArgs;
use crate::failure::Failure;
use crate::home::{Clusterset, Home, Member};
use crate::json::{merged, only, without};
use crate::kubectl::Cluster;
use crate::kubernetes::{Workload, of_kind};
use crate::values::Values;

/// Values that the release of the server does not use.
pub(crate) const AGENT_VALUES: [&str; 14] = [
    "agent",
    "gateway",
    "sidecars",
    "ingress",
    "dns",
    "globalDns",
    "crds",
    "alerts",
    "dashboards",
    "cluster",
    "servers",
    "localServer",
    "connectivity",
    "httpProxy",
];

/// A cluster, before its installation.
#[derive(Debug)]
pub(crate) struct TargetCluster<'a> {
    pub(crate) arguments: &'a NewClusterArgs,
    pub(crate) progress: Progress,
    pub(crate) home: Home,
    /// The clusterset at the start of the command.
    pub(crate) saved: Clusterset,
    pub(crate) cluster: Cluster,
    pub(crate) name: ClusterId,
    pub(crate) facts: Facts,
    pub(crate) platform: Platform,
    pub(crate) helm: Helm,
    pub(crate) agent: Release,
    pub(crate) server: Release,
    /// The values of the command line.
    pub(crate) given: Values,
    /// The same as JSON, with the values that the CLI does not know.
    pub(crate) given_json: Value,
    /// All values of both releases, with the defaults.
    pub(crate) values: Values,
    /// The server of an earlier run, if it has started.
    pub(crate) installed_server: Option<Member>,
    /// Whether it has or gets a federation server.
    pub(crate) with_server: bool,
    /// Whether it is drained before it registers.
    pub(crate) starts_drained: bool,
    release_values: ReleaseValues,
}

/// What `recover` has found out before it reads the cluster.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// Values that take precedence over those which clusters inherit.
    pub(crate) inherited: Value,
    /// The releases of the agent and of the server.
    pub(crate) releases: Option<(Release, Release)>,
}

/// The releases of the agent and of the server.
pub(crate) async fn releases(
    helm: &Helm,
    cluster: &Cluster,
) -> Result<(Release, Release), Failure> {
    let agent = format!("deployment/{AGENT}");
    let server = format!("statefulset/{SERVER}");
    tokio::try_join!(
        helm.release(cluster, &agent, "isthmus"),
        helm.release(cluster, &server, SERVER)
    )
}

/// The values of `--relay` and `--relays`.
fn relay_values(arguments: &NewClusterArgs) -> Value {
    let mut layers = Vec::new();
    if arguments.relay {
        layers.push(json!({"connectivity": {"relay": true}}));
    }
    if !arguments.relays.is_empty() {
        layers.push(json!({"connectivity": {"relays": arguments.relays}}));
    }
    merged(&layers)
}

/// The name that an earlier run has given to the cluster with this uid.
fn known_name(
    saved: &Clusterset,
    uid: &str,
    agent: &Release,
) -> Result<Option<ClusterId>, Failure> {
    match saved.clusters.iter().find(|(_, saved)| saved.uid == uid) {
        Some((name, _)) => Ok(Some(name.clone())),
        None => Ok(Values::decode(&agent.values)?.cluster.parse().ok()),
    }
}

impl<'a> TargetCluster<'a> {
    /// `flags` are the values of the flags that only this command has.
    pub(crate) async fn read(
        home: Home,
        arguments: &'a NewClusterArgs,
        adds_server: bool,
        flags: &Value,
    ) -> Result<Self, Failure> {
        Self::read_with(home, arguments, adds_server, flags, Known::default()).await
    }

    /// The same for `recover`.
    pub(crate) async fn read_with(
        home: Home,
        arguments: &'a NewClusterArgs,
        adds_server: bool,
        flags: &Value,
        known: Known,
    ) -> Result<Self, Failure> {
        let progress = Progress::new(arguments.chart.timeout);
        let saved = home.load()?;
        let cluster = saved
            .open(
                arguments.context.as_deref(),
                arguments.system_namespace.as_deref(),
            )
            .await?;

        progress.step(format_args!("checking {}", cluster.context));
        let (helm, version) = tokio::try_join!(
            Helm::new(),
            check_access(&cluster, &arguments.chart.skipped)
        )?;

        let Known {
            inherited,
            releases: known_releases,
        } = known;
        let read_releases = async {
            match known_releases {
                Some(releases) => Ok(releases),
                None => releases(&helm, &cluster).await,
            }
        };
        let (given, facts, (agent, server)) = tokio::try_join!(
            helm.given_values(&arguments.chart),
            Facts::read(&cluster, &version),
            read_releases
        )?;

        let given_json = merged([&given, &relay_values(arguments), flags]);
        let given = Values::decode(&given_json)?;
        let wanted = arguments
            .cluster
            .clone()
            .or_else(|| given.cluster.parse().ok());
        let known = known_name(&saved, &facts.uid, &agent)?;
        let name = choose_name(wanted, known, &cluster.context)?;

        let platform = Platform::detect(&facts.objects, &arguments.platform);
        progress.step(format_args!(
            "platform of {name}: {}",
            platform.names().join(", ")
        ));

        let with_server = adds_server || server.version.is_some();
        let layers = Layers {
            facts: &facts,
            platform: &platform,
            inherited: &merged([&saved.values, &inherited]),
            agent: &agent,
            server: &server,
            given: &given_json,
            exposure: arguments.chart.load_balancer,
        };
        let release_values = layers.resolve(with_server, &cluster.context)?;

        Ok(Self {
            values: release_values.decode()?,
            installed_server: own_member(&server.values)?,
            arguments,
            progress,
            home,
            saved,
            cluster,
            name,
            facts,
            platform,
            helm,
            agent,
            server,
            given,
            given_json,
            with_server,
            starts_drained: false,
            release_values,
        })
    }

    /// `servers` are used if the values name none.
    pub(crate) fn agent_values(&self, clusterset: &TrustDomain, servers: &[String]) -> Value {
        let own = json!({"cluster": self.name, "clusterset": clusterset});
        merged([
            &json!({"servers": servers}),
            &without(&self.release_values.agent, &["server"]),
            &own,
        ])
    }

    pub(crate) fn server_values(&self, clusterset: &TrustDomain) -> Value {
        let own = json!({"clusterset": clusterset, "server": {"enabled": true}, "agent": {"enabled": false}, "gateway": {"enabled": false}});
        let ca = self
            .offline_root()
            .map(|_| json!({"server": {"ca": {"intermediate": true}}}));

        merged([
            &without(&self.release_values.server, &AGENT_VALUES),
            &own,
            &ca.unwrap_or_default(),
        ])
    }

    /// The directory with the key of the clusterset CA, if that is offline.
    pub(crate) fn offline_root(&self) -> Option<&Path> {
        self.arguments
            .offline_root
            .as_deref()
            .or(self.saved.offline_root.as_deref())
    }

    /// The Deployment of the agent. Fails if a value is invalid.
    pub(crate) async fn agent_deployment(
        &self,
        clusterset: &TrustDomain,
    ) -> Result<Workload, Failure> {
        let server = only(&self.release_values.server, "server");
        let values = merged([
            &self.agent_values(clusterset, &["unknown:1".to_owned()]),
            &server,
            &json!({"server": {"enabled": false}}),
        ]);

        let objects = self.helm.render(&values, "templates/agent.yaml").await?;
        Ok(of_kind(&objects, "Deployment")?
            .into_iter()
            .next()
            .unwrap_or_default())
    }

    /// The manifests of the server, and of an agent with these `values`.
    pub(crate) async fn manifests(
        &self,
        server: Option<&Server<'_>>,
        values: &Value,
    ) -> Result<String, Failure> {
        let of_agent = self.helm.manifests(&self.cluster, &self.agent, values);
        let Some(server) = server else {
            return of_agent.await;
        };

        let (of_server, of_agent) = tokio::try_join!(server.manifests(), of_agent)?;
        Ok(of_server + &of_agent)
    }

    pub(crate) async fn create_namespace(&self) -> Result<(), Failure> {
        self.cluster.apply(&[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.cluster.namespace}})]).await
    }

    /// Saves the cluster, so that later commands find it, also after an interruption.
    pub(crate) async fn save(&self, clusterset: &TrustDomain) -> Result<(), Failure> {
        let save = |all: &mut Clusterset| {
            all.name = clusterset.to_string();
            let saved = all.clusters.entry(self.name.clone()).or_default();
            saved.access = self.cluster.clone();
            saved.uid.clone_from(&self.facts.uid);
            saved.network = self.preflight().network().to_owned();
            saved.pod_ranges = ipnet::IpNet::aggregate(&self.facts.pod_ranges);
        };

        self.home.update(save).await
    }
}
