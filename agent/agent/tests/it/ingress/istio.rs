//! Gateways of Istio with their VirtualServices.

use std::net::SocketAddr;
use std::num::NonZeroU16;

use agent_testkit::gateway_api::secret;
use federation_testkit::addresses::unused_port;
use federation_testkit::http::{get_on, http_get};
use federation_testkit::web::{self, WebCa};
use serde_json::{Value, json};

use super::https::{connect, get};
use crate::support::ingress::Gateway;
use crate::support::mesh::PORT;
use crate::support::sidecar::Sidecar;

fn document(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "networking.istio.io/v1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}

pub(super) fn gateway_with(servers: &[Value]) -> Value {
    document(
        "Gateway",
        "public",
        &json!({ "selector": { "istio": "ingressgateway" }, "servers": servers }),
    )
}

pub(super) fn server(port: NonZeroU16, protocol: &str, hosts: &[&str], tls: Value) -> Value {
    let mut server =
        json!({ "port": { "number": port, "name": "a", "protocol": protocol }, "hosts": hosts });
    if !tls.is_null() {
        server["tls"] = tls;
    }
    server
}

/// A VirtualService for the Gateway.
pub(super) fn service(name: &str, hosts: &[&str], rules: Value) -> Value {
    let mut spec = json!({ "hosts": hosts, "gateways": ["public"] });
    spec.as_object_mut()
        .unwrap()
        .extend(rules.as_object().unwrap().clone());
    document("VirtualService", name, &spec)
}

pub(super) fn to(service: &str) -> Value {
    json!([{ "destination": { "host": service, "port": { "number": PORT } } }])
}

/// The same shape as the documents of Istio's example Bookinfo.
#[tokio::test]
async fn virtual_services_for_one_host_apply_together() {
    let (mut gateway, port) = Gateway::start_istio().await;
    let path = |kind: &str, path: &str| json!({ "uri": { kind: path } });
    let matches = json!([
        path("exact", "/productpage"),
        path("prefix", "/static"),
        path("exact", "/login")
    ]);

    let delegate = json!({ "match": [path("prefix", "/api")], "delegate": { "name": "api" } });
    let rewrite = json!({ "match": [path("prefix", "/api/v1")], "rewrite": { "uri": "/" }, "route": to("other") });

    let documents = [
        gateway_with(&[server(port, "HTTP", &["*"], Value::Null)]),
        service(
            "bookinfo",
            &["*"],
            json!({ "http": [{ "match": matches, "route": to("web") }, delegate] }),
        ),
        document("VirtualService", "api", &json!({ "http": [rewrite] })),
        service(
            "reviews",
            &["*"],
            json!({ "http": [{ "match": [path("prefix", "/reviews")], "route": to("other") }] }),
        ),
        service(
            "own",
            &["own.example.com"],
            json!({ "http": [{ "directResponse": { "status": 204 } }] }),
        ),
    ];

    gateway.apply(&documents).await;

    for (host, path, expected) in [
        ("www.example.com", "/productpage", "web"),
        ("www.example.com", "/static/a.css", "web"),
        ("www.example.com", "/reviews/1", "other"),
        ("www.example.com", "/api/v1/products", "other"),
        ("www.example.com", "/api/v2", "404"),
        ("www.example.com", "/", "404"),
        ("own.example.com", "/productpage", "204"),
    ] {
        assert_eq!(
            gateway.get(port, host, path, &[]).await.pod(),
            expected,
            "{host}{path}"
        );
    }

    gateway.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn https_replaces_http_and_can_need_certificates_of_clients() {
    let (mut gateway, http) = Gateway::start_istio().await;
    let https = unused_port();
    let ca = WebCa::generate();
    let clients = json!({"kind": "Secret", "metadata": {"name": "all-cacert"}, "stringData": {"ca.crt": ca.pem()}});
    gateway
        .cluster
        .extend([secret("all", &ca.issue("*.example.com")), clients]);

    let tls = |mode: &str, version: &str| json!({ "mode": mode, "credentialName": "all", "minProtocolVersion": version });
    let documents = [
        gateway_with(&[
            server(
                http,
                "HTTP",
                &["*.example.com"],
                json!({ "httpsRedirect": true }),
            ),
            server(
                https,
                "HTTPS",
                &["www.example.com"],
                tls("SIMPLE", "TLSV1_3"),
            ),
            server(
                https,
                "HTTPS",
                &["old.example.com"],
                tls("SIMPLE", "TLSV1_2"),
            ),
            server(
                https,
                "HTTPS",
                &["admin.example.com"],
                tls("MUTUAL", "TLS_AUTO"),
            ),
        ]),
        service(
            "web",
            &["*.example.com"],
            json!({ "http": [{ "route": to("web") }] }),
        ),
    ];

    gateway.apply(&documents).await;
    let redirect = gateway.get(http, "www.example.com", "/a?b=c", &[]).await;
    assert_eq!(
        (redirect.status, &*redirect.headers["location"]),
        (301, "https://www.example.com:443/a?b=c")
    );

    let own = ca.issue("client");
    for (host, own, expected) in [
        ("www.example.com", None, Some("web")),
        ("admin.example.com", Some(&*own), Some("web")),
        ("admin.example.com", None, None),
    ] {
        let answer = async {
            get(
                connect(&gateway, https, host, ca.client(own, &[])).await?,
                host,
            )
            .await
        }
        .await;

        assert_eq!(
            answer.ok().as_deref(),
            expected,
            "{host}, {}",
            own.is_some()
        );
    }

    assert!(
        connect(&gateway, https, "www.example.com", ca.old_client())
            .await
            .is_err()
    );

    assert!(
        connect(&gateway, https, "old.example.com", ca.old_client())
            .await
            .is_ok()
    );

    gateway.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn connections_are_forwarded_by_name_or_port() {
    let (mut gateway, tcp) = Gateway::start_istio().await;
    let tls = unused_port();
    let ca = WebCa::generate();

    gateway
        .add_tls_service("secure", web::server(&ca.issue("db.example.com"), &[]))
        .await;

    let sni = |name: &str| json!({ "match": [{ "port": tls, "sniHosts": [name] }], "route": to("secure") });
    let documents = [
        gateway_with(&[
            server(
                tls,
                "TLS",
                &["*.example.com"],
                json!({ "mode": "PASSTHROUGH" }),
            ),
            server(tcp, "TCP", &["*"], Value::Null),
        ]),
        service(
            "secure",
            &["db.example.com"],
            json!({ "tls": [sni("db.example.com")] }),
        ),
        service(
            "plain",
            &["*"],
            json!({ "tcp": [{ "match": [{ "port": tcp }], "route": to("web") }] }),
        ),
    ];

    gateway.apply(&documents).await;

    let stream = connect(&gateway, tls, "db.example.com", ca.client(None, &[]))
        .await
        .unwrap();
    assert_eq!(
        get_on(stream, "any", "/").await.unwrap(),
        (200, "secure".to_owned())
    );

    assert!(
        connect(&gateway, tls, "other.example.com", ca.client(None, &[]))
            .await
            .is_err()
    );

    let (_, body) = http_get(gateway.at(tcp), "any", "/").await.unwrap();
    assert!(body.contains("\"web\""), "{body}");

    gateway.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn requests_of_sidecars_can_go_through_a_gateway() {
    let (mut gateway, port) = Gateway::start_istio().await;
    let mut sidecar = Sidecar::start().await;
    sidecar.add_service("web", &[("direct", "v1")]).await;
    sidecar.add_endpoints("egress", "undeclared", &[gateway.at(port)]);

    let host = "web.demo.svc.cluster.local";
    let rule =
        |place: &str, service| json!({ "match": [{ "gateways": [place] }], "route": to(service) });
    let rules = [rule("mesh", "egress"), rule("public", "other")];
    let spec = json!({ "hosts": [host], "gateways": ["mesh", "public"], "http": rules });
    let both = document("VirtualService", "egress", &spec);
    let server = server(port, "HTTP", &[host], Value::Null);
    gateway
        .apply(&[gateway_with(&[server]), both.clone()])
        .await;

    sidecar.apply(&[both]).await;
    assert_eq!(
        sidecar
            .send("GET", "web", "/", &[("host", host)])
            .await
            .pod(),
        "other"
    );
}

/// An egress gateway: sidecars send requests for a host to it, and it adds TLS.
#[tokio::test]
async fn requests_leave_the_mesh_through_a_gateway() {
    let (mut gateway, port) = Gateway::start_istio().await;
    let plain = gateway.start_pod("plain").await;

    let secure = gateway
        .add_tls_service(
            "secure",
            web::server(&WebCa::generate().issue("secure"), &[]),
        )
        .await;

    let host = |name: &str, server: SocketAddr| {
        let entry = json!({
            "hosts": [name],
            "ports": [{ "number": PORT, "name": "http", "protocol": "HTTP" }],
            "resolution": "STATIC",
            "endpoints": [{ "address": server.ip(), "ports": { "http": server.port() } }],
        });

        // Only a root namespace can send the gateway of another namespace to a loopback address.
        let mut entry = document("ServiceEntry", name, &entry);
        entry["metadata"]["namespace"] = "isthmus-system".into();
        entry
    };

    let tls = json!({ "mode": "SIMPLE", "insecureSkipVerify": true });
    let rule = json!({ "host": "secure.example.com", "trafficPolicy": { "tls": tls } });
    let mut rule = document("DestinationRule", "secure", &rule);
    rule["metadata"]["namespace"] = "isthmus-system".into();

    let hosts = ["plain.example.com", "secure.example.com"];
    let route = |host: &str| service(host, &[host], json!({ "http": [{ "route": to(host) }] }));
    let documents = [
        host(hosts[0], plain),
        host(hosts[1], secure),
        rule,
        gateway_with(&[server(port, "HTTP", &hosts, Value::Null)]),
        route(hosts[0]),
        route(hosts[1]),
    ];

    gateway.apply(&documents).await;
    assert_eq!(gateway.get(port, hosts[0], "/", &[]).await.pod(), "plain");
    assert_eq!(gateway.get(port, hosts[1], "/", &[]).await.body, "secure");
    assert_eq!(
        gateway
            .get(port, "other.example.com", "/", &[])
            .await
            .status,
        404
    );

    gateway.envoy.assert_no_rejections().await;
}
