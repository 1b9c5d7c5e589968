//! AuthorizationPolicies with the action `CUSTOM`, which ask a service.

use std::convert::Infallible;
use std::time::Duration;

use agent_policy::{Authorizer, AuthorizerProtocol, HttpAuthorizer};
use agent_testkit::clusterset::port;
use agent_testkit::resources::settings;
use agent_translate::{MeshSettings, Translator};
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Response};
use federation_testkit::addresses::unused_address;
use futures::stream;
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::gateway::Edge;
use crate::support::mesh::PORT;

fn ask(path: &str, provider: &str) -> Value {
    json!({
        "kind": "AuthorizationPolicy",
        "spec": {
            "action": "CUSTOM",
            "provider": { "name": provider },
            "rules": [{ "to": [{ "operation": { "paths": [path] } }] }],
        },
    })
}

fn authorizer(service: &str, protocol: AuthorizerProtocol, allows_on_failure: bool) -> Authorizer {
    let service = port(&format!("demo/{service}"), PORT);
    Authorizer {
        allows_on_failure,
        ..Authorizer::new(service, protocol, Duration::from_secs(5))
    }
}

/// Allows requests with `x-user: ana`.
async fn decide_http(request: Request) -> Response<Body> {
    let is_ana = request
        .headers()
        .get("x-user")
        .is_some_and(|user| user == "ana");
    let response = Response::builder().status(if is_ana { 200 } else { 418 });
    response
        .header("x-decided", request.uri().path())
        .body(Body::empty())
        .unwrap()
}

/// Refuses all requests: a `CheckResponse` whose status has the code 7, in a frame of gRPC.
async fn refuse_grpc(request: Request) -> Response<Body> {
    assert_eq!(
        request.uri().path(),
        "/envoy.service.auth.v3.Authorization/Check"
    );

    let message = Frame::data(axum::body::Bytes::from_static(&[
        0, 0, 0, 0, 4, 0x0a, 2, 8, 7,
    ]));
    let trailers = HeaderMap::from_iter([(
        "grpc-status".parse().unwrap(),
        HeaderValue::from_static("0"),
    )]);

    let frames = [message, Frame::trailers(trailers)].map(Ok::<_, Infallible>);
    let body = Body::new(StreamBody::new(stream::iter(frames)));
    Response::builder()
        .header("content-type", "application/grpc")
        .body(body)
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn authorizers_decide_about_requests() {
    let mut edge = Edge::start().await;
    for (name, router) in [
        ("http", Router::new().fallback(decide_http)),
        ("grpc", Router::new().fallback(refuse_grpc)),
    ] {
        let listener = TcpListener::bind((unused_address(), 0)).await.unwrap();
        edge.gateway
            .add_endpoints(name, name, &[listener.local_addr().unwrap()]);
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    }
    let http = AuthorizerProtocol::Http(HttpAuthorizer {
        path_prefix: "/check".to_owned(),
        request_headers: vec!["X-User".to_owned()],
        forwarded_headers: vec!["x-decided".to_owned()],
        refusal_headers: vec!["x-decided".to_owned()],
        ..HttpAuthorizer::default()
    });
    let authorizers = std::sync::Arc::new(
        [
            ("http".to_owned(), authorizer("http", http.clone(), false)),
            (
                "grpc".to_owned(),
                authorizer("grpc", AuthorizerProtocol::Grpc, false),
            ),
            ("gone".to_owned(), authorizer("gone", http.clone(), false)),
            ("optional".to_owned(), authorizer("gone", http, true)),
        ]
        .into(),
    );
    edge.gateway.translator = Translator::new(MeshSettings {
        authorizers,
        ..settings()
    });

    edge.apply(&[ask("/a*", "http")]).await;
    let status = async |edge: &Edge, path: &str| edge.get_path(path).await.status;
    assert_eq!(status(&edge, "/b").await, 200, "the policy does not apply");
    let refusal = edge.get_path("/ab").await;
    assert_eq!(
        (
            refusal.status,
            refusal.headers.get("x-decided").map(String::as_str)
        ),
        (418, Some("/check/ab"))
    );
    edge.apply(&[ask("/*", "http")]).await;
    assert_eq!(
        edge.get(&[("x-user", "ana")]).await.request()["headers"]["x-decided"],
        "/check/"
    );

    for (provider, expected) in [
        ("grpc", 403),
        ("gone", 403),
        ("optional", 200),
        ("unknown", 403),
    ] {
        edge.apply(&[ask("/a", provider)]).await;
        assert_eq!(
            (status(&edge, "/a").await, status(&edge, "/b").await),
            (expected, 200),
            "{provider}"
        );
    }
    edge.apply(&[ask("/a", "http"), ask("/b", "grpc")]).await;
    assert_eq!(
        (status(&edge, "/a").await, status(&edge, "/b").await),
        (418, 403),
        "only one is asked"
    );
}
