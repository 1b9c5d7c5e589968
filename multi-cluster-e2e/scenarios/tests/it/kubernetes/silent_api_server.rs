//! An agent replaces silent connections to its API server, and `isthmus check` reports an agent
//! whose view is stale.

use agent_kubernetes::connect::{ClientOptions, connect};
use agent_kubernetes::tokens::{TokenError, TokenReviewer};
use federation_testkit::eventually;
use multi_cluster_e2e_kube::proxy::Proxy;
use multi_cluster_e2e_kube::{ApiServer, Kind, kubeconfig};
use serde_json::{Value, json};

use super::cluster::SYSTEM;
use super::federation::{Crds, KubeFederation, TIMEOUT};

/// Needs the watches and the writes of the agent of `west`.
async fn export(federation: &KubeFederation, service: &str) -> anyhow::Result<()> {
    federation.west().create_service(service).await?;
    federation.west().export(service).await?;
    federation
        .west()
        .wait_condition(service, "Ready", "True")
        .await
        .map(drop)
}

async fn wait_current(federation: &KubeFederation) -> anyhow::Result<()> {
    federation
        .wait_check("current views", |output| {
            !output.contains("watches_failing")
        })
        .await
}

async fn review_tokens_across_a_silence(api: &ApiServer) -> anyhow::Result<()> {
    let proxy = Proxy::start(api.address()).await?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, kubeconfig::text(proxy.address(), api.ca(), "agent"))?;
    let client = connect(&ClientOptions {
        kubeconfig: Some(file.path().into()),
        context: None,
    })
    .await?;
    let is_reviewed = async || {
        matches!(
            TokenReviewer::new(client.clone())
                .review("token", "audience")
                .await,
            Err(TokenError::Refused(_))
        )
    };
    assert!(is_reviewed().await);

    let open = proxy.accepted();
    proxy.silence(move |number| number < open);
    eventually(TIMEOUT, is_reviewed).await?;
    assert!(proxy.accepted() > open);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_replaces_silent_connections_and_reports_a_stale_view() -> anyhow::Result<()> {
    let federation = KubeFederation::without_agents(Crds::Installed).await?;
    let proxy = federation.insert_proxy(federation.west()).await?;
    federation.start_agents().await?;
    export(&federation, "before").await?;

    // The first connections of the agent continue to work.
    let open = proxy.accepted();
    proxy.silence(move |number| (2..open).contains(&number));
    tokio::try_join!(
        export(&federation, "after"),
        review_tokens_across_a_silence(&federation.west().api)
    )?;
    wait_current(&federation).await?;

    proxy.silence(|_| true);
    federation.east().api.set_etcd_frozen(true)?;
    for cluster in ["west", "east"] {
        let problem = format!("the agent of {cluster} cannot read from its API server");
        federation
            .wait_check(&problem, |output| output.contains(&problem))
            .await?;
    }

    proxy.silence(|_| false);
    federation.east().api.set_etcd_frozen(false)?;
    export(&federation, "recovered").await?;
    wait_current(&federation).await?;
    federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_silent_api_server_is_replaced_and_reported() -> anyhow::Result<()> {
    let federation = KubeFederation::without_agents(Crds::Installed).await?;
    let west = federation.west();
    let has_role = |role: &'static str| move |status: &Value| status["replica"]["role"] == role;
    let is_following = |status: &Value| {
        has_role("follower")(status) && status["replica"]["reaches_leader"] == true
    };

    let proxy = federation.insert_proxy(west).await?;
    let first = ("first", federation.launch_replica(west, "first")?);
    federation
        .wait_status_of(first, "the first leader", has_role("leader"))
        .await?;
    let _working_proxy = federation.insert_proxy(west).await?;
    let second = ("second", federation.launch_replica(west, "second")?);
    federation
        .wait_status_of(second, "a follower", is_following)
        .await?;
    for name in ["first", "second"] {
        let labels = json!({"app.kubernetes.io/name": "isthmus-agent", "isthmus.dev/replica": "2"});
        let metadata = json!({"namespace": SYSTEM, "name": name, "labels": labels});
        let spec = json!({"containers": [{"name": "agent", "image": "isthmus"}]});
        west.objects
            .apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
            .await?;

        let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        west.objects
            .set_status(Kind::POD, SYSTEM, name, &status)
            .await?;
    }
    export(&federation, "before").await?;
    wait_current(&federation).await?;

    proxy.silence(|_| true);
    federation
        .wait_status_of(second, "the next leader", has_role("leader"))
        .await?;
    let role = federation
        .wait_status_of(first, "its role", |status| {
            Some(status["replica"]["role"].clone())
        })
        .await?;
    assert_ne!(role, "leader", "two replicas write");
    export(&federation, "after").await?;
    let problem = "the view of first may be stale: it does not report to the leader";
    federation
        .wait_check(problem, |output| output.contains(problem))
        .await?;

    proxy.silence(|_| false);
    federation
        .wait_status_of(first, "the former leader to follow", is_following)
        .await?;
    wait_current(&federation).await?;
    federation.stop().await
}
