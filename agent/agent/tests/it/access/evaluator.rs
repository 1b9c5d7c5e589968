//! The evaluator of [`ConnectionChecks`] agrees with a real Envoy, for random revocations, scopes,
//! mTLS modes and policies.

use std::net::Ipv4Addr;
use std::sync::Arc;

use agent_data_plane::ExportedPort;
use agent_policy::{Call, Connection, ConnectionChecks, Request, Sent, Verdict};
use agent_testkit::clusterset::{exported_route, port};
use agent_testkit::random_policies::{PolicyValues, authorization_policy};
use agent_testkit::resources::{pod, resource};
use federation_model::testing::parse;
use federation_model::{ExportScope, Revoked, SpiffeId};
use federation_testkit::{DEADLINE, eventually};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{Caller, INBOUND, SNI, Target};

/// Configurations for each protocol.
const CASES: usize = 60;
const CLIENTS: [&str; 5] = [
    "spiffe://east.lab/ns/shop/sa/web",
    "spiffe://east.lab/ns/other/sa/job",
    "spiffe://east.lab/isthmus/gateway",
    "spiffe://west.lab/ns/shop/sa/web",
    "spiffe://west.lab/isthmus/gateway",
];
const REQUESTS: [(&str, &str); 2] = [("GET", "/"), ("POST", "/admin/users")];

#[derive(Debug)]
struct Case {
    /// `None`: the port is not exported.
    scope: Option<ExportScope>,
    revoked: Vec<&'static str>,
    resources: Vec<Value>,
}

fn policy() -> impl Strategy<Value = Value> {
    let principals = [
        "*",
        "cluster.local/ns/shop/sa/web",
        "west.lab/*",
        "*/sa/web",
    ];
    authorization_policy(PolicyValues {
        source: &[
            ("principals", &principals),
            ("namespaces", &["shop", "ot*", "*op"]),
            ("ipBlocks", &["127.0.0.0/8", "10.0.0.0/8"]),
            ("remoteIpBlocks", &["127.0.0.0/8"]),
        ],
        operation: &[
            ("ports", &["15006", "80"]),
            ("methods", &["GET"]),
            ("paths", &["/admin*"]),
            ("hosts", &["web.*"]),
        ],
        when: vec![
            json!({"key": "connection.sni", "values": ["*.clusterset.local"]}),
            json!({"key": "request.headers[x-user]", "notValues": ["bob"]}),
            json!({"key": "destination.ip", "values": ["127.0.0.0/8"]}),
        ],
    })
}

fn case() -> impl Strategy<Value = Case> {
    let only = |cluster| Some(ExportScope::Clusters([parse(cluster)].into()));
    let scope = select(vec![
        None,
        Some(ExportScope::All),
        only("west"),
        only("south"),
    ]);

    let modes = [
        vec!["STRICT", "PERMISSIVE"],
        vec!["STRICT", "PERMISSIVE", "UNSET"],
    ]
    .map(select);

    (scope, subsequence(CLIENTS.to_vec(), 0..=1), modes, vec(policy(), 0..=2)).prop_map(|(scope, revoked, [pod, port], policies)| {
        let mtls = json!({"selector": {"matchLabels": {"app": "client"}}, "mtls": {"mode": pod}, "portLevelMtls": {"15006": {"mode": port}}});
        let policies = policies.into_iter().zip(["a", "b"]).map(|(spec, name)| resource("AuthorizationPolicy", name, spec));
        Case { scope, revoked, resources: policies.chain([resource("PeerAuthentication", "client", mtls)]).collect() }
    })
}

/// Returns the checks of the sidecar's pod.
async fn apply(target: &mut Target, case: &Case, forward: &Value) -> ConnectionChecks {
    let clusterset = &mut target.sidecar.gateways;

    let export = case.scope.clone().map(|scope| {
        (
            port("demo/web", 80),
            ExportedPort {
                scope,
                ..exported_route()
            },
        )
    });

    clusterset.exports = export.into_iter().collect();
    for (domain, bundle) in &mut Arc::make_mut(&mut clusterset.trust).bundles {
        let revoked = case
            .revoked
            .iter()
            .map(|id| parse::<SpiffeId>(id))
            .filter(|id| id.trust_domain() == domain);
        bundle.revoked = revoked.map(Revoked::Identity).collect();
    }

    // The clients have the address of a pod that many policies name.
    let mut caller = pod("caller", "web", target.client, json!({}));
    caller["metadata"]["namespace"] = "shop".into();

    target
        .sidecar
        .publish(&[case.resources.clone(), vec![forward.clone(), caller]].concat())
        .await;

    let ir = target
        .sidecar
        .sender
        .subscribe()
        .borrow()
        .clone()
        .unwrap()
        .ir;
    ir.checks(ir.workloads.get("demo/client").unwrap())
}

fn evaluate(
    target: &Target,
    checks: &ConnectionChecks,
    client: Option<&str>,
    sent: Sent<'_>,
) -> Verdict {
    let server_name = if client.is_some() { SNI } else { "" };
    let connection = Connection {
        source: Some(target.client),
        destination: Some(target.sidecar.pod),
        server_name: Some(server_name),
        serial: None,
    };

    let client = client.map(parse);

    checks
        .decide(
            checks.requested_export(server_name),
            Call {
                client: client.as_ref(),
                port: INBOUND.try_into().unwrap(),
                sent,
                connection,
            },
        )
        .verdict
}

async fn send(target: &Target, client: Option<&str>, request: &Request) -> Verdict {
    let ca = |id: &str| {
        if id.contains("east.lab") {
            &target.sidecar.east
        } else {
            &target.sidecar.west
        }
    };

    let caller = client.map_or(Caller::Plain, |id| Caller::Workload(ca(id), id));
    match target
        .try_send(caller, &format!("{} {}", request.method, request.path))
        .await
    {
        Ok(response) if response.starts_with("HTTP/1.1 200") => Verdict::Allowed,
        _ => Verdict::Denied,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn evaluator_agrees_with_envoy() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let application = listener.local_addr().unwrap();
    tokio::spawn(
        async move { axum::serve(listener, axum::Router::new().fallback(async || ())).await },
    );
    let requests = REQUESTS.map(|(method, path)| Request {
        method: method.into(),
        path: path.into(),
        authority: "Web.demo:80".into(),
        headers: [("x-user".into(), "ana".into())].into(),
        ..Request::default()
    });

    let mut target = Target::start().await;
    let mut runner = TestRunner::deterministic();
    for protocol in ["HTTP", "TCP"] {
        let port = json!({"number": INBOUND, "protocol": protocol, "name": "main"});
        let forward = json!({"workloadSelector": {"labels": {"app": "client"}}, "ingress": [{"port": port, "defaultEndpoint": application}]});
        let forward = resource("Sidecar", "client", forward);
        let mut verdicts = Vec::new();

        for _ in 0..CASES {
            let case = case().new_tree(&mut runner).unwrap().current();
            let checks = apply(&mut target, &case, &forward).await;

            for client in CLIENTS.map(Some).into_iter().chain([None]) {
                for request in &requests {
                    let sent = if protocol == "HTTP" {
                        Sent::Request(request)
                    } else {
                        Sent::Tcp
                    };
                    let expected = evaluate(&target, &checks, client, sent);

                    // Envoy's worker gets a configuration shortly after the ACK.
                    let agreed = eventually(DEADLINE, async || {
                        send(&target, client, request).await == expected
                    })
                    .await;
                    assert!(
                        agreed.is_ok(),
                        "expected {expected:?} for {client:?}, {sent:?}: {case:?}"
                    );

                    verdicts.push(expected);
                }
            }
        }

        let allowed = verdicts
            .iter()
            .filter(|verdict| **verdict == Verdict::Allowed)
            .count();
        assert!(
            (20..80).contains(&(100 * allowed / verdicts.len())),
            "{protocol}: the cases are one-sided"
        );
    }
}
