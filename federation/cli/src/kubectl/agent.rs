//! Finds the replicas of a cluster's agent, and reads their pages.

use futures::future::try_join_all;
use tokio::sync::OnceCell;

use super::{Cluster, Pages, forward, run};
use crate::arguments::KubectlArgs;
use crate::failure::{Failure, Kind};

/// The port of the agent's pages.
pub(crate) const AGENT_PORT: u16 = 15_014;

/// Prints the name and the readiness of each pod of the agent.
const LIST_PODS: &[&str] = &[
    "get",
    "pods",
    "-l",
    "app.kubernetes.io/name=isthmus-agent",
    "-o",
    r#"jsonpath={range .items[*]}{.metadata.name} {.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}"#,
];

/// The agent of a cluster. The first request finds its replicas. Each replica gets one forwarded
/// port, when it is first needed.
#[derive(Debug)]
pub(crate) struct Agent<'a> {
    pub(crate) cluster: &'a KubectlArgs,
    replicas: OnceCell<Vec<Replica>>,
}

#[derive(Debug)]
struct Replica {
    pod: String,
    pages: OnceCell<Pages>,
}

impl<'a> Agent<'a> {
    pub(crate) fn new(cluster: &'a KubectlArgs) -> Self {
        Self {
            cluster,
            replicas: OnceCell::new(),
        }
    }

    /// Requests a page of one replica.
    pub(crate) async fn page(&self, path: &str) -> Result<String, Failure> {
        self.get(
            self.replicas()
                .await?
                .first()
                .ok_or_else(|| no_agent(self.cluster))?,
            path,
        )
        .await
    }

    /// Requests a page of each replica, and returns it with the name of the pod. Each replica knows
    /// only its own proxies.
    pub(crate) async fn pages(&self, path: &str) -> Result<Vec<(String, String)>, Failure> {
        let replicas = self.replicas().await?;
        if replicas.is_empty() {
            return Err(no_agent(self.cluster));
        }

        let pages = try_join_all(replicas.iter().map(|replica| self.get(replica, path))).await?;
        Ok(replicas
            .iter()
            .map(|replica| replica.pod.clone())
            .zip(pages)
            .collect())
    }

    async fn replicas(&self) -> Result<&Vec<Replica>, Failure> {
        let replica = |pod| Replica {
            pod,
            pages: OnceCell::new(),
        };
        let find = || async { Ok(pods(self.cluster).await?.into_iter().map(replica).collect()) };
        self.replicas.get_or_try_init(find).await
    }

    async fn get(&self, Replica { pod, pages }: &Replica, path: &str) -> Result<String, Failure> {
        let context = self.cluster.context.as_deref();
        let namespace = &self.cluster.system_namespace;
        let open = || Pages::open(pod, forward(context, namespace, pod, AGENT_PORT));
        pages.get_or_try_init(open).await?.get(path).await
    }
}

/// The pods of the agent: the ready ones, or all if none is ready.
async fn pods(cluster: &KubectlArgs) -> Result<Vec<String>, Failure> {
    let context = cluster.context.as_deref();
    let namespace = cluster.system_namespace.as_str();
    let found = run(context, &[&["--namespace", namespace], LIST_PODS].concat()).await?;

    Ok(usable_pods(&found))
}

impl Cluster {
    /// Requests a page of one replica of its agent.
    pub(crate) async fn agent_page(&self, path: &str) -> Result<String, Failure> {
        let pods = usable_pods(&self.run(LIST_PODS).await?);
        let pod = pods.first().ok_or_else(|| self.no_agent())?;

        self.agent_replica(pod).await?.get(path).await
    }

    /// The pages of each replica of its agent. There is at least one.
    pub(crate) async fn agent_replicas(&self) -> Result<Vec<Pages>, Failure> {
        let pods = usable_pods(&self.run(LIST_PODS).await?);
        if pods.is_empty() {
            return Err(self.no_agent());
        }

        try_join_all(pods.iter().map(|pod| self.agent_replica(pod))).await
    }

    async fn agent_replica(&self, pod: &str) -> Result<Pages, Failure> {
        Pages::open(pod, self.forward(pod, AGENT_PORT)).await
    }

    fn no_agent(&self) -> Failure {
        Failure::new(
            Kind::NotFound,
            format!("no agent runs in the namespace {}", self.namespace),
        )
    }
}

fn usable_pods(found: &str) -> Vec<String> {
    let has_ready = found.lines().any(|line| line.ends_with(" True"));
    let usable = found
        .lines()
        .filter(|line| !has_ready || line.ends_with(" True"));
    usable
        .filter_map(|line| Some(line.split_whitespace().next()?.to_owned()))
        .collect()
}

fn no_agent(cluster: &KubectlArgs) -> Failure {
    Failure::new(
        Kind::NotFound,
        format!(
            "no agent runs in the namespace {}",
            cluster.system_namespace
        ),
    )
    .hint("select another cluster or namespace with --context and --system-namespace")
}
