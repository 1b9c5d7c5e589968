//! Each server follows its own file with the declared members.

use std::path::Path;

use federation_api::federation as wire;
use federation_api::federation::federation_client::FederationClient;
use federation_api::federation::publish_request::Message as Request;
use federation_model::testing::parse;
use federation_server::config::Config;
use federation_testkit::eventually;
use federation_trust::{Identity, JoinTokenText, PrivateKey, SharedIdentity};
use tonic::{Code, Status};

use super::reason;
use crate::harness::{Federation, LONG, hello, identity_from, join_request};
use crate::streams::Publisher;

async fn start(directory: &Path) -> Federation {
    Federation::start_configured(|config| Config {
        declaration: Some(directory.join(config.id.to_string())),
        ..config
    })
    .await
}

/// Replaces the file at once, as the kubelet does.
fn write(directory: &Path, server: u64, text: &str) {
    std::fs::write(directory.join("new"), text).unwrap();
    std::fs::rename(directory.join("new"), directory.join(server.to_string())).unwrap();
}

async fn join(federation: &Federation, credential: &JoinTokenText) -> Result<Identity, Status> {
    let key = PrivateKey::generate().unwrap();
    let request = join_request(credential, "west", &key);
    let response = federation.anonymous(0).join(request).await?;
    Ok(identity_from(response.get_ref(), &key))
}

async fn status(federation: &Federation, server: usize) -> wire::DeclarationStatus {
    let response = federation
        .admin(server)
        .status(wire::StatusRequest {})
        .await;
    response.unwrap().into_inner().declaration.unwrap()
}

async fn wait_until_ignored(federation: &Federation, server: usize, cause: &str) {
    let is_ignored = async || {
        let ignored = status(federation, server).await.ignored;
        ignored.is_some_and(|it| it.contains(cause))
    };
    eventually(LONG, is_ignored).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn declared_cluster_joins_and_a_copy_waits() {
    let directory = tempfile::tempdir().unwrap();
    let federation = start(directory.path()).await;
    let credential = JoinTokenText::generate(parse("west"), federation.ca.fingerprint());
    let hash = hex::encode(credential.secret_hash().0);

    let text = format!("generation: 1\nclusters:\n  west: {{credentialSha256: \"{hash}\"}}\n");
    write(directory.path(), 2, &text);
    federation
        .wait_for_state(|state| state.declared().generation() == 1)
        .await;
    assert_eq!(status(&federation, 0).await.awaited_clusters, ["west"]);

    let identity = SharedIdentity::new(join(&federation, &credential).await.unwrap());
    let client = FederationClient::new(federation.channel(0, Some(identity)));
    let mut publisher = Publisher::open(client).await.unwrap();
    let hello = Request::Hello(hello("west", 'a'));
    publisher.request(hello).await.unwrap();

    let refusal = join(&federation, &credential).await.unwrap_err();
    assert_eq!(reason(&refusal), "cluster_not_gone");
    assert_eq!(refusal.code(), Code::Unavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn old_or_invalid_file_changes_nothing_and_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let federation = start(directory.path()).await;
    let text = |generation: u64, namespace: &str| {
        format!("generation: {generation}\nclusters: {{west: {{namespaces: [\"{namespace}\"]}}}}")
    };
    write(directory.path(), 1, &text(7, "shop"));
    federation
        .wait_for_state(|state| state.declared().generation() == 7)
        .await;

    for (text, cause) in [
        (text(6, "*"), "it has generation 6, and generation 7"),
        (text(7, "*"), "it has generation 7, and generation 7"),
        (text(8, "Shop"), "the file is invalid"),
    ] {
        write(directory.path(), 2, &text);
        wait_until_ignored(&federation, 1, cause).await;
    }

    assert_eq!(status(&federation, 0).await.ignored, None);
    federation
        .wait_for_state(|state| state.grant_of(&parse("west")).to_string() == "namespaces=shop")
        .await;
}
