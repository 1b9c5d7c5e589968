//! Two clusters export different versions of a service: the older export wins, and both report the
//! conflict.

use multi_cluster_e2e_kube::Kind;
use serde_json::{Value, json};

use super::federation::{DEMO, KubeFederation, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn oldest_export_wins_and_all_exporters_report_the_conflict() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    west.create_service("echo").await?;
    west.export("echo").await?;
    east.wait_import("echo").await?;
    let headless =
        json!({"clusterIP": "None", "ports": [{"name": "http", "port": 80, "protocol": "TCP"}]});
    east.create_service_with("echo", headless).await?;
    east.export("echo").await?;

    for cluster in [east, west] {
        let (reason, message) = cluster.wait_condition("echo", "Conflict", "True").await?;
        assert!(reason.contains("TypeConflict"), "{reason}: {message}");
        assert!(
            message.contains("\"west\""),
            "the message does not name the oldest exporter: {message}"
        );
    }
    let both = |found: Option<&Value>| {
        found
            .filter(|import| {
                import["status"]["clusters"]
                    .as_array()
                    .is_some_and(|c| c.len() == 2)
            })
            .cloned()
    };
    let import = east
        .objects
        .wait_until(Kind::SERVICE_IMPORT, (DEMO, "echo"), TIMEOUT, both)
        .await?;
    assert_eq!(import["spec"]["type"], "ClusterSetIP");

    east.objects
        .delete(Kind::SERVICE_EXPORT, DEMO, "echo")
        .await?;
    west.wait_condition("echo", "Conflict", "False").await?;
    federation.stop().await
}
