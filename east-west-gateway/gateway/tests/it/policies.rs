//! Policies at a gateway, for pods without a sidecar. `agent/agent/tests/it/access/matrix.rs` has
//! the same cases for a sidecar.

use agent_data_plane::ExportedPort;
use agent_data_plane::client_rules::{
    ClientCondition, ClientIdentity, ClientRule, ClientRules, Glob,
};
use east_west_gateway_route::RefusalReason;
use federation_model::Revoked;
use federation_testkit::ca::Ca;

use crate::backends;
use crate::clients::TestClient;
use crate::fake_agent::FakeAgent;
use crate::fixture::{TestGateway, TestPki, port, route};

/// The clients of a principal.
fn clients(principal: &str) -> ClientRule {
    let principal = Glob::try_from(principal.to_owned()).unwrap();
    vec![ClientCondition {
        clients: vec![ClientIdentity::Principal(principal)],
        is_negated: false,
    }]
}

#[tokio::test]
async fn each_kind_of_rule_decides_about_each_kind_of_client() {
    let pki = TestPki::new();
    let backend = backends::http("west").await;
    let allow = |principal| ClientRules {
        allow: vec![vec![clients(principal)]],
        ..ClientRules::default()
    };
    let deny = |principal| ClientRules {
        deny: vec![clients(principal)],
        ..ClientRules::default()
    };
    // For the local cluster, the other one, its clients without a sidecar, and clients without a
    // valid certificate.
    let rules = [
        ("open", ClientRules::default(), [true, true, true, false]),
        (
            "own",
            allow("cluster.local/ns/shop/*"),
            [true, false, false, false],
        ),
        (
            "other",
            allow("east.lab/ns/shop/sa/web"),
            [false, true, false, false],
        ),
        ("wildcard", allow("*"), [true, false, false, false]),
        (
            "whole-cluster",
            allow("east.lab/*"),
            [false, true, true, false],
        ),
        (
            "not-other",
            deny("east.lab/ns/shop/sa/web"),
            [true, false, false, false],
        ),
        (
            "closed",
            ClientRules {
                allow: vec![Vec::new()],
                ..ClientRules::default()
            },
            [false; 4],
        ),
    ];
    let mut config = pki.config("west");
    for (name, clients, _) in &rules {
        let of_service = ExportedPort {
            clients: clients.clone(),
            ..route(&["*"], false, &[backend.address])
        };
        config
            .ingress
            .insert(port(&format!("demo/{name}"), 80), of_service);
    }
    let revoked = "spiffe://east.lab/ns/shop/sa/revoked";
    let bundle = config
        .trust
        .bundles
        .get_mut(&"east.lab".parse().unwrap())
        .unwrap();
    bundle.revoked = [Revoked::Identity(revoked.parse().unwrap())].into();
    let agent = FakeAgent::start(&pki, "v1", &config).await;
    let directory = tempfile::tempdir().unwrap();
    let gateway = TestGateway::start(&agent.address, directory.path()).await;
    gateway.ready().await;

    let partner = Ca::for_domain("partner").identity("spiffe://partner/ns/shop/sa/web");
    let callers = [
        (
            "own cluster",
            TestClient::new(&pki, "spiffe://west.lab/ns/shop/sa/web"),
            RefusalReason::PolicyDenied,
        ),
        (
            "other cluster",
            TestClient::new(&pki, "spiffe://east.lab/ns/shop/sa/web"),
            RefusalReason::PolicyDenied,
        ),
        // The gateway of its cluster calls for it.
        (
            "no sidecar",
            TestClient::new(&pki, "spiffe://east.lab/isthmus/gateway"),
            RefusalReason::PolicyDenied,
        ),
        (
            "other trust domain",
            TestClient::with(&pki, Some(partner)),
            RefusalReason::UnknownIssuer,
        ),
        (
            "no certificate",
            TestClient::with(&pki, None),
            RefusalReason::NoCertificate,
        ),
        (
            "revoked",
            TestClient::new(&pki, revoked),
            RefusalReason::Revoked,
        ),
    ];
    for (name, _, expected) in &rules {
        for (index, (caller, client, reason)) in callers.iter().enumerate() {
            let before = gateway.proxy.metrics.refusals(*reason);
            let answer = client
                .observe(
                    gateway.addresses.ingress,
                    &port(&format!("demo/{name}"), 80).sni(),
                )
                .await;

            let is_allowed = answer.failure() == "none";
            assert_eq!(
                is_allowed,
                expected[index.min(3)],
                "{caller} calls {name}: {answer:?}"
            );

            let count = before + u64::from(!is_allowed);
            let line = format!(
                "isthmus_gateway_refused_total{{reason=\"{}\"}} {count}",
                reason.label()
            );
            gateway.wait_for_metric(&line).await;
        }
    }
}
