//! Users edit the objects of the agent, or another controller has objects with the same names.

use multi_cluster_e2e_kube::Kind;
use serde_json::{Value, json};

use super::federation::{DEMO, KubeFederation, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn manual_changes_of_imports_are_reverted() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    west.create_service("echo").await?;
    west.export("echo").await?;
    let import = east.wait_import("echo").await?;
    let address = import["spec"]["ips"][0].clone();

    east.objects
        .apply(json!({
            "apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceImport",
            "metadata": {"namespace": DEMO, "name": "echo", "labels": {"mine": "stays"}},
            "spec": {"type": "ClusterSetIP", "ips": ["192.0.2.9"], "ports": [{"port": 1, "protocol": "TCP"}]},
        }))
        .await?;
    let restored = |found: Option<&Value>| {
        found
            .filter(|i| i["spec"]["ips"] == json!([address]) && i["spec"]["ports"][0]["port"] == 80)
            .cloned()
    };
    let import = east
        .objects
        .wait_until(Kind::SERVICE_IMPORT, (DEMO, "echo"), TIMEOUT, restored)
        .await?;
    assert_eq!(
        import["metadata"]["labels"]["mine"], "stays",
        "a label of another manager was removed"
    );

    east.objects
        .delete(Kind::SERVICE_IMPORT, DEMO, "echo")
        .await?;

    // The garbage collector may delete the derived Service first, so the address can differ.
    let recreated = |found: Option<&Value>| {
        found
            .filter(|i| i["metadata"]["uid"] != import["metadata"]["uid"])
            .filter(|i| i["spec"]["ips"][0].is_string() && i["spec"]["ports"][0]["port"] == 80)
            .cloned()
    };
    east.objects
        .wait_until(Kind::SERVICE_IMPORT, (DEMO, "echo"), TIMEOUT, recreated)
        .await?;
    federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn unmanaged_imports_are_reported_and_not_changed() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    let unmanaged = json!({
        "apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceImport",
        "metadata": {"namespace": DEMO, "name": "echo"},
        "spec": {"type": "ClusterSetIP", "ips": ["192.0.2.9"], "ports": [{"port": 81, "protocol": "TCP"}]},
    });
    let before = east.objects.apply(unmanaged).await?;
    west.create_service("echo").await?;
    west.export("echo").await?;
    let reported = |status: &Value| status["kubernetes"].to_string().contains("demo/echo");
    federation
        .wait_status(east, "the agent to report the unmanaged import", reported)
        .await?;
    let after = east
        .objects
        .get(Kind::SERVICE_IMPORT, DEMO, "echo")
        .await?
        .unwrap_or_default();
    assert_eq!(
        before["metadata"]["resourceVersion"], after["metadata"]["resourceVersion"],
        "the unmanaged import was changed"
    );

    // Once it is deleted, the agent creates its own.
    east.objects
        .delete(Kind::SERVICE_IMPORT, DEMO, "echo")
        .await?;
    let import = east.wait_import("echo").await?;
    assert_ne!(import["spec"]["ips"][0], "192.0.2.9");
    federation.stop().await
}
