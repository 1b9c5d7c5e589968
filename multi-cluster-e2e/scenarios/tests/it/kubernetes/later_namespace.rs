//! The importing cluster creates the namespace after the export, and deletes it again.

use multi_cluster_e2e_kube::Kind;

use super::federation::{DEMO, KubeFederation, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn import_follows_its_namespace_and_never_blocks_deletion() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    east.objects.delete(Kind::NAMESPACE, "", DEMO).await?;
    east.objects
        .wait_deleted(Kind::NAMESPACE, ("", DEMO), TIMEOUT)
        .await?;
    west.create_service("echo").await?;
    west.export("echo").await?;
    // When west has its own import, east knows the export too.
    west.wait_import("echo").await?;
    assert!(
        east.objects.get(Kind::NAMESPACE, "", DEMO).await?.is_none(),
        "the agent created a namespace"
    );

    east.objects.create_namespace(DEMO).await?;
    east.wait_import("echo").await?;
    // The agent sets no finalizers, and creates nothing in a namespace that is being deleted.
    east.objects.delete(Kind::NAMESPACE, "", DEMO).await?;
    east.objects
        .wait_deleted(Kind::NAMESPACE, ("", DEMO), TIMEOUT)
        .await?;
    east.objects.create_namespace(DEMO).await?;
    east.wait_import("echo").await?;
    federation.stop().await
}
