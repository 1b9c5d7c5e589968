//! The gRPC service for node proxies. The token review and the API server are fakes.

use std::time::Instant;

use agent_agent::control::nodes::PodConditions;
use agent_api::gateway::CalledRequest;
use agent_api::node::IssueRequest;
use agent_api::node::node_control_client::NodeControlClient;
use agent_data_plane::machine::GROUP_LABEL;
use agent_harness::tls_api::{ANY, start_with_nodes};
use agent_kubernetes::connect::{ClientOptions, connect};
use agent_testkit::fake_api::FakeApi;
use federation_model::testing::{edge, parse};
use federation_model::traffic::{TrafficReport, TrafficStats};
use federation_testkit::ca::Ca;
use federation_trust::{Identity, PrivateKey};
use tonic::{Code, Request};

use super::Cluster;
use super::machines::machine;

#[tokio::test]
async fn node_gets_certificates_only_for_its_ambient_pods() {
    let ca = Ca::new("east");
    let api = FakeApi::start().await;
    let directory = tempfile::tempdir().unwrap();
    let options = ClientOptions {
        kubeconfig: Some(api.kubeconfig(directory.path())),
        context: None,
    };
    let agent = start_with_nodes(
        &ca,
        ANY,
        Some(PodConditions(connect(&options).await.unwrap())),
        None,
    )
    .await;
    agent
        .mesh
        .set(Cluster::new([]).translate(), 1, Instant::now());
    let issue = async |token: &str, pod: &str| {
        let key = PrivateKey::generate().unwrap();
        let mut request = Request::new(IssueRequest {
            pod_uid: pod.to_owned(),
            csr: key.csr().unwrap().0,
        });
        request
            .metadata_mut()
            .insert("authorization", format!("Bearer {token}").parse().unwrap());

        let issued = NodeControlClient::new(agent.connect(&ca))
            .issue(request)
            .await
            .map_err(|status| status.code())?;

        Ok(Identity::new(
            issued
                .into_inner()
                .chain
                .into_iter()
                .map(Into::into)
                .collect(),
            &key,
        )
        .unwrap()
        .id()
        .to_string())
    };

    assert_eq!(
        issue("node@proxy-a", "web").await.unwrap(),
        "spiffe://east.lab/ns/demo/sa/web"
    );
    let denied = [
        ("node@proxy-b", "web"),
        ("node@proxy-a", "proxy-a"),
        ("node", "web"),
        ("workload@proxy-a", "web"),
    ];
    for (token, pod) in denied {
        assert_eq!(
            issue(token, pod).await,
            Err(Code::PermissionDenied),
            "{token} for {pod}"
        );
    }
}

#[tokio::test]
async fn node_and_machine_report_only_the_traffic_of_their_workloads() {
    let ca = Ca::new("east");
    let api = FakeApi::start().await;
    let directory = tempfile::tempdir().unwrap();
    let options = ClientOptions {
        kubeconfig: Some(api.kubeconfig(directory.path())),
        context: None,
    };

    let agent = start_with_nodes(
        &ca,
        ANY,
        Some(PodConditions(connect(&options).await.unwrap())),
        None,
    )
    .await;

    let mut vm = machine("one", "192.0.2.1");
    vm["metadata"]["labels"][GROUP_LABEL] = "vm".into();
    agent
        .mesh
        .set(Cluster::new([vm]).translate(), 1, Instant::now());

    let edges = [
        ("demo/web@east", "demo/db@east"),
        ("shop/cart@east", "demo/web@east"),
        ("demo/vm@east", "demo/db@east"),
        ("shop/cart@east", "shop/till@east"),
        ("demo/web@west", "demo/vm@west"),
    ]
    .map(|(source, destination)| edge(source, "host", destination));

    let stats = TrafficStats {
        connections: 1,
        ..TrafficStats::default()
    };

    let report = TrafficReport {
        edges: edges
            .iter()
            .map(|edge| (edge.clone().into(), stats.clone()))
            .collect(),
        imports: [((parse("shop/invented"), None), stats)].into(),
        ..TrafficReport::default()
    };

    for (token, expected) in [
        ("node@proxy-a", [true, true, false, false, false]),
        ("workload@machine:one", [false, false, true, false, false]),
        ("node@unknown", [false; 5]),
    ] {
        let mut request = Request::new(CalledRequest::from(&report));
        request
            .metadata_mut()
            .insert("authorization", format!("Bearer {token}").parse().unwrap());
        NodeControlClient::new(agent.connect(&ca))
            .called(request)
            .await
            .unwrap();

        let accepted = agent.api.traffic.take();
        assert_eq!(
            edges
                .each_ref()
                .map(|edge| accepted.edges.contains_key(edge)),
            expected,
            "{token}"
        );
        assert!(accepted.imports.is_empty(), "{token}");
    }
}
