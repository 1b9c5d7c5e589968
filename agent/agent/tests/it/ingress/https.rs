//! TLS from clients: names, certificates of both sides, and passthrough.

use std::io;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_testkit::gateway_api::{ca_config_map, edge, hosts, route, secret, tls_listener};
use federation_testkit::addresses::unused_port;
use federation_testkit::http::get_on;
use federation_testkit::web::{self, Certificate, WebCa};
use rustls::ClientConfig;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::istio;
use crate::support::ingress::{Gateway, to};

pub(super) async fn connect(
    gateway: &Gateway,
    port: NonZeroU16,
    name: &str,
    config: ClientConfig,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(gateway.at(port)).await?;
    TlsConnector::from(Arc::new(config))
        .connect(name.to_owned().try_into().unwrap(), stream)
        .await
}

/// The pod that answers a request, or the status.
pub(super) async fn get(stream: TlsStream<TcpStream>, host: &str) -> io::Result<String> {
    let (status, body) = get_on(stream, host, "/").await?;
    let pod = serde_json::from_str::<Value>(&body)
        .ok()
        .map(|request| request["pod"].as_str().unwrap().to_owned());
    Ok(pod.unwrap_or_else(|| status.to_string()))
}

/// Requests for `host` go to the service `to`.

#[tokio::test]
async fn name_of_a_tls_connection_selects_certificate_and_rules() {
    let (mut gateway, port) = Gateway::start_http().await;
    let ca = WebCa::generate();
    let listeners = [
        ("www.example.com", "www"),
        ("*.example.com", "all"),
        ("broken.example.net", "missing"),
    ];
    gateway.cluster.extend([
        edge(listeners.map(|(host, secret)| tls_listener(port, "HTTPS", host, secret))),
        secret("all", &ca.issue("*.example.com")),
    ]);
    gateway.cluster.extend(hosts(&[
        ("www.example.com", to(&[("web", 1)])),
        ("a.example.com", to(&[("other", 1)])),
    ]));
    gateway
        .apply(&[secret("www", &ca.issue("www.example.com"))])
        .await;
    let client = || ca.client(None, &["http/1.1"]);
    let served = async |gateway: &Gateway, name: &str| {
        let stream = connect(gateway, port, name, client()).await.unwrap();
        stream.get_ref().1.peer_certificates().unwrap()[0].clone()
    };
    let first = served(&gateway, "www.example.com").await;
    assert_ne!(first, served(&gateway, "a.example.com").await);
    // Browsers send requests for all hosts of a certificate on one connection.
    for (name, host, expected) in [
        ("www.example.com", "www.example.com", "web"),
        ("www.example.com", "a.example.com", "421"),
        ("www.example.com", "example.org", "404"),
        ("a.example.com", "a.example.com", "other"),
        ("a.example.com", "b.example.com", "404"),
        ("a.example.com", "www.example.com", "421"),
    ] {
        let stream = connect(&gateway, port, name, client()).await.unwrap();
        assert_eq!(
            get(stream, host).await.unwrap(),
            expected,
            "{host} on a connection to {name}"
        );
    }
    for name in ["example.org", "broken.example.net"] {
        assert!(
            connect(&gateway, port, name, client()).await.is_err(),
            "{name}"
        );
    }

    // Open connections continue with a renewed certificate.
    let open = connect(&gateway, port, "www.example.com", client())
        .await
        .unwrap();
    let listeners = gateway
        .envoy
        .stats("^listener_manager.lds.update_success$")
        .await;
    gateway
        .apply(&[secret("www", &ca.issue("www.example.com"))])
        .await;
    assert_ne!(served(&gateway, "www.example.com").await, first);
    assert_eq!(
        gateway
            .envoy
            .stats("^listener_manager.lds.update_success$")
            .await,
        listeners
    );
    assert_eq!(get(open, "www.example.com").await.unwrap(), "web");

    let browser = gateway
        .client(&["www.example.com"])
        .tls_backend_preconfigured(ca.client(None, &["h2"]));
    let response = browser
        .build()
        .unwrap()
        .get(format!("https://www.example.com:{port}/"))
        .send()
        .await
        .unwrap();
    assert_eq!(
        (response.status().as_u16(), response.version()),
        (200, reqwest::Version::HTTP_2)
    );
    gateway.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn clients_need_certificates_only_if_required() {
    let (mut gateway, port) = Gateway::start_istio().await;
    let ca = WebCa::generate();
    let other = WebCa::generate();
    let mut secret = secret("all", &ca.issue("*.example.com"));
    secret["stringData"]["ca.crt"] = ca.pem().into();

    let servers = [
        ("required.example.com", "MUTUAL"),
        ("optional.example.com", "OPTIONAL_MUTUAL"),
    ]
    .map(|(host, mode)| {
        istio::server(
            port,
            "HTTPS",
            &[host],
            json!({"mode": mode, "credentialName": "all"}),
        )
    });

    let routes = istio::service(
        "web",
        &["*"],
        json!({"http": [{"route": istio::to("web")}]}),
    );

    gateway
        .apply(&[secret.clone(), istio::gateway_with(&servers), routes])
        .await;

    // Only the Gateway API accepts invalid certificates.
    let (mut lenient, lenient_port) = Gateway::start_http().await;
    let mut edge = edge([tls_listener(lenient_port, "HTTPS", "*.example.com", "all")]);
    let validation = json!({"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}], "mode": "AllowInsecureFallback"});
    edge["spec"]["tls"]["frontend"]["default"]["validation"] = validation;

    lenient
        .apply(&[
            secret,
            edge,
            ca_config_map("ca", &ca.pem()),
            route("HTTPRoute", "*", to(&[("web", 1)])),
        ])
        .await;

    let valid = ca.issue("client");
    let invalid = other.issue("client");
    let cases: [(&str, Option<&Certificate>, Option<&str>); 8] = [
        ("required.example.com", Some(&valid), Some("web")),
        ("required.example.com", Some(&invalid), None),
        ("required.example.com", None, None),
        ("optional.example.com", Some(&valid), Some("web")),
        ("optional.example.com", Some(&invalid), None),
        ("optional.example.com", None, Some("web")),
        ("unverified.example.com", Some(&invalid), Some("web")),
        ("unverified.example.com", None, Some("web")),
    ];

    for (host, own, expected) in cases {
        let (gateway, port) = if host.starts_with("unverified") {
            (&lenient, lenient_port)
        } else {
            (&gateway, port)
        };

        // With TLS 1.3, the client learns of a refusal when it reads.
        let answer = async {
            get(
                connect(gateway, port, host, ca.client(own, &[])).await?,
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

    let stream = connect(
        &gateway,
        port,
        "required.example.com",
        ca.client(Some(&valid), &[]),
    )
    .await
    .unwrap();

    let (_, body) = get_on(stream, "required.example.com", "/").await.unwrap();
    assert!(
        body.contains("x-forwarded-client-cert") && body.contains("DNS=client"),
        "{body}"
    );
}

#[tokio::test]
async fn tls_is_forwarded_or_ends_before_a_tcp_service() {
    let (mut gateway, _) = Gateway::start_http().await;
    let port = unused_port();
    let ca = WebCa::generate();
    let own = WebCa::generate();
    gateway
        .add_tls_service("secure", web::server(&own.issue("db.example.com"), &[]))
        .await;
    gateway
        .add_service_with("plain", "tcp", &[("plain", "v1")])
        .await;
    let passthrough = json!({"port": port, "protocol": "TLS", "hostname": "db.example.com", "tls": {"mode": "Passthrough"}});
    gateway
        .apply(&[
            secret("all", &ca.issue("*.example.com")),
            edge([
                passthrough.clone(),
                tls_listener(port, "TLS", "*.example.com", "all"),
            ]),
            route("TLSRoute", "db.example.com", to(&[("secure", 1)])),
            route("TLSRoute", "a.example.com", to(&[("plain", 1)])),
        ])
        .await;
    let stream = connect(&gateway, port, "db.example.com", own.client(None, &[]))
        .await
        .unwrap();
    assert_eq!(
        get_on(stream, "any", "/").await.unwrap(),
        (200, "secure".to_owned())
    );
    let stream = connect(&gateway, port, "a.example.com", ca.client(None, &[]))
        .await
        .unwrap();
    assert_eq!(get(stream, "any").await.unwrap(), "plain");

    gateway.apply(&[edge([passthrough])]).await;
    let without_routes = connect(&gateway, port, "db.example.com", own.client(None, &[])).await;
    assert!(without_routes.is_err());
}
