//! Joining with a token.

use federation_client::{ClientError, Servers, join};
use federation_kit::http_proxy::HttpProxy;
use federation_trust::{JoinTokenText, PrivateKey};
use tonic::Code;

use crate::http_proxy::behind_proxy;
use federation_testkit::fake_federation::{Federation, clusterset, servers, timing};

fn token(federation: &Federation) -> JoinTokenText {
    JoinTokenText::generate("east".parse().unwrap(), federation.ca.fingerprint())
}

#[tokio::test]
async fn agent_joins_with_a_token_and_a_server_address() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    // No server listens on the first address, so the agent tries the next one.
    let list = Servers::new(vec!["127.0.0.1:1".to_owned(), server.address.clone()]).unwrap();
    let key = PrivateKey::generate().unwrap();
    let joined = join(&list, &token(&federation), &key, &timing())
        .await
        .unwrap();
    assert_eq!(
        joined.identity.id().to_string(),
        "spiffe://lab/isthmus/agent/east"
    );
    assert_eq!(joined.clusterset, clusterset());
    assert_eq!(joined.bundle, federation.bundle());
    assert_eq!(joined.servers, std::slice::from_ref(&server.address));

    // The first response may have been lost, so the same key can use the token again. Other keys
    // cannot.
    join(&list, &token(&federation), &key, &timing())
        .await
        .unwrap();
    let other_key = PrivateKey::generate().unwrap();
    let error = join(&list, &token(&federation), &other_key, &timing())
        .await
        .unwrap_err();
    assert!(error.is_final(), "{error}");
    assert_eq!(error.refusal(), Some(Code::PermissionDenied));
}

#[tokio::test]
async fn agent_joins_through_a_proxy_unless_no_proxy_names_the_server() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let key = PrivateKey::generate().unwrap();
    let (list, _proxy) = behind_proxy(&server.address).await;
    join(&list, &token(&federation), &key, &timing())
        .await
        .unwrap();

    let stopped =
        |no_proxy| servers(&[&server]).with_proxy(HttpProxy::new("127.0.0.1:1", no_proxy).ok());
    join(
        &stopped("127.0.0.0/8"),
        &token(&federation),
        &key,
        &timing(),
    )
    .await
    .unwrap();
    let error = join(&stopped(""), &token(&federation), &key, &timing())
        .await
        .unwrap_err();
    assert!(
        !error.is_final() && error.chain().contains("HTTP proxy 127.0.0.1:1"),
        "{}",
        error.chain()
    );
}

#[tokio::test]
async fn agent_sends_no_token_to_a_server_of_another_ca() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let other = JoinTokenText::generate("east".parse().unwrap(), [7; 32]);
    let key = PrivateKey::generate().unwrap();
    let error = join(&servers(&[&server]), &other, &key, &timing())
        .await
        .unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");

    let expected = "the join token belongs to another clusterset than this server of lab";
    assert_eq!(
        error.chain().matches(expected).count(),
        1,
        "{}",
        error.chain()
    );

    assert_eq!(
        federation.configure(|behavior| behavior.token_used_by),
        None
    );
}

#[tokio::test]
async fn agent_rejects_a_certificate_for_another_cluster() {
    let federation = Federation::new();
    federation.configure(|behavior| behavior.issue_for = Some("west".to_owned()));

    let server = federation.start(1).await;
    let key = PrivateKey::generate().unwrap();
    let error = join(&servers(&[&server]), &token(&federation), &key, &timing())
        .await
        .unwrap_err();

    assert!(
        error.chain().contains("spiffe://lab/isthmus/agent/west"),
        "{}",
        error.chain()
    );
}
