//! The cluster that `install` or `join` adds: its name, its chart values, and the checks before the first change.

use federation_model::{ClusterId, TrustDomain};
use serde_json::{Value, json};

use super::facts::{Facts, check_access};
use super::helm::{Helm, Release, with_defaults};
use super::preflight::Preflight;
use super::{AGENT, Progress, SERVER, problem};
use crate::arguments::NewClusterArgs;
use crate::failure::{Failure, Kind};
use crate::home::{Clusterset, Home};
use crate::json::{Fields, merged, of_kind, without};
use crate::kubectl::Cluster;
use crate::verbs::version::VERSION;

/// Values that the release of the server does not use.
pub(crate) const AGENT_VALUES: [&str; 11] = [
    "agent",
    "gateway",
    "sidecars",
    "ingress",
    "dns",
    "crds",
    "alerts",
    "dashboards",
    "cluster",
    "servers",
    "localServer",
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
    pub(crate) helm: Helm,
    pub(crate) agent: Release,
    pub(crate) server: Release,
    /// The values of the command line.
    pub(crate) given: Value,
}

/// The releases of the agent and of the server.
pub(crate) async fn releases(helm: &Helm, cluster: &Cluster) -> Result<(Release, Release), Failure> {
    let (agent, server) = (format!("deployment/{AGENT}"), format!("statefulset/{SERVER}"));
    tokio::try_join!(helm.release(cluster, &agent, "isthmus"), helm.release(cluster, &server, SERVER))
}

impl<'a> TargetCluster<'a> {
    pub(crate) async fn read(home: Home, arguments: &'a NewClusterArgs) -> Result<Self, Failure> {
        let (progress, saved) = (Progress::new(arguments.chart.timeout), home.load()?);
        let cluster = saved.open(arguments.context.as_deref(), arguments.system_namespace.as_deref()).await?;
        progress.step(format_args!("checking {}", cluster.context));
        let (helm, ()) = tokio::try_join!(Helm::new(), check_access(&cluster))?;
        let (given, facts, (agent, server)) = tokio::try_join!(
            helm.given_values(&arguments.chart),
            Facts::read(&cluster),
            releases(&helm, &cluster)
        )?;
        let known =
            saved.clusters.iter().find(|(_, saved)| saved.uid == facts.uid).map(|(name, _)| name.clone());
        let known = known.or_else(|| agent.values.text("/cluster").parse().ok());
        let name = choose_name(
            arguments.cluster.clone().or_else(|| given.text("/cluster").parse().ok()),
            known,
            &cluster.context,
        )?;
        Ok(Self { arguments, progress, home, saved, cluster, name, facts, helm, agent, server, given })
    }

    /// The values of a release: those that suit the cluster, those of the first cluster, its own, and the command line.
    fn values(&self, release: &Release) -> Value {
        merged([&self.facts.values(), &self.saved.values, &release.values, &self.given])
    }

    /// `servers` are used if the values name none.
    pub(crate) fn agent_values(&self, clusterset: &TrustDomain, servers: &[String]) -> Value {
        let own = json!({"cluster": self.name, "clusterset": clusterset});
        merged([&json!({"servers": servers}), &without(&self.values(&self.agent), &["server"]), &own])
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
    pub(crate) async fn agent_deployment(&self, clusterset: &TrustDomain) -> Result<Value, Failure> {
        let server = json!({"server": self.values(&self.server).at("/server")});
        let values = merged([
            &self.agent_values(clusterset, &["unknown:1".to_owned()]),
            &server,
            &json!({"server": {"enabled": false}}),
        ]);
        let objects = self.helm.render(&values, "templates/agent.yaml").await?;
        Ok(of_kind(&objects, "Deployment").next().cloned().unwrap_or_default())
    }

    /// The problems that the facts and the existing releases show.
    pub(crate) async fn problems(
        &self,
        clusterset: &TrustDomain,
        with_server: bool,
    ) -> Result<Vec<Failure>, Failure> {
        let values = self.all_values();
        let mut problems = self.preflight(&values, with_server).problems();
        let context = &self.cluster.context;
        for release in [&self.agent, &self.server] {
            let Some(version) = &release.version else { continue };
            let other = release.values.text("/clusterset");
            if other != clusterset.as_str() {
                let next = format!("remove it from there first: isthmus uninstall --context {context}");
                problems.push(problem(format!("{context} belongs to the clusterset {other}"), next));
            } else if version != VERSION {
                problems.push(problem(
                    format!("{context} runs release {version}, and this CLI is {VERSION}"),
                    "isthmus upgrade",
                ));
            } else if self.agent.name == self.server.name {
                let cause =
                    format!("the Helm release {} in {context} has both a server and an agent", release.name);
                problems.push(problem(cause, "change it with helm upgrade, or with isthmus upgrade"));
            }
        }
        for secret in values.list("/image/pullSecrets").iter().filter_map(Value::as_str) {
            if self.cluster.get(&["secret", secret]).await?.is_empty() {
                let next = format!(
                    "create the namespace, then: {} create secret docker-registry {secret} ...",
                    self.cluster.kubectl_text()
                );
                problems.push(problem(
                    format!(
                        "the pull secret {}/{secret} does not exist in {context}",
                        self.cluster.namespace
                    ),
                    next,
                ));
            }
        }
        problems.dedup();
        Ok(problems)
    }

    fn preflight<'b>(&'b self, values: &'b Value, with_server: bool) -> Preflight<'b> {
        let Self { name, facts, saved, .. } = self;
        Preflight { name, namespace: &self.cluster.namespace, facts, values, with_server, clusterset: saved }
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
            saved.network = self.preflight(&values, false).network().to_owned();
            saved.pod_ranges = ipnet::IpNet::aggregate(&self.facts.pod_ranges);
        };
        self.home.update(save).await
    }
}

/// A cluster keeps its name. That of a new one is the end of its context: `kind-east`, `gke_shop_eu_east`, `arn:...:cluster/east`.
fn choose_name(
    given: Option<ClusterId>,
    known: Option<ClusterId>,
    context: &str,
) -> Result<ClusterId, Failure> {
    if let (Some(given), Some(known)) = (&given, &known)
        && given != known
    {
        return Err(problem(
            format!("{context} already has the name {known}"),
            "omit --cluster, or uninstall it first",
        ));
    }
    let last = context.rsplit(['/', '@', '_']).next().unwrap_or(context);
    let derived = last.strip_prefix("kind-").unwrap_or(last).to_lowercase().parse().ok();
    given.or(known).or(derived).ok_or_else(|| {
        Failure::new(Kind::Usage, format!("the context {context} is no valid name of a cluster"))
            .hint("choose one with --cluster")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_cluster_follows_from_its_context() {
        for context in [
            "east",
            "kind-east",
            "gke_shop_europe-west1_east",
            "arn:aws:eks:eu-1:1:cluster/East",
            "admin@east",
        ] {
            assert_eq!(choose_name(None, None, context).unwrap().as_str(), "east");
        }
        assert!(choose_name(None, None, "api.example.com:6443").is_err());
        assert!(choose_name("a".parse().ok(), "b".parse().ok(), "c").is_err());
        assert_eq!(choose_name(None, "b".parse().ok(), "c").unwrap().as_str(), "b");
    }
}
