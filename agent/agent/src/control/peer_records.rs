//! The gRPC service `isthmus.gateway.v1.PeerRecords`.

use std::time::Duration;

use agent_api::MAX_LOCAL_MESSAGE_BYTES;
use agent_api::gateway as wire;
use agent_api::gateway::peer_records_server::{self, PeerRecordsServer};
use federation_kit::exit::chain;
use federation_model::ClusterId;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, future};
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use tokio_stream::wrappers::WatchStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::authorizer::AuthorizedCall;
use crate::peer_records::PeerRecords;

/// How long a request waits for a change of the record.
const HOLD: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub(super) struct PeerRecordService {
    pub(super) records: PeerRecords,
    pub(super) stop: CancellationToken,
}

impl PeerRecordService {
    pub(super) fn into_server(self) -> PeerRecordsServer<Self> {
        PeerRecordsServer::new(self).max_encoding_message_size(MAX_LOCAL_MESSAGE_BYTES)
    }

    /// Waits until the record for `viewer` does not have the hash `known`.
    async fn changed_record(&self, viewer: &ClusterId, known: &[u8]) -> Result<Vec<u8>, Status> {
        let mut own = self.records.own();

        loop {
            let record = own.borrow_and_update().clone();
            let record = record.ok_or_else(|| Status::unavailable("the agent is starting"))?;
            let content = record
                .encode(viewer)
                .ok_or_else(|| Status::resource_exhausted("the record is too large"))?;
            if Sha256::digest(&content)[..] != *known {
                return Ok(content);
            }

            let changed = self.stop.run_until_cancelled(own.changed()).await;
            changed
                .and_then(Result::ok)
                .ok_or_else(|| Status::unavailable("the agent is stopping"))?;
        }
    }
}

#[tonic::async_trait]
impl peer_records_server::PeerRecords for PeerRecordService {
    type WantedStream = BoxStream<'static, Result<wire::WantedClusters, Status>>;

    async fn wanted(
        &self,
        request: Request<wire::WantedRequest>,
    ) -> Result<Response<Self::WantedStream>, Status> {
        let revoked = match request.extensions().get::<AuthorizedCall>() {
            Some(call) => call.clone().revoked().boxed(),
            None => future::pending().boxed(),
        };

        let messages = WatchStream::new(self.records.wanted()).map(|clusters| {
            Ok(wire::WantedClusters {
                clusters: clusters.iter().map(ToString::to_string).collect(),
            })
        });
        let messages = messages
            .take_until(revoked)
            .take_until(self.stop.clone().cancelled_owned());

        Ok(Response::new(messages.boxed()))
    }

    async fn get(
        &self,
        request: Request<wire::GetRecordRequest>,
    ) -> Result<Response<wire::Record>, Status> {
        let request = request.into_inner();
        let viewer = parse_cluster(&request.cluster)?;

        let changed = timeout(HOLD, self.changed_record(&viewer, &request.known_hash)).await;
        let content = changed.unwrap_or(Ok(Vec::new()))?;

        Ok(Response::new(wire::Record { content }))
    }

    async fn put(
        &self,
        request: Request<wire::PeerRecord>,
    ) -> Result<Response<wire::PutRecordResponse>, Status> {
        let wire::PeerRecord { cluster, content } = request.into_inner();

        let hash = self
            .records
            .put(&parse_cluster(&cluster)?, content.into(), None)
            .map_err(|error| Status::invalid_argument(chain(&error).to_string()))?;

        Ok(Response::new(wire::PutRecordResponse {
            known_hash: hash.map(Vec::from).unwrap_or_default(),
        }))
    }
}

fn parse_cluster(name: &str) -> Result<ClusterId, Status> {
    name.parse()
        .map_err(|error| Status::invalid_argument(format!("cluster: {error}")))
}
