//! CRDs are missing, are removed, or have only an old version.

use multi_cluster_e2e_kube::{Kind, crds};
use serde_json::{Value, json};

use super::federation::{Crds, DEMO, KubeFederation, TIMEOUT};

const IMPORTS: &str = "serviceimports.multicluster.x-k8s.io";

#[tokio::test(flavor = "multi_thread")]
async fn crds_can_be_installed_removed_and_reinstalled() -> anyhow::Result<()> {
    let federation = KubeFederation::without_agents(Crds::MissingInWest).await?;
    federation.start_agents().await?;
    let east = federation.east();
    let west = federation.west();
    let reported = |status: &Value| status.to_string().contains("multicluster.x-k8s.io");
    federation
        .wait_status(west, "the agent to report the missing CRDs", reported)
        .await?;

    west.api.install_crds(&crds::ours()?).await?;
    west.create_service("echo").await?;
    west.export("echo").await?;
    east.wait_import("echo").await?;
    west.wait_import("echo").await?;

    // Without the CRD, east has no imports, but still exports.
    east.objects.delete(Kind::CRD, "", IMPORTS).await?;
    east.objects
        .wait_deleted(Kind::CRD, ("", IMPORTS), TIMEOUT)
        .await?;
    east.create_service("second").await?;
    east.export("second").await?;
    west.wait_import("second").await?;
    east.api.install_crds(&crds::ours()?).await?;
    east.wait_import("echo").await?;
    federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_with_only_v1alpha1_crds_works() -> anyhow::Result<()> {
    let federation = KubeFederation::without_agents(Crds::MissingInWest).await?;
    let east = federation.east();
    let west = federation.west();

    for path in crds::ours()? {
        let mut crd = crds::read(&path)?;
        if crd["spec"]["group"] == "multicluster.x-k8s.io" {
            let versions = crd["spec"]["versions"]
                .as_array()
                .cloned()
                .unwrap_or_default();

            let mut only = versions
                .iter()
                .find(|v| v["name"] == "v1alpha1")
                .or_else(|| versions.first())
                .cloned()
                .unwrap_or_default();

            only["name"] = "v1alpha1".into();
            only["served"] = true.into();
            only["storage"] = true.into();
            crd["spec"]["versions"] = json!([only]);
        }

        crds::install_one(&west.objects, crd).await?;
    }

    federation.start_agents().await?;
    west.create_service("echo").await?;

    west.objects
        .apply(json!({
            "apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ServiceExport",
            "metadata": {"namespace": DEMO, "name": "echo"},
        }))
        .await?;

    east.wait_import("echo").await?;
    let old = Kind::new("multicluster.x-k8s.io", "v1alpha1", "ServiceImport");
    west.objects
        .wait_until(old, (DEMO, "echo"), TIMEOUT, |found| found.map(|_| ()))
        .await?;
    federation.stop().await
}
