//! What clients on the internet could abuse.

use agent_testkit::gateway_api::hosts;
use federation_testkit::http::http_get;
use serde_json::{Value, json};

use crate::support::ingress::{Gateway, to};

#[tokio::test]
async fn clients_cannot_set_headers_of_proxies() {
    let (mut gateway, port) = Gateway::start_http().await;
    gateway
        .apply_http(port, hosts(&[("*", to(&[("web", 1)]))]))
        .await;

    let internal = [
        "x-envoy-upstream-alt-stat-name",
        "x-envoy-decorator-operation",
        "x-envoy-original-path",
        "x-envoy-max-retries",
        "x-isthmus-destination",
        "x-forwarded-client-cert",
    ];

    let headers: Vec<_> = internal.iter().map(|name| (*name, "forged")).collect();
    let headers = [
        headers.as_slice(),
        &[
            ("x-forwarded-for", "192.0.2.7"),
            ("x-forwarded-proto", "https"),
        ],
    ]
    .concat();

    let request = gateway.get(port, "any", "/", &headers).await.request();
    for name in internal {
        assert_eq!(request["headers"][name], Value::Null, "{name}");
    }

    // Envoy writes its own address for clients on the same machine.
    let addresses: Vec<_> = request["headers"]["x-forwarded-for"]
        .as_str()
        .unwrap()
        .split(',')
        .collect();

    assert!(
        addresses.len() == 2 && addresses[0] == "192.0.2.7",
        "{addresses:?}"
    );
    assert_eq!(request["headers"]["x-envoy-external-address"], "127.0.0.1");
    assert_eq!(request["headers"]["x-forwarded-proto"], "http");

    let request = gateway
        .get(port, "any", "/", &[("x_forwarded_client_cert", "forged")])
        .await
        .request();
    assert_eq!(request["headers"]["x_forwarded_client_cert"], Value::Null);
}

#[tokio::test]
async fn other_spellings_of_a_path_follow_its_rules() {
    let (mut gateway, port) = Gateway::start_http().await;
    let rule = |path: &str, service: &str| json!({"matches": [{"path": {"value": path}}], "backendRefs": [{"name": service, "port": 15001}]});
    gateway
        .apply_http(
            port,
            hosts(&[("*", json!([rule("/admin", "other"), rule("/", "web")]))]),
        )
        .await;

    for path in [
        "/admin",
        "/a/../admin",
        "/%61dmin",
        "/a/%2e%2e/admin",
        "/./admin/",
    ] {
        let (status, body) = http_get(gateway.at(port), "any", path).await.unwrap();
        assert!(
            status == 200 && body.contains("\"other\""),
            "{path}: {status} {body}"
        );
    }

    for path in ["/group%2Fproject", "/files//a"] {
        let (status, body) = http_get(gateway.at(port), "any", path).await.unwrap();
        assert!(
            status == 200 && body.contains(path),
            "{path}: {status} {body}"
        );
    }
}
