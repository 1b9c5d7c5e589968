//! A real Envoy accepts the resources of each case, also of generated ones. It runs in a network namespace, where it can bind any port and reach no server.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::service::discovery::v3::aggregated_discovery_service_server::{
    AggregatedDiscoveryService, AggregatedDiscoveryServiceServer,
};
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use agent_policy::Semantics;
use agent_xds::bootstrap::XdsProtocol;
use agent_xds::common::secret;
use agent_xds::resource::{ByName, Resource, Resources};
use agent_xds::session::{Acknowledgement, Delta, Session};
use agent_xds::{NodeMeta, ResourceType, Snapshot};
use federation_kit::grpc::LocalIncoming;
use futures::StreamExt;
use futures::stream::BoxStream;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use super::agent::Agent;
use super::outputs::{encode_fresh, nodes};
use super::{CASES, generated, resources};
use crate::support::certificates::WebCa;
use crate::support::envoy::Envoy;
use crate::support::network::in_network_namespace;
use crate::support::{Ca, socket, within_deadline};

/// Passes each xDS stream to the test. Unlike the agent, the test also sends the clusters that Envoy would request on demand.
struct Streams(mpsc::UnboundedSender<Stream>);

#[tonic::async_trait]
impl AggregatedDiscoveryService for Streams {
    type StreamAggregatedResourcesStream = BoxStream<'static, Result<DiscoveryResponse, Status>>;
    type DeltaAggregatedResourcesStream = BoxStream<'static, Result<DeltaDiscoveryResponse, Status>>;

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
        let (requests, session) = (request.into_inner(), Delta::new(Arc::default()));
        self.0.send(Stream { requests, responses, session, sent: BTreeSet::new() }).unwrap();
        Ok(Response::new(UnboundedReceiverStream::new(receiver).map(Ok).boxed()))
    }
}

struct Stream {
    requests: Streaming<DeltaDiscoveryRequest>,
    responses: mpsc::UnboundedSender<DeltaDiscoveryResponse>,
    session: Delta,
    /// The versions of all resources that Envoy has received.
    sent: BTreeSet<String>,
}

impl Stream {
    /// Returns when Envoy has accepted the snapshot, except for filters and secrets that nothing refers to.
    async fn apply(&mut self, snapshot: &Snapshot, certificates: &ByName, case: &str) {
        // Envoy subscribes to what a resource refers to after its ACK. Each changed marker waits for one more level of references.
        for level in 0..3 {
            let marker = Resource::new(&Cluster {
                name: "marker".into(),
                alt_stat_name: format!("{level}"),
                ..Cluster::default()
            });
            let mut awaited = vec![marker.version.to_string()];
            let listed = ResourceType::ALL.map(|kind| {
                let mut all: ByName =
                    snapshot.resources(kind).iter().map(|(name, it)| (name.clone(), it.clone())).collect();
                match kind {
                    ResourceType::Cluster => all.extend([("marker".to_owned(), marker.clone())]),
                    ResourceType::Secret => all.extend(certificates.clone()),
                    ResourceType::Extension | ResourceType::Endpoint => {}
                    _ => awaited.extend(all.values().map(|resource| resource.version.to_string())),
                }
                (kind, Resources::shared(all.into()))
            });
            let responses = self.session.on_snapshot(Snapshot::new(listed).into());
            self.send(responses);
            while !self.session.is_accepted() || awaited.iter().any(|version| !self.sent.contains(version)) {
                let outcome =
                    self.session.on_request(within_deadline(self.requests.message()).await.unwrap().unwrap());
                if let Some(Acknowledgement::Nack { error, .. }) = outcome.acknowledgement {
                    panic!("{case}: {error}");
                }
                self.send(outcome.responses);
            }
        }
    }

    fn send(&mut self, responses: Vec<DeltaDiscoveryResponse>) {
        for response in responses {
            self.sent.extend(response.resources.iter().map(|resource| resource.version.clone()));
            self.responses.send(response).unwrap();
        }
    }
}

/// Replaces the placeholders in Secrets.
fn with_certificates(mut resources: Vec<Value>) -> Vec<Value> {
    for secret in resources.iter_mut().filter(|resource| resource["kind"] == "Secret") {
        let ca = WebCa::new();
        let leaf = ca.issue("www.example.com");
        secret["stringData"] =
            serde_json::json!({"tls.crt": leaf.chain, "tls.key": leaf.key, "ca.crt": ca.pem()});
    }
    resources
}

#[test]
fn envoy_accepts_the_resources_of_all_cases() {
    in_network_namespace(async {
        let (ca, dir) = (Ca::new("east"), tempfile::tempdir().unwrap());
        let certificates = secret::certificates(&ca.identity("spiffe://east.lab/ns/demo/sa/web"));
        let certificates =
            certificates.iter().map(|secret| (secret.name.clone(), Resource::new(secret))).collect();
        let (sender, mut streams) = mpsc::unbounded_channel();
        let server = Server::builder().add_service(AggregatedDiscoveryServiceServer::new(Streams(sender)));
        tokio::spawn(server.serve_with_incoming(LocalIncoming::bind(&socket(&dir)).await.unwrap()));

        let mut all = Vec::new();
        let files = CASES.keys().map(|case| (case.clone(), with_certificates(resources(case))));
        for (case, resources) in files.chain(generated::cases()) {
            for semantics in [Semantics::Isthmus, Semantics::Istio] {
                let mut agent = Agent::new(&resources, semantics);
                agent.authorities = ca.bundle().authorities;
                all.push((format!("{case} with {semantics:?}"), agent.apply(&resources)));
            }
        }
        for (proxy, node) in nodes() {
            let no_stats = |bootstrap: &mut Value| bootstrap["stats_sinks"] = Value::Array(Vec::new());
            let envoy = Envoy::spawn(no_stats, &dir, proxy, XdsProtocol::Delta, NodeMeta::default()).await;
            let (mut stream, mut accepted) =
                (within_deadline(streams.recv()).await.unwrap(), BTreeSet::new());
            for (case, results) in &all {
                let snapshot = encode_fresh(results, proxy, &node);
                if accepted.insert(ResourceType::ALL.map(|kind| snapshot.resources(kind).version())) {
                    stream.apply(&snapshot, &certificates, &format!("{proxy} in {case}")).await;
                }
            }
            envoy.assert_no_rejections().await;
            envoy.stop().await;
        }
    });
}
