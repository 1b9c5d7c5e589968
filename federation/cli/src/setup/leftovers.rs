//! Removes what agents and the CLI have written, which `helm uninstall` does not know.

use std::collections::BTreeMap;

use agent_objects::service_labels::{LabeledExport, is_applied_by_user};
use futures::future::try_join_all;

use super::agent::NODE_NAMESPACE_LABEL;
use super::{AGENT, SERVER, abbreviate};
use crate::failure::Failure;
use crate::kubectl::Cluster;
use crate::kubernetes::Object;
use crate::output::note;

const OF_AGENT: &str = "--selector=app.kubernetes.io/managed-by=isthmus";
const OF_CLI: &str = "--selector=app.kubernetes.io/part-of=isthmus";
pub(crate) const OF_INGRESS: &str = "--selector=app.kubernetes.io/managed-by=isthmus-gateway";

/// Call it when no agent runs any more.
pub(crate) async fn remove(cluster: &Cluster) -> Result<(), Failure> {
    let of_server = format!("--selector=app.kubernetes.io/name={SERVER}");
    let deletions: [&[&str]; _] = [
        &[
            "serviceimports.multicluster.x-k8s.io",
            "--all-namespaces",
            OF_AGENT,
        ],
        &["services,endpointslices", "--all-namespaces", OF_AGENT],
        &[
            "endpointslices",
            "--all-namespaces",
            "--selector=endpointslice.kubernetes.io/managed-by in (isthmus.dev,machines.isthmus.dev)",
        ],
        &["clusterproperties.about.k8s.io", OF_AGENT],
        &[
            "configmaps",
            "--all-namespaces",
            "--field-selector=metadata.name=isthmus-ca",
        ],
        &[
            "deployments,services,serviceaccounts,poddisruptionbudgets",
            "--all-namespaces",
            OF_INGRESS,
        ],
        &["gatewayclasses.gateway.networking.k8s.io", "isthmus"],
        &["gatewayclasses.gateway.networking.k8s.io", OF_INGRESS],
        &["secrets", OF_AGENT],
        &["secrets,jobs", OF_CLI, "--cascade=foreground"],
        &["lease", AGENT],
        &["namespaces", "--selector=isthmus.dev/probe-expires"],
        &["persistentvolumeclaims", &of_server],
    ];

    try_join_all(deletions.map(|arguments| cluster.delete(arguments))).await?;
    remove_generated_exports(cluster).await
}

/// Deletes the ServiceExports that labels have started.
async fn remove_generated_exports(cluster: &Cluster) -> Result<(), Failure> {
    const KIND: &str = "serviceexports.multicluster.x-k8s.io";
    let arguments = [KIND, "--all-namespaces", OF_AGENT, "--show-managed-fields"];
    let exports: Vec<LabeledExport> = cluster.list(&arguments).await?;

    let mut by_namespace: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for LabeledExport { metadata } in &exports {
        if !is_applied_by_user(metadata)
            && let (Some(namespace), Some(name)) = (&metadata.namespace, &metadata.name)
        {
            by_namespace
                .entry(namespace)
                .or_insert_with(|| vec![KIND])
                .push(name);
        }
    }

    for (namespace, arguments) in by_namespace {
        cluster.in_namespace(namespace).delete(&arguments).await?;
    }
    Ok(())
}

/// Deletes the namespaces that the CLI has created for DaemonSets, if they are empty.
pub(crate) async fn remove_node_namespaces(cluster: &Cluster) -> Result<(), Failure> {
    let of_nodes = format!("--selector={NODE_NAMESPACE_LABEL}={}", cluster.namespace);
    for namespace in cluster.list::<Object>(&["namespaces", &of_nodes]).await? {
        let name = namespace.name();
        let of_nodes = cluster.in_namespace(namespace.name());
        of_nodes.delete(&["secrets", OF_CLI]).await?;

        let kept = remove_namespace(&of_nodes).await?;
        if !kept.is_empty() {
            note(format_args!(
                "warning: the namespace {name} remains and allows privileged pods, because it has other objects: {}",
                abbreviate(&kept)
            ));
        }
    }

    Ok(())
}

/// Deletes the namespace of `cluster` if it is empty. Otherwise, returns its objects (`Kind/name`).
pub(crate) async fn remove_namespace(cluster: &Cluster) -> Result<Vec<String>, Failure> {
    // The discovery fails while an aggregated API is unavailable. The namespace then stays.
    let kinds = cluster
        .run(&[
            "api-resources",
            "--namespaced",
            "--verbs=list,delete",
            "-o",
            "name",
        ])
        .await?;

    let kinds: Vec<&str> = kinds
        .lines()
        .filter(|kind| !matches!(*kind, "events" | "events.events.k8s.io" | "endpoints"))
        .collect();
    let objects = cluster.list::<Object>(&[&kinds.join(",")]).await?;
    let kept = objects.iter().filter(|object| belongs_to_user(object));
    let kept: Vec<String> = kept
        .map(|object| format!("{}/{}", object.kind, object.name()))
        .collect();

    if kept.is_empty() {
        cluster.delete(&["namespace", &cluster.namespace]).await?;
    }

    Ok(kept)
}

/// Kubernetes creates some objects in each namespace, and removes those with an owner.
fn belongs_to_user(object: &Object) -> bool {
    let is_automatic = matches!(
        (object.kind.as_str(), object.name()),
        ("ServiceAccount", "default") | ("ConfigMap", "kube-root-ca.crt")
    );
    !is_automatic && object.metadata.owner_references.is_empty() && !object.is_terminating()
}
