//! Refused connections: unauthorized clients cannot find out which services exist.

use agent_data_plane::ExportedPort;
use agent_data_plane::client_rules::ClientRules;
use east_west_gateway_route::{PROBE_NAME, RefusalReason};
use federation_testkit::ca::Ca;

use crate::backends;
use crate::clients::{Observation, TestClient, send_raw};
use crate::fake_agent::FakeAgent;
use crate::fixture::{TestGateway, TestPki, port, route};

const EAST: &str = "spiffe://east.lab/isthmus/gateway";

/// West exports `echo` to all clusters, `secret` to south, and `closed` to clients that do not
/// exist. `proxied` is end-to-end and not exported.
struct West {
    pki: TestPki,
    gateway: TestGateway,
    _agent: FakeAgent,
    _backend: backends::Backend,
    _directory: tempfile::TempDir,
}

impl West {
    async fn start() -> Self {
        Self::with_limits(Default::default()).await
    }

    async fn with_limits(limits: east_west_gateway_gateway::config::Limits) -> Self {
        let pki = TestPki::new();
        let backend = backends::http("west").await;
        let mut config = pki.config("west");
        config.ingress.insert(
            port("demo/echo", 80),
            route(&["*"], false, &[backend.address]),
        );

        config.ingress.insert(
            port("demo/secret", 80),
            route(&["south"], false, &[backend.address]),
        );
        config.ingress.insert(
            port("demo/proxied", 80),
            route(&["west"], true, &[backend.address]),
        );

        let clients = ClientRules {
            allow: vec![Vec::new()],
            ..ClientRules::default()
        };
        let closed = ExportedPort {
            clients,
            ..route(&["*"], false, &[backend.address])
        };
        config.ingress.insert(port("demo/closed", 80), closed);

        let agent = FakeAgent::start(&pki, "v1", &config).await;
        let directory = tempfile::tempdir().unwrap();
        let gateway = TestGateway::start_with(&agent.address, directory.path(), limits).await;
        gateway.ready().await;

        Self {
            pki,
            gateway,
            _agent: agent,
            _backend: backend,
            _directory: directory,
        }
    }

    async fn observe(&self, client: &TestClient, name: &str) -> Observation {
        client.observe(self.gateway.addresses.ingress, name).await
    }

    fn refusals(&self, reason: RefusalReason) -> u64 {
        self.gateway.proxy.metrics.refusals(reason)
    }
}

fn sni(service: &str) -> String {
    port(&format!("demo/{service}"), 80).sni()
}

#[tokio::test]
async fn all_hidden_services_are_refused_alike() {
    let west = West::start().await;

    let one_version = [vec![&rustls::version::TLS13], vec![&rustls::version::TLS12]];
    for versions in one_version {
        let east = TestClient {
            versions: versions.clone(),
            ..TestClient::new(&west.pki, EAST)
        };
        let expected = west.observe(&east, &sni("absent")).await;
        assert!(expected.failure().contains("AccessDenied"), "{expected:?}");

        let foreign_alpn = TestClient {
            alpn: vec!["h2", "http/1.1"],
            ..east.clone()
        };
        let no_alpn = TestClient {
            alpn: vec![],
            ..east.clone()
        };
        let agent = TestClient {
            versions: versions.clone(),
            ..TestClient::new(&west.pki, "spiffe://east.lab/isthmus/agent")
        };
        let pod = TestClient {
            versions: versions.clone(),
            ..TestClient::new(&west.pki, "spiffe://east.lab/ns/demo/sa/client")
        };
        let cases: [(&str, &TestClient, String); 11] = [
            (
                "a service whose policies exclude the client",
                &east,
                sni("closed"),
            ),
            ("an unknown port", &east, port("demo/echo", 81).sni()),
            (
                "a service that is not exported to the client",
                &east,
                sni("secret"),
            ),
            (
                "an end-to-end service that is not exported",
                &east,
                sni("proxied"),
            ),
            (
                "a name in another format",
                &east,
                "echo.demo.svc.clusterset.local".to_owned(),
            ),
            ("a subset", &east, sni("echo").replace("_._.", "_.v1_.")),
            ("no name", &east, "127.0.0.1".to_owned()),
            ("a foreign protocol", &foreign_alpn, sni("echo")),
            ("no protocol", &no_alpn, sni("echo")),
            ("a client that is not a workload", &agent, sni("echo")),
            ("a probe from a workload", &pod, PROBE_NAME.to_owned()),
        ];
        for (case, client, name) in cases {
            assert_eq!(
                west.observe(client, &name).await,
                expected,
                "{case}, {versions:?}"
            );
        }
        // An authorized request succeeds.
        let accepted = west.observe(&east, &sni("echo")).await;
        let body = accepted
            .read
            .as_ref()
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        assert!(
            body.is_ok_and(|body| body.ends_with("west received / and 0 bytes")),
            "{accepted:?}"
        );
    }

    for (reason, count) in [
        (RefusalReason::UnknownName, 6),
        (RefusalReason::NotExportedToCaller, 4),
        (RefusalReason::PolicyDenied, 2),
        (RefusalReason::InvalidName, 2),
        (RefusalReason::UnknownSubset, 2),
        (RefusalReason::NoSni, 2),
        (RefusalReason::WrongAlpn, 4),
        (RefusalReason::NotAWorkload, 2),
    ] {
        let line = format!(
            "isthmus_gateway_refused_total{{reason=\"{}\"}} {count}",
            reason.label()
        );
        west.gateway.wait_for_metric(&line).await;
    }
}

#[tokio::test]
async fn unauthenticated_clients_get_same_alert_for_all_services() {
    let west = West::start().await;
    let foreign = Ca::for_domain("partner");
    let forged_west = Ca::for_domain("west.lab");

    let east_ca_signs_west = {
        // The real CA of east signs an id of west.
        let east = &west.pki.ca("east.lab").0;
        let key = east.key_pem();
        let names_west = rcgen_leaf(&east.cert_pem(), &key, "spiffe://west.lab/isthmus/gateway");
        TestClient::with(&west.pki, Some(names_west))
    };

    let clients = [
        (
            "no certificate",
            TestClient::with(&west.pki, None),
            "CertificateRequired",
            RefusalReason::NoCertificate,
        ),
        (
            "an unknown CA",
            TestClient::with(
                &west.pki,
                Some(foreign.identity("spiffe://partner/isthmus/gateway")),
            ),
            "UnknownCA",
            RefusalReason::UnknownIssuer,
        ),
        (
            "an unknown CA with the name of west",
            TestClient::with(
                &west.pki,
                Some(forged_west.identity("spiffe://west.lab/ns/demo/sa/a")),
            ),
            "UnknownCA",
            RefusalReason::UnknownIssuer,
        ),
        (
            "the CA of east with an id of west",
            east_ca_signs_west,
            "UnknownCA",
            RefusalReason::UnknownIssuer,
        ),
    ];

    for (case, client, alert, reason) in clients {
        let before = west.refusals(reason);
        let expected = west.observe(&client, &sni("echo")).await;
        assert!(expected.failure().contains(alert), "{case}: {expected:?}");

        for name in [
            sni("absent"),
            sni("secret"),
            sni("proxied"),
            "127.0.0.1".to_owned(),
        ] {
            assert_eq!(
                west.observe(&client, &name).await,
                expected,
                "{case}: {name}"
            );
        }

        let line = format!(
            "isthmus_gateway_refused_total{{reason=\"{}\"}} {}",
            reason.label(),
            before + 5
        );
        west.gateway.wait_for_metric(&line).await;
    }
}

/// Issues a certificate for any id, which `DomainCa` would refuse.
fn rcgen_leaf(ca_cert: &str, ca_key: &str, id: &str) -> federation_trust::Identity {
    let issuer =
        rcgen::Issuer::from_ca_cert_pem(ca_cert, rcgen::KeyPair::from_pem(ca_key).unwrap())
            .unwrap();

    let key = rcgen::KeyPair::generate().unwrap();
    let mut leaf = rcgen::CertificateParams::default();
    leaf.subject_alt_names = vec![rcgen::SanType::URI(id.try_into().unwrap())];
    leaf.key_usages = vec![rcgen::KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![
        rcgen::ExtendedKeyUsagePurpose::ServerAuth,
        rcgen::ExtendedKeyUsagePurpose::ClientAuth,
    ];

    let signed = leaf.signed_by(&key, &issuer).unwrap();
    let chain = format!("{}{ca_cert}", signed.pem());
    federation_trust::Identity::from_pem(&chain, &key.serialize_pem()).unwrap()
}

/// A minimal ClientHello of TLS 1.2 or older.
fn hello(version: [u8; 2], name: &str) -> Vec<u8> {
    let vec16 = |data: &[u8]| [&u16::try_from(data.len()).unwrap().to_be_bytes(), data].concat();
    let names = vec16(&[&[0][..], &vec16(name.as_bytes())].concat());
    let extensions = [
        &[0, 0][..],
        &vec16(&names),
        &[0, 16],
        &vec16(&vec16(b"\x05istio")),
    ]
    .concat();

    let mut body = version.to_vec();
    body.extend([7; 32]);
    body.extend([0, 0, 2, 0xc0, 0x2b, 1, 0]);
    body.extend(vec16(&extensions));

    let mut message = vec![1, 0];
    message.extend(vec16(&body));
    [&[22, 3, 1][..], &vec16(&message)].concat()
}

#[tokio::test]
async fn invalid_client_hello_is_refused() {
    let west = West::start().await;
    let long = "a".repeat(255);
    let cases: Vec<(&str, Vec<u8>, Vec<u8>, RefusalReason)> = vec![
        (
            "plain HTTP",
            b"GET / HTTP/1.1\r\nhost: a\r\n\r\n".to_vec(),
            vec![],
            RefusalReason::PlainHttp,
        ),
        (
            "SSLv2",
            vec![0x80, 0x2e, 1, 3, 1, 0, 0],
            vec![],
            RefusalReason::NotTls,
        ),
        ("noise", vec![0; 64], vec![], RefusalReason::NotTls),
        (
            "an alert",
            vec![21, 3, 1, 0, 2, 2, 0],
            vec![21, 3, 1, 0, 2, 2, 50],
            RefusalReason::MalformedHello,
        ),
        (
            "a long hello",
            vec![22, 3, 1, 0, 4, 1, 255, 255, 255],
            vec![21, 3, 1, 0, 2, 2, 50],
            RefusalReason::LongHello,
        ),
        (
            "TLS 1.1",
            hello([3, 2], &sni("echo")),
            vec![21, 3, 1, 0, 2, 2, 70],
            RefusalReason::OldVersion,
        ),
        (
            "TLS 1.1 for nothing",
            hello([3, 2], &sni("absent")),
            vec![21, 3, 1, 0, 2, 2, 70],
            RefusalReason::OldVersion,
        ),
        (
            "TLS 1.1 end to end",
            hello([3, 2], &sni("proxied")),
            vec![21, 3, 1, 0, 2, 2, 70],
            RefusalReason::OldVersion,
        ),
    ];
    for (case, bytes, answer, reason) in cases {
        let before = west.refusals(reason);
        assert_eq!(
            send_raw(west.gateway.addresses.ingress, &bytes).await,
            answer,
            "{case}"
        );

        let line = format!(
            "isthmus_gateway_refused_total{{reason=\"{}\"}} {}",
            reason.label(),
            before + 1
        );
        west.gateway.wait_for_metric(&line).await;
    }
    // A name of 255 bytes is not a valid DNS name, so TLS rejects it with an alert.
    let answer = send_raw(west.gateway.addresses.ingress, &hello([3, 3], &long)).await;
    assert_eq!(answer.first(), Some(&21), "{answer:?}");

    let accepted = west
        .observe(&TestClient::new(&west.pki, EAST), &sni("echo"))
        .await;
    assert!(accepted.handshake.is_ok(), "{accepted:?}");
}

#[tokio::test]
async fn silent_client_is_disconnected() {
    let limits = east_west_gateway_gateway::config::Limits {
        hello_seconds: 1,
        ..Default::default()
    };
    let west = West::with_limits(limits).await;
    assert_eq!(
        send_raw(west.gateway.addresses.ingress, &[22, 3, 1]).await,
        b""
    );

    west.gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"slow_hello\"} 1")
        .await;
}

#[tokio::test]
async fn gateway_without_configuration_is_not_ready() {
    let directory = tempfile::tempdir().unwrap();
    let missing_agent = federation_kit::grpc::LocalAddr::Unix(directory.path().join("agent.sock"));
    let gateway = TestGateway::start(&missing_agent, directory.path()).await;
    let pki = TestPki::new();
    let seen = TestClient::new(&pki, EAST)
        .observe(gateway.addresses.ingress, &sni("echo"))
        .await;
    assert!(seen.handshake.is_err());

    gateway
        .wait_for_metric("isthmus_gateway_refused_total{reason=\"not_ready\"} 1")
        .await;

    let page = gateway.page("/readyz").await;
    assert!(
        page.contains("configuration") && page.contains("certificate"),
        "{page}"
    );
    assert_eq!(gateway.page("/livez").await, "ok\n");
}
