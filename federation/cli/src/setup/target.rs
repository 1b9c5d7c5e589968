//! The cluster that `install` or `join` adds: its name, its chart values, and the checks before the
//! first change.

mod name;
mod verify;

use federation_model::{ClusterId, TrustDomain};
use serde_json::{Value, json};

use self::name::choose_name;
use super::balancers::{self, Exposure, Service};
use super::facts::{Facts, check_access};
use super::helm::{Helm, Release, with_defaults};
use super::platforms::{Platform, applicable};
use super::{AGENT, GATEWAY, Progress, SERVER};
use crate::arguments::NewClusterArgs;
use crate::failure::Failure;
use crate::home::{Clusterset, Home};
use crate::json::{Fields, merged, of_kind, without};
use crate::kubectl::Cluster;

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
    pub(crate) given: Value,
    /// Whether it has or gets a federation server.
    pub(crate) with_server: bool,
    /// For the Services whose values do not choose: `--load-balancer`, or the answer to a question.
    exposure: Exposure,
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

impl<'a> TargetCluster<'a> {
    /// `flags` are the values of the flags that only this command has.
    pub(crate) async fn read(
        home: Home,
        arguments: &'a NewClusterArgs,
        adds_server: bool,
        flags: &[Option<Value>],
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

        let (given, facts, (agent, server)) = tokio::try_join!(
            helm.given_values(&arguments.chart),
            Facts::read(&cluster, &version),
            releases(&helm, &cluster)
        )?;

        let common = [
            arguments
                .relay
                .then(|| json!({"connectivity": {"relay": true}})),
            (!arguments.relays.is_empty())
                .then(|| json!({"connectivity": {"relays": arguments.relays}})),
        ];

        let given = merged(
            [&given]
                .into_iter()
                .chain(common.iter().chain(flags).flatten()),
        );

        let known = saved
            .clusters
            .iter()
            .find(|(_, saved)| saved.uid == facts.uid)
            .map(|(name, _)| name.clone());

        let known = known.or_else(|| agent.values.text("/cluster").parse().ok());
        let name = choose_name(
            arguments
                .cluster
                .clone()
                .or_else(|| given.text("/cluster").parse().ok()),
            known,
            &cluster.context,
        )?;

        let platform = Platform::detect(&facts.objects, &arguments.platform);
        progress.step(format_args!(
            "platform of {name}: {}",
            platform.names().join(", ")
        ));

        let with_server = adds_server || server.version.is_some();

        let exposure = Exposure::Internal;
        let mut target = Self {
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
            with_server,
            exposure,
        };

        let has_gateways = target.all_values().is_true("/gateway/enabled");
        let names = [
            with_server.then_some(SERVER),
            has_gateways.then_some(GATEWAY),
        ];

        let services: Vec<_> = names
            .into_iter()
            .flatten()
            .map(|name| target.service(name))
            .collect();

        target.exposure = balancers::choose(
            &services,
            arguments.chart.load_balancer,
            &target.cluster.context,
        )?;
        Ok(target)
    }

    fn service(&self, name: &'static str) -> Service<'_> {
        let release = if name == SERVER {
            &self.server
        } else {
            &self.agent
        };
        Service::new(name, &self.facts, &self.platform, release, &self.given)
    }

    /// The values of a release: those that suit the cluster, those of the first cluster, its own,
    /// and the command line.
    fn values(&self, release: &Release) -> Value {
        let suggested = applicable(
            &merged([&self.facts.values(), &self.platform.values()]),
            release,
        );
        let service = |name| json!({"service": self.service(name).values(self.arguments.chart.load_balancer, self.exposure)});
        let services = json!({"server": service(SERVER), "gateway": service(GATEWAY)});

        merged([
            &suggested,
            &services,
            &self.saved.values,
            &release.values,
            &self.given,
        ])
    }

    /// `servers` are used if the values name none.
    pub(crate) fn agent_values(&self, clusterset: &TrustDomain, servers: &[String]) -> Value {
        let own = json!({"cluster": self.name, "clusterset": clusterset});
        merged([
            &json!({"servers": servers}),
            &without(&self.values(&self.agent), &["server"]),
            &own,
        ])
    }

    pub(crate) fn server_values(&self, clusterset: &TrustDomain) -> Value {
        let own = json!({"clusterset": clusterset, "server": {"enabled": true}, "agent": {"enabled": false}, "gateway": {"enabled": false}});
        merged([&without(&self.values(&self.server), &AGENT_VALUES), &own])
    }

    /// All values of both releases, with the defaults.
    pub(crate) fn all_values(&self) -> Value {
        with_defaults(&merged([
            &self.values(&self.agent),
            &json!({"server": self.values(&self.server).at("/server")}),
        ]))
    }

    /// The Deployment of the agent. Fails if a value is invalid.
    pub(crate) async fn agent_deployment(
        &self,
        clusterset: &TrustDomain,
    ) -> Result<Value, Failure> {
        let server = json!({"server": self.values(&self.server).at("/server")});
        let values = merged([
            &self.agent_values(clusterset, &["unknown:1".to_owned()]),
            &server,
            &json!({"server": {"enabled": false}}),
        ]);

        let objects = self.helm.render(&values, "templates/agent.yaml").await?;
        Ok(of_kind(&objects, "Deployment")
            .next()
            .cloned()
            .unwrap_or_default())
    }

    pub(crate) async fn create_namespace(&self) -> Result<(), Failure> {
        self.cluster.apply(&[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.cluster.namespace}})]).await
    }

    /// Saves the cluster, so that later commands find it, also after an interruption.
    pub(crate) async fn save(&self, clusterset: &TrustDomain) -> Result<(), Failure> {
        let values = self.all_values();
        let save = |all: &mut Clusterset| {
            all.name = clusterset.to_string();
            let saved = all.clusters.entry(self.name.clone()).or_default();
            saved.access = self.cluster.clone();
            saved.uid.clone_from(&self.facts.uid);
            saved.network = self.preflight(&values).network().to_owned();
            saved.pod_ranges = ipnet::IpNet::aggregate(&self.facts.pod_ranges);
        };

        self.home.update(save).await
    }
}
