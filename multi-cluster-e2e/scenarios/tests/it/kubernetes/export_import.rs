//! An export in `west` creates all objects that pods in `east` need, and its deletion removes
//! the import.

use multi_cluster_e2e_kube::Kind;

use super::federation::{DEMO, KubeFederation};

#[tokio::test(flavor = "multi_thread")]
async fn export_creates_imports_until_the_last_export_is_deleted() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    east.create_gateway_pod().await?;
    west.create_service("echo").await?;
    west.export("echo").await?;

    let import = east.wait_import("echo").await?;
    assert_eq!(import["spec"]["type"], "ClusterSetIP");
    assert_eq!(import["spec"]["ports"][0]["port"], 80);
    assert_eq!(import["status"]["clusters"][0]["cluster"], "west");
    let address = import["spec"]["ips"][0]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    west.wait_import("echo").await?;
    assert_eq!(
        west.wait_condition("echo", "Valid", "True").await?.0,
        "Valid"
    );
    assert_eq!(
        west.wait_condition("echo", "Ready", "True").await?.0,
        "Exported"
    );
    assert_eq!(
        west.wait_condition("echo", "Conflict", "False").await?.0,
        "NoConflicts"
    );

    // kube-proxy uses the ClusterIP, and the address of the gateway as its endpoint.
    let derived = east.wait_derived_service(&address, "echo").await?;
    let name = derived["metadata"]["name"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    assert_eq!(derived["spec"]["type"], "ClusterIP");
    assert_eq!(
        derived["metadata"]["ownerReferences"][0]["kind"],
        "ServiceImport"
    );
    let slice = east
        .wait_slice(&format!("kubernetes.io/service-name={name}"))
        .await?;
    assert_eq!(
        slice["endpoints"][0]["addresses"][0],
        east.gateway.to_string()
    );
    let labels = "multicluster.kubernetes.io/service-name=echo,multicluster.kubernetes.io/source-cluster=west";
    east.wait_slice(labels).await?;

    west.objects
        .delete(Kind::SERVICE_EXPORT, DEMO, "echo")
        .await?;
    for cluster in [east, west] {
        cluster.wait_deleted(Kind::SERVICE_IMPORT, "echo").await?;
    }
    // The derived Service remains for some minutes, so that a new export gets the same cluster IP.
    west.export("echo").await?;
    east.wait_import("echo").await?;
    let again = east.wait_derived_service(&address, "echo").await?;
    assert_eq!(again["metadata"]["uid"], derived["metadata"]["uid"]);

    federation.stop().await
}
