//! What a pod gets from the agent with the tokens of a real API server, and from the webhook
//! without a token.

mod agent;

use std::io;

use agent_kubernetes::tokens::{TokenError, TokenReviewer};
use federation_testkit::eventually;
use futures::{StreamExt, stream};
use multi_cluster_e2e_kube::Kind;
use multi_cluster_e2e_kube::options::ADMIN;
use serde_json::json;
use tokio::task::JoinSet;
use tonic::Code;

use self::agent::{AUDIENCE, Agent};
use super::federation::{DEMO, TIMEOUT};

const WEB: &str = "spiffe://east.lab/ns/demo/sa/web";
const ADMINISTRATOR: &str = "spiffe://east.lab/ns/demo/sa/admin";

/// The parts share one agent, because API servers start slowly.
#[tokio::test(flavor = "multi_thread")]
async fn pod_gets_only_what_its_token_proves() -> anyhow::Result<()> {
    let agent = Agent::start().await?;
    sidecar_gets_only_its_own_identity(&agent).await?;
    token_ends_with_its_pod(&agent).await?;
    node_proxy_gets_only_pods_of_its_node(&agent).await?;
    webhook_evicts_unfinished_requests(&agent).await?;
    agent.federation.stop().await
}

async fn sidecar_gets_only_its_own_identity(agent: &Agent) -> anyhow::Result<()> {
    let web = agent.create_pod(DEMO, "web", "web", "a").await?;
    agent.create_pod(DEMO, "admin", "admin", "a").await?;
    assert_eq!(
        agent.secrets(&web.token, &[WEB, ADMINISTRATOR]).await,
        Ok(vec![WEB.to_owned()])
    );

    let objects = &agent.federation.east().objects;
    for audience in ["https://kubernetes.default.svc", "vault"] {
        let token = objects
            .create_pod_token(DEMO, "web", "web", audience)
            .await?;
        assert_eq!(
            agent.secrets(&token, &[WEB]).await,
            Err(Code::Unauthenticated),
            "{audience}"
        );
    }
    assert_eq!(
        agent.secrets("admin-token", &[WEB]).await,
        Err(Code::Unauthenticated),
        "the token of a user"
    );

    // The agent believes the name of the pod in a token.
    assert!(
        objects
            .create_pod_token(DEMO, "web", "admin", AUDIENCE)
            .await
            .is_err()
    );
    Ok(())
}

async fn token_ends_with_its_pod(agent: &Agent) -> anyhow::Result<()> {
    let east = agent.federation.east();
    // Without a node, a pod is deleted at once.
    let deleted = agent.create_pod(DEMO, "db-0", "web", "").await?;
    east.objects.delete(Kind::POD, DEMO, "db-0").await?;
    east.wait_deleted(Kind::POD, "db-0").await?;
    let successor = agent.create_pod(DEMO, "db-0", "web", "").await?;

    // The API server reads pods from a cache, and the agent would cache an early result for a
    // minute.
    let client = east.api.client(ADMIN).await?;
    let review = async || {
        TokenReviewer::new(client.clone())
            .review(&deleted.token, AUDIENCE)
            .await
    };
    eventually(TIMEOUT, async || {
        matches!(review().await, Err(TokenError::Refused(_)))
    })
    .await?;

    assert_eq!(
        agent.secrets(&deleted.token, &[WEB]).await,
        Err(Code::Unauthenticated)
    );
    assert_eq!(
        agent.secrets(&successor.token, &[WEB]).await,
        Ok(vec![WEB.to_owned()])
    );
    Ok(())
}

async fn node_proxy_gets_only_pods_of_its_node(agent: &Agent) -> anyhow::Result<()> {
    let other_node = agent
        .create_pod("kube-system", "proxy-b", "isthmus-node", "b")
        .await?;
    let other_namespace = agent
        .create_pod(DEMO, "proxy-a", "isthmus-node", "a")
        .await?;
    let proxy = agent
        .create_pod("kube-system", "proxy-a", "isthmus-node", "a")
        .await?;
    let pod = agent.create_pod(DEMO, "ambient", "web", "a").await?;
    let label = json!({"metadata": {"labels": {"isthmus.dev/dataplane-mode": "ambient"}}});
    agent
        .federation
        .east()
        .objects
        .merge(Kind::POD, DEMO, "ambient", label)
        .await?;

    let id = eventually(TIMEOUT, async || {
        agent.issue(&proxy.token, &pod.uid).await.ok()
    })
    .await?;
    assert_eq!(id, WEB);
    for caller in [&other_node, &other_namespace, &pod] {
        assert_eq!(
            agent.issue(&caller.token, &pod.uid).await,
            Err(Code::PermissionDenied)
        );
    }
    Ok(())
}

async fn webhook_evicts_unfinished_requests(agent: &Agent) -> anyhow::Result<()> {
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_danger_accept_invalid_certs(true)
        .build()?;
    let post = || {
        client
            .post(format!("https://{}/inject", agent.webhook))
            .header("content-type", "application/json")
    };

    let send_unfinished = |bytes: usize| {
        let body = stream::iter([io::Result::Ok(vec![b' '; bytes])]).chain(stream::pending());
        post().body(reqwest::Body::wrap_stream(body)).send()
    };
    let review =
        json!({"request": {"uid": "1", "object": {"metadata": {}, "spec": {"containers": []}}}});

    let oldest = tokio::spawn(send_unfinished(1));
    assert_eq!(post().json(&review).send().await?.status(), 200);
    assert!(!oldest.is_finished());

    // Together, they are just above the limit of 32 MiB.
    let _large: JoinSet<_> = (0..11).map(|_| send_unfinished(3 << 20)).collect();
    assert_eq!(oldest.await??.status(), 429);
    assert_eq!(post().json(&review).send().await?.status(), 200);
    Ok(())
}
