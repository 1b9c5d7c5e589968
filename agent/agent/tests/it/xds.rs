//! The xDS server on the local Unix socket, with a hand-written client.

use std::sync::Arc;

use agent_envoy_api::envoy::config::core::v3::Node;
use agent_envoy_api::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest,
};
use agent_envoy_api::google::rpc::Status as ErrorDetail;
use agent_harness::LocalApiServer;
use agent_ir::Clusterset;
use agent_testkit::clusterset::{config, egress, plain_target, port};
use agent_xds::ResourceType;
use federation_kit::grpc::connect_local;
use federation_model::AppProtocol;
use federation_testkit::ca::{Ca, trust_domain};
use federation_testkit::within_deadline;
use prost_types::value::Kind;
use prost_types::{Struct, Value};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

fn client(agent: &LocalApiServer) -> AggregatedDiscoveryServiceClient<Channel> {
    AggregatedDiscoveryServiceClient::new(connect_local(&agent.address))
}

pub(crate) fn text(text: &str) -> Value {
    Value {
        kind: Some(Kind::StringValue(text.to_owned())),
    }
}

fn object<const N: usize>(fields: [(&str, Value); N]) -> Struct {
    Struct {
        fields: fields.map(|(key, value)| (key.to_owned(), value)).into(),
    }
}

/// A node with these settings in its metadata.
pub(crate) fn node_with<const N: usize>(id: &str, settings: [(&str, Value); N]) -> Node {
    let settings = Value {
        kind: Some(Kind::StructValue(object(settings))),
    };
    Node {
        id: id.to_owned(),
        metadata: Some(object([("isthmus", settings)])),
        ..Node::default()
    }
}

fn node(id: &str) -> Node {
    node_with(
        id,
        [
            ("namespace", text("demo")),
            ("service_account", text("client")),
        ],
    )
}

struct DeltaStream {
    requests: mpsc::Sender<DeltaDiscoveryRequest>,
    responses: Streaming<DeltaDiscoveryResponse>,
}

impl DeltaStream {
    async fn open(agent: &LocalApiServer, first: DeltaDiscoveryRequest) -> Self {
        let (requests, receiver) = mpsc::channel(16);
        requests.send(first).await.unwrap();

        let responses = client(agent)
            .delta_aggregated_resources(ReceiverStream::new(receiver))
            .await
            .unwrap();

        Self {
            requests,
            responses: responses.into_inner(),
        }
    }

    async fn next(&mut self) -> Result<Option<DeltaDiscoveryResponse>, Status> {
        within_deadline(self.responses.message()).await
    }

    /// Accepts a response, or rejects it with an error.
    async fn acknowledge(
        &self,
        response: &DeltaDiscoveryResponse,
        error_detail: Option<ErrorDetail>,
    ) {
        let request = DeltaDiscoveryRequest {
            type_url: response.type_url.clone(),
            response_nonce: response.nonce.clone(),
            error_detail,
            ..DeltaDiscoveryRequest::default()
        };
        self.requests.send(request).await.unwrap();
    }
}

/// The first request of a stream: subscribes to all resources of a type.
fn subscribe_all(node: Option<Node>, kind: ResourceType) -> DeltaDiscoveryRequest {
    DeltaDiscoveryRequest {
        node,
        type_url: kind.type_url(),
        ..DeltaDiscoveryRequest::default()
    }
}

fn names(response: &DeltaDiscoveryResponse) -> Vec<&str> {
    response
        .resources
        .iter()
        .map(|resource| resource.name.as_str())
        .collect()
}

fn config_with(services: &[&str], ca: &Ca) -> Clusterset {
    let mut config = config([("east", ca)]);
    for service in services {
        let target = plain_target("127.0.0.1:9".parse().unwrap());
        config.imports.insert(
            port(service, 80),
            egress("240.240.0.1", AppProtocol::Tcp, [vec![target]]),
        );
    }

    config
}

#[tokio::test]
async fn server_sends_nothing_before_the_first_configuration() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let mut client = client(&agent);

    let first_response = tokio::spawn(async move {
        let (requests, receiver) = mpsc::channel(1);
        requests
            .send(subscribe_all(Some(node("a")), ResourceType::Cluster))
            .await
            .unwrap();

        let responses = client
            .delta_aggregated_resources(ReceiverStream::new(receiver))
            .await
            .unwrap();
        responses.into_inner().message().await.unwrap().unwrap()
    });

    let nodes = within_deadline(agent.status.wait_for(|nodes| nodes.contains_key("a"))).await;
    assert!(nodes["a"].acked.is_empty() && !first_response.is_finished());

    agent.config.set(config_with(&["demo/echo"], &east));
    let response = within_deadline(first_response).await.unwrap();
    assert_eq!(
        names(&response),
        [
            "linger_timer",
            "outbound|80||echo.demo.svc.clusterset.local"
        ]
    );
}

#[tokio::test]
async fn status_shows_accepted_and_rejected_configurations() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    assert_eq!(agent.config.set(config_with(&["demo/a"], &east)), 1);
    assert_eq!(
        agent.config.set(config_with(&["demo/a"], &east)),
        1,
        "an equal configuration is no change"
    );
    let mut stream = DeltaStream::open(
        &agent,
        subscribe_all(Some(node("a")), ResourceType::Cluster),
    )
    .await;
    let first = stream.next().await.unwrap().unwrap();
    stream.acknowledge(&first, None).await;
    let status = within_deadline(agent.status.wait_applied("a", 1)).await;
    assert_eq!(status.acked["cds"], first.system_version_info);

    assert_eq!(
        agent.config.set(config_with(&["demo/a", "demo/b"], &east)),
        2
    );
    let second = stream.next().await.unwrap().unwrap();
    assert_eq!(
        names(&second),
        ["outbound|80||b.demo.svc.clusterset.local"],
        "only the new cluster is sent"
    );
    let error = ErrorDetail {
        code: 3,
        message: "invalid cluster".to_owned(),
        ..ErrorDetail::default()
    };
    stream.acknowledge(&second, Some(error)).await;
    let nodes = within_deadline(agent.status.wait_for(|nodes| nodes["a"].rejected == 1)).await;
    assert_eq!(
        nodes["a"].last_error.as_deref(),
        Some("cds: invalid cluster")
    );
    assert!(nodes["a"].rejecting.contains_key("cds"));
    assert_eq!(
        (nodes["a"].applied_sequence, &nodes["a"].acked["cds"]),
        (1, &first.system_version_info)
    );

    assert_eq!(agent.config.set(config_with(&["demo/c"], &east)), 3);
    for _ in 0..2 {
        let response = stream.next().await.unwrap().unwrap();
        stream.acknowledge(&response, None).await;
    }
    within_deadline(agent.status.wait_applied("a", 3)).await;
    drop(stream);
    within_deadline(agent.status.wait_for(|nodes| nodes.is_empty())).await;
}

#[tokio::test]
async fn certificate_is_not_sent_again_after_other_changes() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    agent.config.set(config_with(&[], &east));

    let mut first = subscribe_all(Some(node("a")), ResourceType::Secret);
    let id = "spiffe://east.lab/ns/demo/sa/client";
    first.resource_names_subscribe = [
        "default",
        id,
        "ALL",
        "ROOTCA",
        "spiffe://east.lab",
        "missing",
    ]
    .map(str::to_owned)
    .into();

    let mut stream = DeltaStream::open(&agent, first).await;
    let response = stream.next().await.unwrap().unwrap();
    assert_eq!(
        names(&response),
        ["ALL", "ROOTCA", "default", "spiffe://east.lab", id]
    );
    assert_eq!(response.removed_resources, ["missing"]);

    stream.acknowledge(&response, None).await;

    // A new service changes no secret. A new trust domain changes only `ALL`.
    let mut config = config_with(&["demo/a"], &east);
    agent.config.set(config.clone());
    Arc::make_mut(&mut config.trust)
        .bundles
        .insert(trust_domain("west"), Ca::new("west").bundle());
    agent.config.set(config);

    let response = stream.next().await.unwrap().unwrap();
    assert_eq!(names(&response), ["ALL"]);
}

#[tokio::test]
async fn invalid_nodes_are_rejected_with_the_cause() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    agent.config.set(config_with(&[], &east));

    let cases = [
        (None, "must carry a node"),
        (Some(node_with("a", [("outbond", text("x"))])), "outbond"),
        (Some(node(&"x".repeat(1_000))), "1000 bytes"),
    ];

    for (node, cause) in cases {
        let mut stream =
            DeltaStream::open(&agent, subscribe_all(node, ResourceType::Cluster)).await;
        let status = stream.next().await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().contains(cause), "{status}");
    }

    assert!(agent.status.nodes().is_empty());
}

#[tokio::test]
async fn streams_end_when_the_agent_stops() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    agent.config.set(config_with(&[], &east));

    let mut delta = DeltaStream::open(
        &agent,
        subscribe_all(Some(node("a")), ResourceType::Cluster),
    )
    .await;

    delta.next().await.unwrap().unwrap();
    let (requests, receiver) = mpsc::channel(1);

    let request = DiscoveryRequest {
        node: Some(node("b")),
        type_url: ResourceType::Cluster.type_url(),
        ..DiscoveryRequest::default()
    };

    requests.send(request).await.unwrap();
    let responses = client(&agent)
        .stream_aggregated_resources(ReceiverStream::new(receiver))
        .await
        .unwrap();
    let mut sotw = responses.into_inner();
    assert!(sotw.message().await.unwrap().is_some());

    agent.stop.cancel();
    assert!(delta.next().await.unwrap().is_none());
    assert!(within_deadline(sotw.message()).await.unwrap().is_none());

    within_deadline(agent.task).await.unwrap();
}
