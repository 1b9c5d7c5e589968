//! While nothing changes, the agent writes nothing to the API server, also after a restart.

use std::collections::BTreeSet;

use multi_cluster_e2e_kube::Kind;
use multi_cluster_e2e_kube::audit::AuditEvent;
use serde_json::Value;

use super::cluster::KubeCluster;
use super::federation::{DEMO, KubeFederation, TIMEOUT};

/// Resources that an agent writes for a new export.
const EXPORT_RESOURCES: [&str; 5] = [
    "services",
    "endpointslices",
    "serviceimports",
    "serviceexports",
    "events",
];

#[tokio::test(flavor = "multi_thread")]
async fn agent_writes_nothing_while_nothing_changes() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    for cluster in [east, west] {
        cluster.create_gateway_pod().await?;
    }
    let views = [
        federation.saved_view(east).await?,
        federation.saved_view(west).await?,
    ];
    for name in ["one", "two", "three"] {
        west.create_service(name).await?;
        export_completely(&federation, name).await?;
    }
    let names = [written_names(east).await?, written_names(west).await?];
    let marks = [east.api.audit_mark()?, west.api.audit_mark()?];

    // After a kill, the saved view may be older than these exports.
    for (cluster, view) in [east, west].into_iter().zip(views) {
        federation.kill_agent(cluster).await?;
        federation.replace_saved_view(cluster, &view)?;
        federation.start_agent(cluster)?;
    }
    // When a new export has reached both clusters, both agents have finished all other writes.
    west.create_service("last").await?;
    export_completely(&federation, "last").await?;

    for ((cluster, mark), names) in [east, west].into_iter().zip(&marks).zip(&names) {
        let needless = |event: &AuditEvent| {
            let object = event.object_ref.clone().unwrap_or_default();
            event.user.username == "agent"
                && (names.contains(&object.name)
                    || !EXPORT_RESOURCES.contains(&object.resource.as_str()))
        };

        let writes = cluster.api.audit_writes(mark)?;
        let needless: Vec<String> = writes
            .iter()
            .filter(|w| needless(w))
            .map(AuditEvent::brief)
            .collect();

        assert_eq!(
            needless,
            Vec::<String>::new(),
            "the agent of {} wrote unchanged objects",
            cluster.lab.id
        );
    }
    federation.stop().await
}

/// Exports a service in `west` and waits until both agents have written everything for it.
async fn export_completely(federation: &KubeFederation, name: &str) -> anyhow::Result<()> {
    let east = federation.east();
    let west = federation.west();
    west.export(name).await?;
    west.wait_condition(name, "Ready", "True").await?;
    west.wait_condition(name, "Conflict", "False").await?;

    for cluster in [east, west] {
        // The agent writes this field when the API server has published the schema of the CRD,
        // after some seconds.
        let written = |import: Option<&Value>| {
            let import =
                import.filter(|import| import["status"]["endpointSliceObjects"] == "Present")?;
            import["spec"]["ips"].get(0).cloned()
        };

        let address = cluster
            .objects
            .wait_until(Kind::SERVICE_IMPORT, (DEMO, name), TIMEOUT, written)
            .await?;
        cluster
            .wait_derived_service(address.as_str().unwrap_or_default(), name)
            .await?;

        let idle = |status: &Value| {
            let controller = &status["kubernetes"]["controller"]["status"];
            controller["pending"] == 0 && controller["in_flight"] == 0
        };
        federation
            .wait_status(cluster, "the controller to be idle", idle)
            .await?;
    }

    Ok(())
}

/// Names of all objects that the agent may have written.
async fn written_names(cluster: &KubeCluster) -> anyhow::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for kind in [
        Kind::SERVICE,
        Kind::ENDPOINT_SLICE,
        Kind::SERVICE_IMPORT,
        Kind::SERVICE_EXPORT,
    ] {
        for object in cluster.objects.list(kind, DEMO, "").await? {
            names.extend(object["metadata"]["name"].as_str().map(str::to_owned));
        }
    }

    Ok(names)
}
