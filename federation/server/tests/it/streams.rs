//! Publish and watch streams of an agent.

use std::collections::{BTreeMap, BTreeSet};

use federation_api::convert::item::decoded;
use federation_api::federation as wire;
use federation_api::federation::federation_client::FederationClient;
use federation_api::federation::watch_response::Message;
use federation_model::{Exporters, FederationView, Incarnation, ItemKey, Revision};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

pub(crate) struct Publisher {
    requests: mpsc::Sender<wire::PublishRequest>,
    responses: Streaming<wire::PublishResponse>,
}

impl Publisher {
    pub(crate) async fn open(mut agent: FederationClient<Channel>) -> Result<Self, Status> {
        let (requests, stream) = mpsc::channel(64);
        let responses = agent
            .publish(ReceiverStream::new(stream))
            .await?
            .into_inner();

        Ok(Self {
            requests,
            responses,
        })
    }

    pub(crate) async fn send(&self, message: wire::publish_request::Message) {
        // A closed stream is reported by the next response.
        let _ = self
            .requests
            .send(wire::PublishRequest {
                message: Some(message),
            })
            .await;
    }

    pub(crate) async fn next_response(
        &mut self,
    ) -> Result<wire::publish_response::Message, Status> {
        let response = self
            .responses
            .message()
            .await?
            .ok_or_else(|| Status::aborted("the stream ended"))?;
        Ok(response.message.unwrap())
    }

    pub(crate) async fn request(
        &mut self,
        message: wire::publish_request::Message,
    ) -> Result<wire::publish_response::Message, Status> {
        self.send(message).await;
        self.next_response().await
    }

    /// Sends a message that must be committed, and returns its revision.
    pub(crate) async fn commit(&mut self, message: wire::publish_request::Message) -> u64 {
        match self.request(message).await.unwrap() {
            wire::publish_response::Message::Committed(committed) => committed.revision,
            refused => panic!("{refused:?}"),
        }
    }

    /// Sends a message that must be refused, and returns the reason.
    pub(crate) async fn refused(&mut self, message: wire::publish_request::Message) -> String {
        match self.request(message).await.unwrap() {
            wire::publish_response::Message::Refused(refused) => refused.reason,
            committed => panic!("{committed:?}"),
        }
    }
}

/// A watch stream, and the view that results from its messages.
pub(crate) struct Watcher {
    stream: Streaming<wire::WatchResponse>,
    pub(crate) view: FederationView,
    pub(crate) snapshots: usize,
    pub(crate) received_bytes: usize,
    /// Keys received since the last snapshot began.
    pub(crate) received_keys: BTreeSet<ItemKey>,
}

impl Watcher {
    pub(crate) async fn open(
        mut agent: FederationClient<Channel>,
        resume: FederationView,
    ) -> Result<Self, Status> {
        let request = wire::WatchRequest {
            resume_revision: resume.revision.0,
            resume_incarnation: resume.incarnation.0,
            accepts_patches: true,
            accepts_address_patches: true,
            position: Some(resume.position().into()),
            saved: Some(wire::SavedState::default()),
        };

        let stream = agent.watch(request).await?.into_inner();
        Ok(Self {
            stream,
            view: resume,
            snapshots: 0,
            received_bytes: 0,
            received_keys: BTreeSet::new(),
        })
    }

    /// Processes all messages up to the next `Progress`.
    pub(crate) async fn next_progress(&mut self) -> Result<(), Status> {
        loop {
            let message = self
                .stream
                .message()
                .await?
                .ok_or_else(|| Status::aborted("the stream ended"))?;
            self.received_bytes += prost::Message::encoded_len(&message);

            match message.message.unwrap() {
                Message::OperatorState(_) => {}
                Message::SnapshotBegin(_) => {
                    self.snapshots += 1;
                    self.view = FederationView::default();
                    self.received_keys.clear();
                }
                Message::Upsert(item) => {
                    let item = decoded(item).unwrap().unwrap();
                    self.received_keys.insert(item.key());
                    self.view.upsert(item);
                }
                Message::Patch(patch) => assert!(self.view.patch(&patch.try_into().unwrap())),
                Message::Remove(key) => {
                    let key = ItemKey::try_from(key).unwrap();
                    self.view.remove(&key);
                    self.received_keys.insert(key);
                }
                Message::SnapshotEnd(end) => {
                    self.view.revision = Revision(end.revision);
                    self.view.incarnation = Incarnation(end.incarnation);
                }
                Message::Progress(progress) => {
                    self.view.revision = Revision(progress.revision);
                    return Ok(());
                }
            }
        }
    }

    /// Processes messages until the view has reached `revision`.
    pub(crate) async fn wait_for_revision(&mut self, revision: u64) {
        while self.view.revision < Revision(revision) {
            self.next_progress().await.unwrap();
        }
    }

    /// The exporters of each service name.
    pub(crate) fn exports(&self) -> BTreeMap<String, Vec<String>> {
        let names = |by: &Exporters| by.keys().map(ToString::to_string).collect();
        self.view
            .exports
            .iter()
            .map(|(service, by)| (service.name.to_string(), names(by)))
            .collect()
    }
}
