//! The gateway control API over TLS, for gateways in other pods. The token review is a fake.

use agent_api::gateway::gateway_control_client::GatewayControlClient;
use agent_api::gateway::{IssueRequest, ReportRequest, WatchRequest};
use agent_harness::tls_api::{ANY, TlsServer, start};
use agent_testkit::clusterset::config;
use federation_kit::grpc::AUTHENTICATION_TIMEOUT;
use federation_testkit::ca::Ca;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use federation_trust::{Identity, PrivateKey};
use futures::FutureExt;
use prometheus_client::encoding::text::encode;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// A client that accepts only agents with a certificate of this CA.
fn client(agent: &TlsServer, trusted: &Ca) -> GatewayControlClient<Channel> {
    GatewayControlClient::new(agent.connect(trusted))
}

fn with<T>(authorization: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", authorization.parse().unwrap());
    request
}

fn watch() -> WatchRequest {
    crate::support::gateway::watch_request("isthmus-gateway-0")
}

async fn rejection(call: impl Future<Output = Result<(), Status>>) -> Status {
    within_deadline(call).await.unwrap_err()
}

#[tokio::test]
async fn gateway_with_a_valid_token_can_use_all_methods() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    let mut client = client(&agent, &east);
    agent.api.config.set(config([("east", &east)]));
    let mut stream = client
        .watch(with("Bearer gateway", watch()))
        .await
        .unwrap()
        .into_inner();
    let first = within_deadline(stream.message()).await.unwrap().unwrap();

    let key = PrivateKey::generate().unwrap();
    let csr = key.csr().unwrap().0;
    let issued = client
        .issue(with("Bearer gateway", IssueRequest { csr }))
        .await
        .unwrap()
        .into_inner();
    let identity = Identity::new(issued.chain.into_iter().map(Into::into).collect(), &key).unwrap();
    assert_eq!(
        identity.id().to_string(),
        "spiffe://east.lab/isthmus/gateway"
    );

    let report = ReportRequest {
        gateway: "isthmus-gateway-0".to_owned(),
        version: first.version,
        ..ReportRequest::default()
    };
    client.report(with("bearer gateway", report)).await.unwrap();
    assert_eq!(
        agent.api.gateways.all()["isthmus-gateway-0"].open_watches,
        1
    );

    agent.api.stop.cancel();
    assert!(within_deadline(stream.message()).await.unwrap().is_none());
    within_deadline(agent.api.task).await.unwrap();
}

#[tokio::test]
async fn calls_without_a_valid_gateway_token_are_rejected() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    agent.api.config.set(config([("east", &east)]));
    let client = client(&agent, &east);
    let missing = rejection(client.clone().watch(watch()).map(|r| r.map(drop))).await;
    assert_eq!(missing.code(), Code::Unauthenticated);

    let cases = [
        ("Bearer expired", Code::Unauthenticated),
        ("Basic gateway", Code::Unauthenticated),
        ("gateway", Code::Unauthenticated),
        ("Bearer workload", Code::PermissionDenied),
        ("Bearer unreviewed", Code::Unavailable),
    ];

    for (authorization, code) in cases {
        // The token is checked for every method, and before the size of the request.
        let csr = IssueRequest {
            csr: vec![0; 4 * 1024 * 1024],
        };

        // That request uses up what the agent reads from an unauthenticated connection.
        let mut spent = self::client(&agent, &east);

        let rejections = [
            rejection(
                client
                    .clone()
                    .watch(with(authorization, watch()))
                    .map(|r| r.map(drop)),
            )
            .await,
            rejection(spent.issue(with(authorization, csr)).map(|r| r.map(drop))).await,
            rejection(
                client
                    .clone()
                    .report(with(authorization, ReportRequest::default()))
                    .map(|r| r.map(drop)),
            )
            .await,
        ];

        for status in rejections {
            assert_eq!(status.code(), code, "{authorization}: {status}");
            for secret in ["isthmus-gateway", "demo", "echo", "expired", "API server"] {
                assert!(!status.message().contains(secret), "{status}");
            }
        }
    }

    let mut text = String::new();
    encode(&mut text, &agent.registry).unwrap();

    for line in [
        "isthmus_agent_control_gateway_calls_refused_total{reason=\"no_token\"} 7",
        "isthmus_agent_control_gateway_calls_refused_total{reason=\"bad_token\"} 3",
        "isthmus_agent_control_gateway_calls_refused_total{reason=\"other_account\"} 3",
        "isthmus_agent_control_gateway_calls_refused_total{reason=\"not_judged\"} 3",
    ] {
        assert!(text.contains(line), "no {line} in:\n{text}");
    }

    assert!(agent.api.gateways.all().is_empty());
}

#[tokio::test]
async fn large_requests_are_rejected() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    let mut client = client(&agent, &east);
    let csr = IssueRequest {
        csr: vec![0; 2 * 1024 * 1024],
    };
    let status = client.issue(with("Bearer gateway", csr)).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{status}");
}

#[tokio::test]
async fn gateway_rejects_agent_with_a_certificate_of_another_ca() {
    let other = Ca::new("east");
    let east = Ca::new("east");
    let agent = start(&other, ANY).await;
    let mut client = client(&agent, &east);
    let status = client
        .watch(with("Bearer gateway", watch()))
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
}

#[tokio::test]
async fn revoked_token_is_rejected_and_reviewed_again_after_agent_restart() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    let mut client = client(&agent, &east);
    agent.api.config.set(config([("east", &east)]));
    let mut stream = client
        .watch(with("Bearer gateway", watch()))
        .await
        .unwrap()
        .into_inner();
    within_deadline(stream.message()).await.unwrap().unwrap();
    agent.reviewer.0.lock().unwrap().clear();
    let report = with("Bearer gateway", ReportRequest::default());
    assert_eq!(
        client.report(report).await.unwrap_err().code(),
        Code::Unauthenticated
    );
    drop(stream);

    // After a restart of the agent at the same address, the channel reconnects.
    let address = agent.address;
    agent.api.stop.cancel();
    within_deadline(agent.api.task).await.unwrap();
    let restarted = start(&east, address).await;
    restarted.api.config.set(config([("east", &east)]));
    let watching = eventually(DEADLINE, async || {
        client
            .clone()
            .watch(with("Bearer gateway", watch()))
            .await
            .is_ok()
    });
    watching.await.unwrap();
}

#[tokio::test]
async fn agent_closes_only_connections_without_a_token() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    agent.api.config.set(config([("east", &east)]));
    let mut stream = client(&agent, &east)
        .watch(with("Bearer gateway", watch()))
        .await
        .unwrap()
        .into_inner();
    within_deadline(stream.message()).await.unwrap().unwrap();

    let tcp = TcpStream::connect(agent.address).await.unwrap();
    let connector = TlsConnector::from(TlsServer::client_tls(&east));
    let mut silent = connector
        .connect("agent.test".try_into().unwrap(), tcp)
        .await
        .unwrap();
    let mut received = Vec::new();
    let closed = tokio::time::timeout(
        AUTHENTICATION_TIMEOUT + DEADLINE,
        silent.read_to_end(&mut received),
    );
    assert!(closed.await.is_ok(), "the connection is still open");

    agent
        .api
        .config
        .set(config([("east", &east), ("west", &Ca::new("west"))]));
    within_deadline(stream.message()).await.unwrap().unwrap();
}
