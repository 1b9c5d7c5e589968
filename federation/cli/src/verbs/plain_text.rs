//! Clients that send plaintext to pods with a sidecar: they would be denied if the pods required
//! mTLS.

use std::collections::BTreeMap;

use agent_manifests::analysis::Analysis;
use agent_objects::source_state::{Problem, Reason, Severity};
use serde::{Deserialize, Serialize};

use crate::arguments::KubectlArgs;
use crate::failure::Failure;
use crate::kubectl;
use crate::output::{Report, Table, format_age};
use crate::verbs::{authz, proxy};

/// The clients of the last hour.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PlainText(pub Vec<Connection>);

/// A client that connected to a port of a pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connection {
    /// The address of the client.
    pub client: String,
    /// The name of its pod, if it has one: `namespace/name`.
    #[serde(default)]
    pub client_pod: Option<String>,
    /// The address of the called pod.
    pub pod: String,
    /// The port of the pod.
    pub port: u16,
    /// The namespace of the pod.
    pub namespace: String,
    /// The labels of the pod.
    pub labels: BTreeMap<String, String>,
    /// Seconds since the last connection.
    pub seconds: u64,
}

#[derive(Deserialize)]
struct Pods {
    items: Vec<Pod>,
}

#[derive(Deserialize)]
struct Pod {
    metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Deserialize)]
struct Metadata {
    namespace: String,
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    host_network: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp>,
}

#[derive(Deserialize)]
struct PodIp {
    ip: String,
}

/// Asks the agent of the cluster, and the API server for the names of pods.
pub async fn fetch(cluster: &KubectlArgs) -> Result<PlainText, Failure> {
    let mut connections: Vec<Connection> = Vec::new();
    for (_, page) in kubectl::Agent::new(cluster)
        .pages("plain-text")
        .await
        .map_err(authz::explain_missing_page)?
    {
        connections.append(
            &mut serde_json::from_str(&page).map_err(|error| proxy::other_version(&error))?,
        );
    }

    // A sidecar can have reported to several replicas.
    connections.sort_by(|a, b| {
        (&a.client, &a.pod, a.port, a.seconds).cmp(&(&b.client, &b.pod, b.port, b.seconds))
    });
    connections.dedup_by(|a, b| (&a.client, &a.pod, a.port) == (&b.client, &b.pod, b.port));

    let mut found = PlainText(connections);
    if !found.0.is_empty() {
        let pods = kubectl::run(
            cluster.context.as_deref(),
            &["get", "pods", "-A", "-o", "json"],
        )
        .await?;

        let Pods { items } =
            serde_json::from_str(&pods).map_err(|error| proxy::other_version(&error))?;
        let names = items
            .iter()
            .filter(|pod| !pod.spec.host_network)
            .flat_map(|pod| {
                let name = format!("{}/{}", pod.metadata.namespace, pod.metadata.name);
                pod.status
                    .pod_ips
                    .iter()
                    .map(move |ip| (ip.ip.as_str(), name.clone()))
            });

        let names: BTreeMap<&str, String> = names.collect();
        for connection in &mut found.0 {
            connection.client_pod = names.get(connection.client.as_str()).cloned();
        }
    }

    Ok(found)
}

impl Connection {
    fn client(&self) -> &str {
        self.client_pod.as_deref().unwrap_or(&self.client)
    }
}

impl PlainText {
    /// Warnings about the clients that the PeerAuthentications in manifests would refuse.
    pub fn refused_by(&self, analysis: &Analysis) -> Vec<Problem> {
        let problem = |connection: &Connection| {
            let Connection {
                namespace,
                labels,
                port,
                seconds,
                pod,
                ..
            } = connection;

            if analysis.requires_mtls(namespace, labels, *port) {
                let message = format!(
                    "sends plaintext to port {port} of {namespace} (pod {pod}), which would be denied; its last connection was {} ago. \
                     Add a sidecar to the client first",
                    format_age(seconds.saturating_mul(1_000))
                );

                Some(Problem::of_object(
                    Severity::Warning,
                    Reason::RefusedClient,
                    connection.client(),
                    message,
                ))
            } else {
                None
            }
        };

        self.0.iter().filter_map(problem).collect()
    }
}

impl Report for PlainText {
    fn to_text(&self) -> String {
        if self.0.is_empty() {
            return "No client sent plaintext to a pod with a sidecar within the last hour.\n"
                .to_owned();
        }

        let mut table = Table::new(&["CLIENT", "NAMESPACE", "POD", "PORT", "LAST CONNECTION"]);
        for connection in &self.0 {
            table.row([
                connection.client().to_owned(),
                connection.namespace.clone(),
                connection.pod.clone(),
                connection.port.to_string(),
                format!(
                    "{} ago",
                    format_age(connection.seconds.saturating_mul(1_000))
                ),
            ]);
        }

        table.to_text()
    }
}
