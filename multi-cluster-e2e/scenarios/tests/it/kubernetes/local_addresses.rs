//! The addresses that may use imports follow the pods and nodes of a real API server.

use agent_kubernetes::local_addresses::{self, AddressIndex};
use anyhow::Context;
use multi_cluster_e2e_kube::{ApiServer, Kind, Options};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;

use super::federation::{DEMO, TIMEOUT};

const POD: Kind = Kind::new("", "v1", "Pod");

/// Waits until these are the ranges in `10.0.0.0/8`, or with `None` until there is no list.
async fn wait_listed(
    index: &mut watch::Receiver<AddressIndex>,
    expected: Option<&str>,
) -> anyhow::Result<()> {
    let matches = |index: &AddressIndex| {
        let listed = index.ranges().map(|ranges| {
            ranges
                .iter()
                .map(ToString::to_string)
                .filter(|range| range.starts_with("10."))
                .collect::<Vec<_>>()
                .join(" ")
        });
        listed.as_deref() == expected
    };

    timeout(TIMEOUT, index.wait_for(matches))
        .await
        .with_context(|| format!("the list is not {expected:?}"))??;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn list_has_nodes_and_running_pods_and_ends_with_the_api_server() -> anyhow::Result<()> {
    let api = ApiServer::start(Options::default()).await?;
    let objects = api.objects().await?;
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "one"}, "spec": {"podCIDR": "10.1.0.0/24"}});
    objects.apply(node).await?;
    let (sender, mut index) = watch::channel(AddressIndex::default());
    tokio::spawn(local_addresses::run(api.client("admin").await?, sender));
    wait_listed(&mut index, Some("10.1.0.0/24")).await?;

    objects.create_namespace(DEMO).await?;
    let metadata = json!({"namespace": DEMO, "name": "default"});
    objects
        .apply(json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}))
        .await?;
    let spec = json!({"containers": [{"name": "app", "image": "app"}]});
    objects
        .apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
        .await?;
    for (phase, expected) in [
        ("Pending", "10.1.0.0/24 10.2.0.7/32"),
        ("Succeeded", "10.1.0.0/24"),
    ] {
        objects
            .set_status(
                POD,
                DEMO,
                "default",
                &json!({"phase": phase, "podIP": "10.2.0.7"}),
            )
            .await?;
        wait_listed(&mut index, Some(expected)).await?;
    }

    api.stop_api().await?;
    wait_listed(&mut index, None).await?;
    api.stop().await;
    Ok(())
}
