//! Keys of JSON Web Tokens from a server.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use agent_agent::jwks::{FetchError, Fetcher, JwksByUrl, follow};
use agent_objects::source_state::SourceState;
use agent_testkit::resources::Resources;
use axum::Router;
use axum::http::{StatusCode, Uri};
use federation_kit::drain;
use federation_testkit::within_deadline;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;

const KEYS: &str = r#"{"keys":[{"kty":"RSA"}]}"#;

fn state(documents: &[Value]) -> Arc<SourceState> {
    Arc::new(SourceState {
        objects: Resources::decode(documents).objects,
        loaded: true,
        ..SourceState::default()
    })
}

/// Answers with these texts by path. The first request fails.
async fn server(texts: Arc<Mutex<BTreeMap<String, String>>>) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let requests = Arc::new(AtomicUsize::new(0));

    let handler = async move |uri: Uri| match texts.lock().unwrap().get(uri.path()) {
        Some(text) if requests.fetch_add(1, Ordering::Relaxed) > 0 => {
            (StatusCode::OK, text.clone())
        }
        _ => (StatusCode::SERVICE_UNAVAILABLE, String::new()),
    };

    tokio::spawn(async move {
        axum::serve(listener, Router::new().fallback(handler))
            .await
            .unwrap()
    });
    format!("http://{address}")
}

#[tokio::test]
async fn keys_are_fetched_until_no_policy_needs_them() {
    let texts = Arc::new(Mutex::new(BTreeMap::from([(
        "/keys".to_owned(),
        KEYS.to_owned(),
    )])));

    let server = server(Arc::clone(&texts)).await;
    let configuration = json!({ "jwks_uri": format!("{server}/keys") }).to_string();
    texts.lock().unwrap().insert(
        "/.well-known/openid-configuration".to_owned(),
        configuration,
    );

    let rules =
        json!([{ "issuer": "a", "jwksUri": format!("{server}/keys") }, { "issuer": server }]);
    let document = json!({
        "apiVersion": "security.istio.io/v1", "kind": "RequestAuthentication",
        "metadata": { "name": "a" }, "spec": { "jwtRules": rules },
    });

    let (source, source_seen) = watch::channel(state(&[document]));
    let (keys, mut keys_seen) = watch::channel(JwksByUrl::default());
    let (trigger, watcher) = drain::channel();
    let task = tokio::spawn(follow(
        Fetcher::new().unwrap(),
        source_seen,
        keys,
        Default::default(),
        watcher,
    ));
    let have_keys = |keys: &JwksByUrl| keys.len() == 2 && keys.values().all(|keys| &**keys == KEYS);
    within_deadline(keys_seen.wait_for(have_keys))
        .await
        .unwrap();

    source.send_replace(state(&[]));
    within_deadline(keys_seen.wait_for(|keys| keys.is_empty()))
        .await
        .unwrap();
    drop(trigger);
    task.await.unwrap();
}

#[tokio::test]
async fn other_answers_are_no_keys() {
    let texts = [
        ("/page", "<html>".to_owned()),
        ("/empty", "{\"keys\":[]}".to_owned()),
        ("/large", " ".repeat(300_000)),
    ];

    let texts = texts.map(|(path, text)| (path.to_owned(), text));
    let server = server(Arc::new(Mutex::new(texts.into()))).await;
    let fetcher = Fetcher::new().unwrap();
    let fetch = async |path: &str| fetcher.fetch(&format!("{server}{path}")).await.unwrap_err();
    assert!(matches!(
        fetch("/page").await,
        FetchError::Status(StatusCode::SERVICE_UNAVAILABLE)
    ));
    assert!(matches!(fetch("/page").await, FetchError::NotKeys));
    assert!(matches!(fetch("/empty").await, FetchError::NotKeys));
    assert!(matches!(fetch("/large").await, FetchError::TooLarge));

    let closed = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .unwrap()
        .local_addr()
        .unwrap();

    assert!(matches!(
        fetcher.fetch(&format!("http://{closed}/")).await,
        Err(FetchError::Unreachable(_))
    ));
}
