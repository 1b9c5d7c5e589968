//! TLS at gateways.

use std::sync::Arc;

use agent_testkit::gateway_api::{edge, hosts, secret, tls_listener};
use federation_testkit::ca::bundles;
use federation_testkit::http::get_on;
use federation_testkit::web::WebCa;
use rustls::{CipherSuite, ClientConfig, ProtocolVersion};
use tokio_rustls::TlsConnector;

use super::gateways::{EDGE, declared};
use super::*;
use crate::support::ingress::{Gateway, to};
use crate::support::peers::mtls_get;

const HOST: &str = "shop.example.com";

/// The version and the cipher suite, if a request succeeds.
async fn connect(
    server: SocketAddr,
    client: ClientConfig,
) -> Option<(ProtocolVersion, CipherSuite)> {
    let stream = TcpStream::connect(server).await.unwrap();
    let stream = within_deadline(
        TlsConnector::from(Arc::new(client)).connect(HOST.try_into().unwrap(), stream),
    )
    .await
    .ok()?;

    let (_, session) = stream.get_ref();
    let negotiated = (
        session.protocol_version()?,
        session.negotiated_cipher_suite()?.suite(),
    );

    if get_on(stream, HOST, "/").await.ok()?.0 == 200 {
        Some(negotiated)
    } else {
        None
    }
}

fn secret_with_ca(namespace: &str, name: &str, ca: &WebCa) -> Value {
    let mut secret = secret(name, &ca.issue(HOST));
    secret["metadata"]["namespace"] = namespace.into();
    secret["stringData"]["ca.crt"] = ca.pem().into();
    secret
}

#[tokio::test]
async fn servers_use_secrets_of_the_pods_namespace_with_their_tls_settings() {
    let (mut gateway, port) = declared(json!({})).await;
    let ca = WebCa::generate();
    gateway.cluster.extend(
        ["shop", "istio-ingressgateway-certs"]
            .map(|name| secret_with_ca("istio-system", name, &ca)),
    );

    let mut negotiate = async |tls: &str| {
        gateway.apply(&yaml(EDGE, &[&80, &"HTTPS", &tls])).await;
        connect(
            gateway.at(port),
            ca.client(Some(&ca.issue("till.example.com")), &[]),
        )
        .await
    };

    for (tls, succeeds) in [
        (
            "mode: SIMPLE, credentialName: shop, serverCertificate: sds, privateKey: sds",
            true,
        ),
        (
            "mode: SIMPLE, serverCertificate: /etc/istio/ingressgateway-certs/tls.crt, minProtocolVersion: TLSV1_0",
            true,
        ),
        (
            "mode: MUTUAL, credentialName: shop, subjectAltNames: [till.example.com]",
            true,
        ),
        (
            "mode: MUTUAL, credentialName: shop, subjectAltNames: [other.example.com]",
            false,
        ),
    ] {
        assert_eq!(negotiate(tls).await.is_some(), succeeds, "{tls}");
    }

    let limited = "mode: SIMPLE, credentialName: shop, maxProtocolVersion: TLSV1_2, cipherSuites: [ECDHE-ECDSA-AES256-GCM-SHA384, \
        UNKNOWN, ECDHE-RSA-AES128-GCM-SHA256, ECDHE-RSA-AES256-GCM-SHA384, ECDHE-RSA-CHACHA20-POLY1305, ECDHE-ECDSA-AES128-SHA, \
        ECDHE-RSA-AES128-SHA, ECDHE-ECDSA-AES256-SHA, ECDHE-RSA-AES256-SHA, AES128-GCM-SHA256, AES256-GCM-SHA384, AES128-SHA, AES256-SHA]";
    assert_eq!(
        negotiate(limited).await,
        Some((
            ProtocolVersion::TLSv1_2,
            CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
        ))
    );
}

#[tokio::test]
async fn listener_option_requires_valid_and_unrevoked_client_certificates() {
    let (mut gateway, port) = Gateway::start_http().await;
    let ca = WebCa::generate();
    let mut listener = tls_listener(port, "HTTPS", HOST, "shop");
    listener["tls"]["options"] = json!({"gateway.istio.io/tls-terminate-mode": "MUTUAL"});
    let mut secret = secret_with_ca("demo", "shop", &ca);
    let (revoked, list) = ca.issue_revoked();

    // As the agent joins the keys `ca.crt` and `ca.crl`.
    secret["stringData"]["ca.crt"] = format!("{}{list}", ca.pem()).into();
    gateway.cluster.extend([secret, edge([listener])]);
    gateway.apply(&hosts(&[(HOST, to(&[("web", 1)]))])).await;

    for (certificate, succeeds) in [
        (Some(ca.issue("till")), true),
        (Some(revoked), false),
        (Some(WebCa::generate().issue("till")), false),
        (None, false),
    ] {
        assert_eq!(
            connect(gateway.at(port), ca.client(certificate.as_deref(), &[]))
                .await
                .is_some(),
            succeeds
        );
    }
}

#[tokio::test]
async fn gateway_authorizes_mesh_identities_and_originates_mutual_tls() {
    let (mut gateway, port) = declared(json!({})).await;
    let ca = WebCa::generate();
    gateway
        .add_tls_service("vendor", ca.mutual_server(&ca.issue(HOST)))
        .await;
    gateway
        .cluster
        .push(secret_with_ca("istio-system", "client", &ca));

    let resources = "
Gateway egress:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 80, name: mesh, protocol: $0}, hosts: ['*'], tls: {mode: ISTIO_MUTUAL}}]
VirtualService vendor:
  hosts: ['*']
  gateways: [egress]
  http: [{route: [{destination: {host: vendor}}]}]
  tcp: [{route: [{destination: {host: vendor}}]}]
DestinationRule istio-system/vendor:
  host: vendor.demo.svc.cluster.local
  trafficPolicy: {tls: {mode: MUTUAL, credentialName: client, sni: shop.example.com}}
AuthorizationPolicy istio-system/egress:
  selector: {matchLabels: {istio: ingressgateway}}
  action: DENY
  rules: [{from: [{source: {principals: [cluster.local/ns/demo/sa/guest]}}]}]";

    for protocol in ["HTTPS", "TLS"] {
        gateway.apply(&yaml(resources, &[&protocol])).await;

        for (client, is_allowed) in [
            (
                Some((&gateway.east, "spiffe://east.lab/ns/demo/sa/till")),
                true,
            ),
            (
                Some((&gateway.east, "spiffe://east.lab/ns/demo/sa/guest")),
                false,
            ),
            (
                Some((&gateway.west, "spiffe://west.lab/ns/demo/sa/till")),
                false,
            ),
            (None, false),
        ] {
            let response = mtls_get(gateway.at(port), HOST, client, bundles([&gateway.east])).await;
            assert_eq!(
                response.is_ok_and(|(_, body)| body == "vendor"),
                is_allowed,
                "{protocol} {:?}",
                client.map(|it| it.1)
            );
        }
    }
}
