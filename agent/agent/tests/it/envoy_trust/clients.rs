//! Envoy as a server: which identity a client gets.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_harness::LocalApiServer;
use agent_harness::certificates::{ACCEPTED_BY_ENVOY, assert_table, now, trust, trusted_table};
use agent_harness::peer::{App, Client};
use agent_testkit::clusterset::{config, exported_route, port};
use agent_testkit::gateway_api::{ca_config_map, edge, route, secret, tls_listener};
use agent_testkit::resources::resource;
use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use federation_model::{ExportScope, Revoked, Serial};
use federation_testkit::addresses::{unused_address, unused_port};
use federation_testkit::ca::{Ca, trust_domain};
use federation_testkit::certificate_table::ID;
use federation_testkit::certificates::{TestCa, bundle, dns, unedited, uri};
use federation_testkit::http::get_on;
use federation_testkit::web::WebCa;
use federation_testkit::{DEADLINE, eventually};
use federation_trust::bundle_set::bundle_to_pem;
use rcgen::DnType;
use rustls::client::Resumption;
use serde_json::{Value, json};

use super::guarded::{Guarded, Kind, SNI, inbound};
use crate::support::ingress::{Gateway, to};
use crate::support::mesh::PORT;
use crate::support::sidecar::lock_sidecar_ports;
use crate::support::workload;

/// It applies to all namespaces.
fn policy(action: &str, source: Value) -> Value {
    let spec = json!({"action": action, "rules": [{"from": [{"source": source}]}]});
    let mut policy = resource("AuthorizationPolicy", "test", spec);
    policy["metadata"]["namespace"] = "isthmus-system".into();
    policy
}

async fn check_table(kind: Kind) {
    for app in [App::Http, App::Tcp] {
        let mut server = Guarded::start(kind, app).await;
        let table = trusted_table(&mut server.mesh.gateways);
        let of_west = table
            .rows
            .iter()
            .find(|row| row.name == "signed by west: its own id")
            .unwrap();

        for policy in [
            Some(policy(
                "ALLOW",
                json!({"principals": ["cluster.local/ns/demo/sa/web", "*/sa/web"]}),
            )),
            Some(policy("DENY", json!({"notNamespaces": ["demo"]}))),
            None,
        ] {
            // Control: without a rule, west has access. An ingress gateway serves only its own
            // cluster.
            server.apply(&[]).await;
            let west_reaches =
                async |client: &Client| client.reaches(app, &of_west.credentials).await;
            eventually(DEADLINE, async || {
                kind == Kind::Ingress || west_reaches(&server.client).await
            })
            .await
            .unwrap();

            if policy.is_none() {
                let export = server.mesh.gateways.exports.values_mut().next().unwrap();
                export.scope = ExportScope::Clusters([].into());
            }
            server.apply(policy.as_slice()).await;
            eventually(DEADLINE, async || !west_reaches(&server.client).await)
                .await
                .unwrap();

            let path = format!("{app:?} with {policy:?}");
            assert_table(&table, &path, &ACCEPTED_BY_ENVOY, async |it| {
                server.client.reaches(app, it).await
            })
            .await;
        }
        server.envoy.stop().await;
    }
}

#[tokio::test]
async fn sidecar_gives_a_client_one_identity() {
    let _ports = lock_sidecar_ports().await;
    check_table(Kind::Sidecar).await;
}

#[tokio::test]
async fn standalone_envoy_gives_a_client_one_identity() {
    check_table(Kind::Standalone).await;
}

#[tokio::test]
async fn ingress_gateway_gives_a_client_one_identity() {
    check_table(Kind::Ingress).await;
}

#[tokio::test]
async fn envoy_without_policies_and_runtime_values_gives_a_client_one_identity() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let mut config = config([("east", &east)]);
    config
        .exports
        .insert(port("demo/web", PORT), exported_route());
    let table = trusted_table(&mut config);
    agent.config.set(config);

    let listen = SocketAddr::new(unused_address(), unused_port().get());
    let meta = NodeMeta {
        inbound: vec![inbound(listen, App::Tcp.start().await)],
        ..workload()
    };
    let _envoy = agent
        .start_envoy_without(
            &["layered_runtime"],
            "web",
            XdsProtocol::Sotw,
            meta,
            &["lds"],
        )
        .await;

    let client = Client::new(listen, SNI, &east);
    assert_table(&table, "TCP", &ACCEPTED_BY_ENVOY, async |it| {
        client.reaches(App::Tcp, it).await
    })
    .await;
}

/// A server that also trusts the returned CA for the local trust domain.
async fn start_with_ca(kind: Kind, app: App) -> (Guarded, TestCa) {
    let mut server = Guarded::start(kind, app).await;
    let ca = TestCa::root("east", now(), unedited);
    trust(&mut server.mesh.gateways, bundle("east.lab", &[&ca]));
    server.apply(&[]).await;

    eventually(DEADLINE, async || {
        server.client.reaches(app, &ca.leaf(ID, unedited)).await
    })
    .await
    .unwrap();
    (server, ca)
}

#[tokio::test]
async fn certificate_adds_no_identity_to_the_forwarded_header() {
    let _ports = lock_sidecar_ports().await;

    for kind in [Kind::Sidecar, Kind::Ingress] {
        let (server, ca) = start_with_ca(kind, App::Http).await;
        let credentials = ca.leaf(ID, |p| {
            p.subject_alt_names
                .push(dns("a,URI=spiffe://west.lab/forged"));
            p.distinguished_name.push(DnType::CommonName, r#"a",b;"#);
        });

        let stream = server.client.connect(&credentials).await.unwrap();
        let (_, header) = get_on(stream, "web", "/").await.unwrap();
        assert!(
            header.ends_with(&format!(r#";Subject="CN=a\"\,b\;";URI={ID}"#)),
            "{header}"
        );
        server.envoy.stop().await;
    }
}

#[tokio::test]
async fn envoy_denies_each_form_of_a_revoked_serial_number() {
    let (mut server, ca) = start_with_ca(Kind::Standalone, App::Tcp).await;
    let serials: [&[u8]; 4] = [&[0], &[0x0a, 0xbc], &[0x80, 0], &[0x7f; 20]];
    let revoked =
        serials.map(|serial| ca.leaf(ID, |p| p.serial_number = Some(serial.to_vec().into())));
    for credentials in &revoked {
        assert!(server.client.reaches(App::Tcp, credentials).await);
    }

    let bundle = Arc::make_mut(&mut server.mesh.gateways.trust)
        .bundles
        .get_mut(&trust_domain("east"))
        .unwrap();
    bundle.revoked = serials
        .map(|serial| Revoked::Certificate(Serial::new(serial).unwrap()))
        .into();
    server.apply(&[]).await;
    for credentials in &revoked {
        eventually(DEADLINE, async || {
            !server.client.reaches(App::Tcp, credentials).await
        })
        .await
        .unwrap();
    }
    assert!(
        server
            .client
            .reaches(App::Tcp, &ca.leaf(ID, unedited))
            .await
    );
}

#[tokio::test]
async fn client_of_a_removed_ca_has_no_session_to_resume() {
    let (mut server, ca) = start_with_ca(Kind::Standalone, App::Tcp).await;
    let credentials = ca.leaf(ID, unedited);
    server.client.config.resumption = Resumption::default();

    // Tickets would precede the first data.
    let mut stream = server.client.connect(&credentials).await.unwrap();
    assert!(App::Tcp.answers(&mut stream).await);
    assert_eq!(stream.get_ref().1.tls13_tickets_received(), 0);

    let bundle = server.mesh.east.bundle();
    Arc::make_mut(&mut server.mesh.gateways.trust)
        .bundles
        .insert(trust_domain("east"), bundle);
    server.apply(&[]).await;
    eventually(DEADLINE, async || {
        !server.client.reaches(App::Tcp, &credentials).await
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn cas_with_long_names_block_no_client_of_another_cluster() {
    let mut server = Guarded::start(Kind::Standalone, App::Tcp).await;
    let ca = TestCa::root("east", now(), unedited);
    trust(&mut server.mesh.gateways, bundle("east.lab", &[&ca]));
    // Both the number and the size are within the limits of a bundle.
    let root = TestCa::root("west", now(), unedited);
    for index in 0..12 {
        let long = root.intermediate(&format!("{index:07000}"), unedited);
        trust(&mut server.mesh.gateways, bundle("west.lab", &[&long]));
    }

    server.apply(&[]).await;
    eventually(DEADLINE, async || {
        server
            .client
            .reaches(App::Tcp, &ca.leaf(ID, unedited))
            .await
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn client_from_outside_has_only_the_single_uri_of_a_verified_certificate() {
    const HOST: &str = "web.demo.svc.clusterset.local";
    let web_ca = WebCa::generate();
    let [ca, stranger] = ["clients", "stranger"].map(|name| TestCa::root(name, now(), unedited));
    let without_identity = [
        ("unverified", stranger.leaf(ID, unedited)),
        (
            "two URIs",
            ca.leaf(ID, |p| p.subject_alt_names.push(uri("spiffe://west.lab/x"))),
        ),
        (
            "DNS name",
            ca.leaf(ID, |p| p.subject_alt_names = vec![dns(ID)]),
        ),
    ];

    let mut gateway = Gateway::start().await;
    let port = unused_port();
    let mut edge = edge([tls_listener(port, "HTTPS", HOST, "web")]);
    edge["spec"]["tls"]["frontend"]["default"]["validation"] = json!({"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}], "mode": "AllowInsecureFallback"});
    gateway.add_endpoints("web", "http", &[App::Http.start().await]);
    gateway.cluster.extend([
        edge,
        secret("web", &web_ca.issue(HOST)),
        ca_config_map("ca", &bundle_to_pem(&bundle("east.lab", &[&ca]))),
        route("HTTPRoute", "*", to(&[("web", 1)])),
    ]);
    let client = Client {
        server: gateway.at(port),
        sni: HOST,
        config: web_ca.client(None, &[]),
    };

    for policy in [
        None,
        Some(policy(
            "ALLOW",
            json!({"principals": ["cluster.local/ns/demo/sa/web"]}),
        )),
    ] {
        gateway.apply(policy.as_slice()).await;
        assert!(client.reaches(App::Http, &ca.leaf(ID, unedited)).await);

        for (name, credentials) in &without_identity {
            assert_eq!(
                client.reaches(App::Http, credentials).await,
                policy.is_none(),
                "{name}"
            );
        }
    }
}
