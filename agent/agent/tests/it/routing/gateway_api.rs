//! Routes of the Gateway API, through the Envoy of a sidecar.

use agent_testkit::resources::service;
use serde_json::{Value, json};

use crate::support::sidecar::Sidecar;

/// A route of the service `web`.
fn route(kind: &str, rules: &Value) -> Value {
    json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": {"name": "web"},
        "spec": {"parentRefs": [{"group": "", "kind": "Service", "name": "web"}], "rules": rules},
    })
}

fn to(service: &str) -> Value {
    json!([{"name": service, "port": 15001}])
}

#[tokio::test]
async fn requests_follow_routes_of_the_gateway_api() {
    let mut sidecar = Sidecar::start().await;
    sidecar.add_service("web", &[("web", "v1")]).await;
    sidecar.add_service("other", &[("other", "v1")]).await;
    for (condition, method, path) in [
        (
            json!({"path": {"type": "RegularExpression", "value": "/[0-9]+"}}),
            "GET",
            "/42",
        ),
        (json!({"method": "POST"}), "POST", "/"),
        (
            json!({"headers": [{"name": "x", "type": "RegularExpression", "value": "1+"}]}),
            "GET",
            "/",
        ),
        (json!({"path": {"value": "/a"}}), "GET", "/a/b"),
    ] {
        let rules = json!([{"matches": [condition], "backendRefs": to("other")}, {"backendRefs": to("web")}]);
        sidecar.apply(&[route("HTTPRoute", &rules)]).await;

        let headers = if condition.get("headers").is_some() {
            [("x", "11")].as_slice()
        } else {
            &[]
        };

        assert_eq!(
            sidecar.send(method, "web", path, headers).await.pod(),
            "other",
            "{condition}"
        );
        assert_eq!(sidecar.get("web", "/ab").await.pod(), "web", "{condition}");
    }

    let rewrite = json!({"type": "URLRewrite", "urlRewrite": {
        "hostname": "other.example", "path": {"type": "ReplaceFullPath", "replaceFullPath": "/new"},
    }});
    sidecar
        .apply(&[route(
            "HTTPRoute",
            &json!([{"filters": [rewrite], "backendRefs": to("other")}]),
        )])
        .await;
    let request = sidecar.get("web", "/old?id=1").await.request();
    assert_eq!(
        (&request["path"], &request["headers"]["host"]),
        (&json!("/new?id=1"), &json!("other.example"))
    );

    sidecar
        .apply(&[route(
            "HTTPRoute",
            &json!([{"timeouts": {"request": "200ms"}, "backendRefs": to("web")}]),
        )])
        .await;
    assert_eq!(sidecar.get("web", "/slow").await.status, 504);
    sidecar
        .apply(&[route("HTTPRoute", &json!([{"backendRefs": to("missing")}]))])
        .await;
    assert_eq!(sidecar.get("web", "/").await.status, 500);

    // A headless Service has no address, but can get the requests to others.
    let endpoint = sidecar.start_pod("headless").await;
    sidecar.cluster.extend(service(
        "without-address",
        "None",
        ("http", 15_001),
        &[endpoint],
    ));
    sidecar
        .apply(&[route(
            "HTTPRoute",
            &json!([{"backendRefs": to("without-address")}]),
        )])
        .await;
    assert_eq!(sidecar.get("web", "/").await.pod(), "headless");

    // Both kinds have rules for the port. Those for gRPC take precedence.
    let matches = json!([{"method": {"service": "shop.Cart", "method": "Add"}}]);
    let grpc = route(
        "GRPCRoute",
        &json!([{"matches": matches, "backendRefs": to("other")}]),
    );
    sidecar
        .apply(&[
            grpc,
            route("HTTPRoute", &json!([{"backendRefs": to("web")}])),
        ])
        .await;
    assert_eq!(
        sidecar
            .send("POST", "web", "/shop.Cart/Add", &[])
            .await
            .pod(),
        "other"
    );
    assert_eq!(
        sidecar
            .send("POST", "web", "/shop.Cart/Remove", &[])
            .await
            .status,
        404
    );
}
