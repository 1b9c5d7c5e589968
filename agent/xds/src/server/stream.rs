//! The ADS stream of one Envoy.
//!
//! A stream does its work only when gRPC polls it for the next response. So it needs no task, and a
//! slow Envoy delays no other one and gets the newest state when it continues to read.

use std::time::Duration;

use futures::future::OptionFuture;
use futures::{FutureExt, Stream, StreamExt, stream};
use tonic::Status;

use super::XdsServer;
use super::account::ProxyAccount;
use super::envoy::Envoy;
use super::open_stream::OpenStream;
use super::requests::Requests;
use crate::config::PublishedIr;
use crate::node::NodeInfo;
use crate::resource::ResourceType;
use crate::session::Session;

/// Maximum wait of a new stream for its Secrets. Each has a shorter deadline, but a namespace can
/// name new ones all the time.
const SECRETS_TIMEOUT: Duration = Duration::from_secs(45);

struct AdsStream<S: Session> {
    server: XdsServer,
    /// `None` on the local socket.
    account: Option<ProxyAccount>,
    requests: Requests,
    state: StreamState<S>,
}

enum StreamState<S: Session> {
    /// Waits for the first request, which contains the node.
    New,
    Open(Box<OpenStream<S>>),
    /// An error was sent. The stream ends.
    Failed,
}

impl<S: Session> AdsStream<S> {
    /// The next response. `None` ends the stream.
    async fn next(mut self: Box<Self>) -> Option<(Result<S::Response, Status>, Box<Self>)> {
        loop {
            match self.handle_event().await? {
                Ok(Some(response)) => return Some((Ok(response), self)),
                Ok(None) => {}
                Err(status) => {
                    self.state = StreamState::Failed;
                    return Some((Err(status), self));
                }
            }
        }
    }

    /// Returns a queued response, or waits for one event and handles it. `None` ends the stream.
    async fn handle_event(&mut self) -> Option<Result<Option<S::Response>, Status>> {
        match &mut self.state {
            StreamState::Failed => None,
            StreamState::New => {
                let request = self.requests.next().await?;
                match Box::pin(self.server.open::<S>(request, self.account.as_ref())).await? {
                    Ok(open) => self.state = StreamState::Open(Box::new(open)),
                    Err(status) => return Some(Err(status)),
                }
                Some(Ok(None))
            }
            StreamState::Open(open) => {
                if let Some(response) = open.queue.pop_front() {
                    return Some(Ok(Some(response)));
                }

                tokio::select! {
                    request = self.requests.next() => {
                        let request = request?;
                        if open.envoy.observe::<S>(&request) {
                            open.update(&self.server, false);
                        }
                        let clusters = open.snapshot.resources(ResourceType::Cluster);
                        open.envoy.record_used(&self.server, clusters, S::requested_clusters(&request));
                        let outcome = open.session.on_request(request);
                        open.handle_outcome(&self.server, outcome);
                    }
                    changed = open.feed.changed() => {
                        changed.ok()?;
                        open.update(&self.server, false);
                    }
                    () = open.envoy.connections.reported() => open.check_report(&self.server),
                    Some(Ok(())) = OptionFuture::from(open.envoy.used.as_mut().map(|(_, names)| names.changed())) => {
                        open.update(&self.server, false);
                    }
                    Some(()) = OptionFuture::from(open.envoy.credential.due()) => {
                        open.update(&self.server, true);
                    }
                }

                Some(Ok(None))
            }
        }
    }
}

impl XdsServer {
    pub(super) fn serve<S: Session>(
        &self,
        account: Option<ProxyAccount>,
        requests: Requests,
    ) -> impl Stream<Item = Result<S::Response, Status>> + use<S> {
        // Polling a token takes its lock, so each stream has its own.
        let stopped = self.stop.child_token().cancelled_owned();
        let revoked = match &account {
            Some(account) => account.revoked.clone().left_future(),
            None => std::future::pending().right_future(),
        };

        let slot = self
            .streams
            .admit(account.as_ref().map(|account| account.namespace.clone()));
        let busy = slot.as_ref().map(|slot| slot.activity().begin());

        let evicted = async move {
            let _busy = busy;
            match slot {
                Some(slot) => slot.evicted().await,
                None => tracing::warn!("xDS stream rejected: its namespace has too many"),
            }
        };

        let stream = AdsStream {
            server: self.clone(),
            account,
            requests,
            state: StreamState::<S>::New,
        };

        stream::unfold(Box::new(stream), AdsStream::next)
            .take_until(stopped)
            .take_until(revoked)
            .take_until(evicted)
    }

    /// Handles the first request of a stream. It waits for the first configuration.
    async fn open<S: Session>(
        &self,
        request: S::Request,
        account: Option<&ProxyAccount>,
    ) -> Option<Result<OpenStream<S>, Status>> {
        let mut node = match NodeInfo::parse(S::node(&request)) {
            Ok(node) => node,
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "xDS stream rejected: invalid node");
                let source = error
                    .source()
                    .map(|source| format!(": {source}"))
                    .unwrap_or_default();
                return Some(Err(Status::invalid_argument(format!("{error}{source}"))));
            }
        };

        if let Some(account) = account {
            account.apply_to(&mut node);
        }

        let Some(status) = self.status.add_stream(&node.id, node.version.clone()) else {
            return Some(Err(Status::resource_exhausted(
                "too many Envoys are connected to this agent",
            )));
        };

        let mut feed = match &self.mesh {
            Some(mesh) if node.meta.pod_ips.is_some() || self.includes_standalone => mesh.clone(),
            _ => self.config.clone(),
        };

        // An incomplete response would delete resources that Envoy is using.
        let is_complete = |current: &Option<PublishedIr>| {
            current
                .as_ref()
                .is_some_and(|it| node.proxy(&it.ir).has_secrets())
        };

        feed.wait_for(Option::is_some).await.ok()?;
        if let Ok(Err(_)) = tokio::time::timeout(SECRETS_TIMEOUT, feed.wait_for(is_complete)).await
        {
            return None;
        }

        let current = feed.borrow_and_update().clone()?;
        tracing::info!(node = node.id, "Envoy connected");
        let envoy = Envoy::new(self, &current.ir, node, account);
        Some(Ok(OpenStream::new(
            self, feed, &current, envoy, status, request,
        )))
    }
}
