//! An xDS server whose streams a test drives itself, with snapshots that the agent would not send.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_envoy_api::envoy::service::discovery::v3::aggregated_discovery_service_server::{
    AggregatedDiscoveryService, AggregatedDiscoveryServiceServer,
};
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use agent_xds::bootstrap::XdsProtocol;
use agent_xds::session::{Acknowledgement, Session};
use agent_xds::{NodeMeta, Snapshot};
use federation_kit::grpc::LocalIncoming;
use federation_testkit::within_deadline;
use futures::StreamExt;
use futures::stream::BoxStream;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use crate::envoy::{Envoy, socket};

type Channels = (
    Streaming<DeltaDiscoveryRequest>,
    mpsc::UnboundedSender<DeltaDiscoveryResponse>,
);

struct Service(mpsc::UnboundedSender<Channels>);

#[tonic::async_trait]
impl AggregatedDiscoveryService for Service {
    type StreamAggregatedResourcesStream = BoxStream<'static, Result<DiscoveryResponse, Status>>;
    type DeltaAggregatedResourcesStream =
        BoxStream<'static, Result<DeltaDiscoveryResponse, Status>>;

    async fn stream_aggregated_resources(
        &self,
        _: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Self::StreamAggregatedResourcesStream>, Status> {
        Err(Status::unimplemented("the test uses the delta variant"))
    }

    async fn delta_aggregated_resources(
        &self,
        request: Request<Streaming<DeltaDiscoveryRequest>>,
    ) -> Result<Response<Self::DeltaAggregatedResourcesStream>, Status> {
        let (responses, receiver) = mpsc::unbounded_channel();
        self.0.send((request.into_inner(), responses)).unwrap();
        Ok(Response::new(
            UnboundedReceiverStream::new(receiver).map(Ok).boxed(),
        ))
    }
}

/// A real Envoy, and the session of its stream.
pub struct AdsStream<S> {
    pub envoy: Envoy,
    pub session: S,
    /// The versions of all resources that Envoy has received.
    pub sent: BTreeSet<String>,
    channels: Channels,
    _dir: TempDir,
}

impl<S: Session<Request = DeltaDiscoveryRequest, Response = DeltaDiscoveryResponse>> AdsStream<S> {
    /// Starts a server and an Envoy, and waits for its stream.
    pub async fn start(snapshot: Snapshot) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (sender, mut streams) = mpsc::unbounded_channel();
        let server =
            Server::builder().add_service(AggregatedDiscoveryServiceServer::new(Service(sender)));
        tokio::spawn(server.serve_with_incoming(LocalIncoming::bind(&socket(&dir)).await.unwrap()));

        let no_stats = |bootstrap: &mut Value| bootstrap["stats_sinks"] = Value::Array(Vec::new());
        let envoy = Envoy::spawn(
            no_stats,
            &dir,
            "envoy",
            XdsProtocol::Delta,
            NodeMeta::default(),
        )
        .await;

        let channels = within_deadline(streams.recv()).await.unwrap();
        Self {
            envoy,
            session: S::new(Arc::new(snapshot)),
            sent: BTreeSet::new(),
            channels,
            _dir: dir,
        }
    }

    pub fn set(&mut self, snapshot: Snapshot) {
        let responses = self.session.on_snapshot(snapshot.into());
        self.send(responses);
    }

    /// Handles the next request of Envoy.
    pub async fn step(&mut self) -> Option<Acknowledgement> {
        let outcome = self.session.on_request(
            within_deadline(self.channels.0.message())
                .await
                .unwrap()
                .unwrap(),
        );
        self.send(outcome.responses);
        outcome.acknowledgement
    }

    fn send(&mut self, responses: Vec<DeltaDiscoveryResponse>) {
        for response in responses {
            self.sent.extend(
                response
                    .resources
                    .iter()
                    .map(|resource| resource.version.clone()),
            );
            self.channels.1.send(response).unwrap();
        }
    }
}
