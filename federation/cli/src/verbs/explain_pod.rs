//! `explain SERVICE --pod NAMESPACE/POD`: where the sidecar of a pod connects to for a service, and
//! the HTTP routes.

use std::fmt::Write as _;

use agent_data_plane::machine::NAME_PREFIX;
use agent_inject::ambient::CONDITION;
use agent_translate::routing::service_entries::host_name;
use federation_model::ServiceId;
use serde::{Deserialize, Serialize};

use super::explain_request::{self, Evaluation, Rule};
use super::proxy;
use crate::arguments::{KubectlArgs, RequestArgs};
use crate::failure::{Failure, Kind};
use crate::kubectl::{Agent, Cluster};
use crate::kubernetes::Pod;
use crate::output::{Report, Table};

/// How a pod reaches a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PodExplanation {
    /// `namespace/name`.
    pub pod: String,
    /// Whether it has a sidecar that is connected to the agent.
    pub sidecar: bool,
    /// Whether a node proxy serves it. With neither, `routes` do not apply to it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ambient: bool,
    /// The ports of the service, in this cluster and in the clusterset.
    pub routes: Vec<ServicePortRoute>,
}

/// One port of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePortRoute {
    /// The name that clients use.
    pub host: String,
    pub port: u16,
    /// The addresses behind the name.
    pub addresses: Vec<String>,
    /// The application protocol.
    pub protocol: String,
    /// Where the sidecar connects to, best first.
    pub targets: Vec<RouteTarget>,
    /// The resources that decide about the routes, the targets and mTLS, such as
    /// `DestinationRule shop/web`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<String>,
    /// The HTTP routes, in the order in which they are tried.
    pub rules: Vec<Rule>,
    /// The Deployment of the waypoint that applies these routes for ambient clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waypoint: Option<String>,
    /// What happens to the request in question.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<Evaluation>,
}

/// An endpoint, or a gateway of another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTarget {
    /// Targets with a higher number are used if all with a lower number are unreachable.
    pub priority: u32,
    pub address: String,
    /// Its share of the traffic among those with the same priority.
    pub weight: u32,
    pub cluster: String,
    /// The identities that the sidecar accepts there; absent for connections without mTLS.
    pub mtls: Option<String>,
}

/// Asks the agent of the cluster.
pub async fn fetch(
    cluster: &KubectlArgs,
    service: &ServiceId,
    pod: &str,
    request: &RequestArgs,
) -> Result<PodExplanation, Failure> {
    let agent = Agent::new(cluster);
    let is_proxy = proxy::status(&agent)
        .await?
        .proxies
        .iter()
        .any(|proxy| proxy.name == pod);

    let ambient = if is_proxy {
        pod.contains(NAME_PREFIX)
    } else {
        is_redirected(cluster, pod).await
    };

    let mut routes = parse(&routes_page(&agent, service, pod, request).await?)?;
    if !request.is_present() {
        // For each named client, the agent also evaluates a default request.
        routes.iter_mut().for_each(|route| route.request = None);
    }

    if routes.is_empty() {
        let cause = format!(
            "no Service {} with a cluster IP and a TCP port in this cluster or its imports, and no ServiceEntry with this host",
            host_name(service)
        );
        let hint = "list them: kubectl get services,serviceentries -A";
        return Err(Failure::new(Kind::NotFound, cause).hint(hint));
    }

    Ok(PodExplanation {
        pod: pod.to_owned(),
        sidecar: is_proxy && !ambient,
        ambient,
        routes,
    })
}

/// The routes as the pod sees them. An agent that does not know the pod gets its namespace and
/// labels.
async fn routes_page(
    agent: &Agent<'_>,
    service: &ServiceId,
    pod: &str,
    request: &RequestArgs,
) -> Result<String, Failure> {
    let page = async |query: String| agent.page(&format!("routes/{service}?{query}")).await;
    if let Ok(page) = page(explain_request::encode(
        [("pod", pod.to_owned())].into_iter(),
        request,
    )?)
    .await
    {
        return Ok(page);
    }

    let query = match explain_request::query(agent.cluster, pod, request).await {
        // A virtual machine, or a pod that does not exist yet.
        Err(failure)
            if !request.is_present() && matches!(failure.kind(), Kind::NotFound | Kind::Usage) =>
        {
            let namespace = pod
                .split_once('/')
                .map(|(namespace, _)| ("namespace", namespace.to_owned()));
            explain_request::encode(namespace.into_iter(), request)?
        }
        query => query?,
    };

    page(query).await
}

/// False also without the permission to read the pod.
async fn is_redirected(cluster: &KubectlArgs, pod: &str) -> bool {
    let Some((namespace, name)) = pod.split_once('/') else {
        return false;
    };
    let Ok(cluster) = Cluster::open(cluster.context.as_deref(), namespace).await else {
        return false;
    };

    cluster
        .find::<Pod>("pod", name)
        .await
        .iter()
        .flatten()
        .any(|pod| pod.status.conditions.is_true(CONDITION))
}

/// Parses the page of the agent.
pub fn parse(page: &str) -> Result<Vec<ServicePortRoute>, Failure> {
    serde_json::from_str(page).map_err(|error| proxy::other_version(&error))
}

/// The cells of a target in a table.
pub(super) fn target_cells(target: &RouteTarget) -> [String; 5] {
    [
        target.priority.to_string(),
        target.address.clone(),
        target.cluster.clone(),
        target.weight.to_string(),
        target
            .mtls
            .clone()
            .unwrap_or_else(|| "none: no mTLS".to_owned()),
    ]
}

impl Report for PodExplanation {
    fn to_text(&self) -> String {
        let mut text = if self.sidecar {
            format!("The sidecar of {} connects to:\n", self.pod)
        } else if self.ambient {
            format!("The node proxy of {} connects to:\n", self.pod)
        } else {
            format!(
                "{} has no sidecar. kube-proxy forwards its connections without mTLS, and gateways those to other \
                 clusters. A sidecar would connect to:\n",
                self.pod
            )
        };

        for route in &self.routes {
            let ServicePortRoute {
                host,
                port,
                protocol,
                ..
            } = route;

            let remark = match &route.waypoint {
                Some(name) if self.ambient => format!(", through the waypoint {name}"),
                None if self.ambient && !route.rules.is_empty() => {
                    ", but ignores the routes: no waypoint serves all their destinations".to_owned()
                }
                _ => String::new(),
            };

            // Writing to a String cannot fail.
            let _ = write!(
                text,
                "\n{host}:{port}, {protocol}{remark}\n{}",
                route.to_text()
            );
        }

        text
    }
}

impl ServicePortRoute {
    fn to_text(&self) -> String {
        if let Some(request) = &self.request {
            return request.to_text();
        }

        let mut table = Table::new(&[
            "PRIORITY",
            "ADDRESS",
            "CLUSTER",
            "WEIGHT",
            "ACCEPTED IDENTITY",
        ]);

        self.targets
            .iter()
            .for_each(|target| table.row(target_cells(target)));

        let table = if self.targets.is_empty() {
            "no ready endpoint\n".to_owned()
        } else {
            table.to_text()
        };

        let rules = explain_request::rules_to_text(&self.rules);
        if self.sources.is_empty() {
            return table + &rules;
        }

        format!("{table}{rules}Resources: {}\n", self.sources.join(", "))
    }
}
