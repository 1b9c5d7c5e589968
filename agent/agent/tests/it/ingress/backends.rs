//! How a Gateway connects to services.

use agent_testkit::clusterset::{egress, gateway_target, port};
use agent_testkit::gateway_api::{ca_config_map, edge, hosts, route, secret, tls_listener};
use agent_testkit::resources::{pod, resource, service};
use federation_model::AppProtocol;
use federation_testkit::addresses::unused_port;
use federation_testkit::ca::{bundles, trust_domain};
use federation_testkit::http::http_get;
use federation_testkit::web::{self, WebCa};
use federation_testkit::within_deadline;
use federation_trust::infra;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::backend::Backend;
use crate::support::ingress::{Gateway, to};
use crate::support::mesh::PORT;
use crate::support::peers::{raw_server, remote_gateway};

#[tokio::test]
async fn services_get_the_http_version_that_they_speak() {
    let mut gateway = Gateway::start().await;
    let number = unused_port();
    let backend = Backend::start("backend").await;
    gateway.add_endpoints("plain", "undeclared", &[backend.address()]);
    gateway.add_endpoints("modern", "http2", &[backend.address()]);

    gateway.cluster.extend(service(
        "headless",
        "None",
        ("undeclared", PORT),
        &[backend.address()],
    ));

    let names = ["plain", "modern", "headless"].map(|name| (format!("{name}.example.com"), name));
    let mut routes = hosts(
        &names
            .each_ref()
            .map(|(host, name)| (host.as_str(), to(&[(name, 1)]))),
    );

    routes.push(route("GRPCRoute", "grpc.example.com", to(&[("plain", 1)])));
    let ca = WebCa::generate();
    gateway.cluster.extend([
        secret("all", &ca.issue("*.example.com")),
        edge([tls_listener(number, "HTTPS", "*.example.com", "all")]),
    ]);
    gateway.apply(&routes).await;

    for (host, version) in [
        ("plain.example.com", "HTTP/1.1"),
        ("modern.example.com", "HTTP/2.0"),
        ("headless.example.com", "HTTP/1.1"),
        ("grpc.example.com", "HTTP/2.0"),
    ] {
        let client = gateway
            .client(&[host])
            .tls_backend_preconfigured(ca.client(None, &["h2"]));
        let request = client
            .build()
            .unwrap()
            .get(format!("https://{host}:{number}/version"));

        // A GRPCRoute matches only such requests.
        let response = request
            .header("content-type", "application/grpc")
            .send()
            .await
            .unwrap();

        assert_eq!(response.version(), reqwest::Version::HTTP_2);
        assert_eq!(response.text().await.unwrap(), version, "{host}");
    }

    gateway.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn websockets_reach_a_service() {
    let mut gateway = Gateway::start().await;
    let number = unused_port();
    let switching =
        b"HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: upgrade\r\n\r\nhello";
    gateway.add_endpoints("chat", "undeclared", &[raw_server(switching).await]);
    gateway
        .apply_http(number, hosts(&[("*", to(&[("chat", 1)]))]))
        .await;

    let mut stream = TcpStream::connect(gateway.at(number)).await.unwrap();
    let request =
        "GET / HTTP/1.1\r\nhost: chat\r\nupgrade: websocket\r\nconnection: upgrade\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut response = String::new();
    within_deadline(stream.read_to_string(&mut response))
        .await
        .unwrap();
    assert!(
        response.starts_with("HTTP/1.1 101") && response.ends_with("\r\n\r\nhello"),
        "{response}"
    );
}

#[tokio::test]
async fn services_with_tls_must_have_the_expected_certificate() {
    let mut gateway = Gateway::start().await;
    let number = unused_port();
    let ca = WebCa::generate();
    let other = WebCa::generate();
    let config = web::server(&ca.issue("db.example.com"), &["h2", "http/1.1"]);
    gateway.add_tls_service("secure", config).await;

    gateway.cluster.extend([
        ca_config_map("ca", &ca.pem()),
        ca_config_map("other", &other.pem()),
        route("HTTPRoute", "*", to(&[("secure", 1)])),
    ]);

    let [ca, other] =
        ["ca", "other"].map(|name| json!([{"group": "", "kind": "ConfigMap", "name": name}]));

    let names = json!([{"type": "Hostname", "hostname": "db.example.com"}]);
    for (case, expected) in [
        (
            json!({"hostname": "db.example.com", "caCertificateRefs": ca}),
            200,
        ),
        (
            json!({"hostname": "other.example.com", "caCertificateRefs": ca, "subjectAltNames": names}),
            200,
        ),
        (
            json!({"hostname": "other.example.com", "caCertificateRefs": ca}),
            503,
        ),
        (
            json!({"hostname": "db.example.com", "caCertificateRefs": other}),
            503,
        ),
        (
            json!({"hostname": "db.example.com", "wellKnownCACertificates": "System"}),
            503,
        ),
    ] {
        let spec = json!({"targetRefs": [{"group": "", "kind": "Service", "name": "secure"}], "validation": case});
        gateway
            .apply_http(number, vec![resource("BackendTLSPolicy", "secure", spec)])
            .await;

        let (status, version) = http_get(gateway.at(number), "any", "/version")
            .await
            .unwrap();
        assert_eq!(status, expected, "{case}: {version}");
        assert!(status != 200 || version == "HTTP/1.1");
    }

    gateway.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn endpoints_with_a_sidecar_and_other_clusters_get_mtls() {
    let mut gateway = Gateway::start().await;
    let number = unused_port();
    let id = "spiffe://east.lab/ns/demo/sa/web".parse().unwrap();
    let trusted = bundles([&gateway.east, &gateway.west]);
    let (address, calls) = remote_gateway(&gateway.east, &id, trusted.clone(), "web").await;
    gateway
        .cluster
        .push(pod("web", "web", address.ip(), json!({})));
    gateway.add_endpoints("web", "undeclared", &[address]);

    let west = infra::gateway_id(&trust_domain("west"));
    let (address, calls_to_west) = remote_gateway(&gateway.west, &west, trusted, "west").await;
    let imported = port("demo/web", 15_001);
    let targets = [vec![gateway_target(address, "west", &imported)]];
    let imported_port = egress("240.240.0.1", AppProtocol::Undeclared, targets);
    gateway.gateways.imports.insert(imported, imported_port);

    let import = json!({"group": "multicluster.x-k8s.io", "kind": "ServiceImport", "name": "web", "port": 15001});
    let routes = hosts(&[
        ("here", to(&[("web", 1)])),
        ("all", json!([{"backendRefs": [import]}])),
    ]);
    gateway.apply_http(number, routes).await;

    for (host, name, calls) in [("here", "web", calls), ("all", "west", calls_to_west)] {
        assert_eq!(
            http_get(gateway.at(number), host, "/").await.unwrap(),
            (200, name.to_owned())
        );
        assert_eq!(
            calls.lock().unwrap()[0].client,
            "spiffe://east.lab/ns/demo/sa/edge-isthmus"
        );
    }
}
