//! Invalid exports report the reason in their conditions. Other exports are not affected.

use multi_cluster_e2e_kube::Kind;
use serde_json::{Value, json};

use super::federation::{DEMO, KubeFederation};

#[tokio::test(flavor = "multi_thread")]
async fn invalid_exports_report_their_reason_and_affect_no_others() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();

    west.export("nothing").await?;
    west.wait_invalid("nothing", "NoService").await?;

    west.objects
        .apply(json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": DEMO, "name": "outside"},
            "spec": {"type": "ExternalName", "externalName": "example.com"},
        }))
        .await?;
    west.export("outside").await?;
    west.wait_invalid("outside", "InvalidServiceType").await?;

    let ports: Vec<Value> = (0..300)
        .map(|n| json!({"name": format!("p{n}"), "port": 1000 + n, "protocol": "TCP"}))
        .collect();
    west.create_service_with("many", json!({"ports": ports}))
        .await?;
    west.export("many").await?;
    let message = west.wait_invalid("many", "InvalidService").await?;
    assert!(message.contains("ports"), "{message}");

    west.create_service("valid").await?;
    west.export("valid").await?;
    east.wait_import("valid").await?;
    for invalid in ["nothing", "outside", "many"] {
        assert!(
            east.objects
                .get(Kind::SERVICE_IMPORT, DEMO, invalid)
                .await?
                .is_none(),
            "{invalid} was imported"
        );
    }

    // The export becomes valid when its Service is created.
    west.create_service("nothing").await?;
    west.wait_condition("nothing", "Valid", "True").await?;
    east.wait_import("nothing").await?;
    // It becomes invalid when the Service is deleted, and the imports are deleted.
    west.objects.delete(Kind::SERVICE, DEMO, "nothing").await?;
    west.wait_invalid("nothing", "NoService").await?;
    east.wait_deleted(Kind::SERVICE_IMPORT, "nothing").await?;
    federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_labels_over_the_limit_are_rejected() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let west = federation.west();
    west.create_service("echo").await?;

    let labels: Value = (0..500)
        .map(|n| (format!("label-{n}"), Value::from("x".repeat(60))))
        .collect::<serde_json::Map<_, _>>()
        .into();
    west.export_with("echo", json!({"exportedLabels": labels}))
        .await?;

    let message = west.wait_invalid("echo", "InvalidService").await?;
    assert!(message.to_lowercase().contains("label"), "{message}");

    west.export_with("echo", json!({"exportedLabels": {"a": "b"}}))
        .await?;
    west.wait_condition("echo", "Valid", "True").await?;
    federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_of_a_terminating_namespace_are_withdrawn() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    west.create_service("echo").await?;
    west.export("echo").await?;
    east.wait_import("echo").await?;

    // A finalizer of another controller keeps the export, and so the namespace, in the state
    // Terminating.
    west.objects
        .merge(
            Kind::SERVICE_EXPORT,
            DEMO,
            "echo",
            json!({"metadata": {"finalizers": ["test.example/hold"]}}),
        )
        .await?;

    west.objects.delete(Kind::NAMESPACE, "", DEMO).await?;
    east.wait_deleted(Kind::SERVICE_IMPORT, "echo").await?;

    west.objects
        .merge(
            Kind::SERVICE_EXPORT,
            DEMO,
            "echo",
            json!({"metadata": {"finalizers": null}}),
        )
        .await?;
    federation.stop().await
}
