//! Exchanges the tracker's messages with a server, and switches to another one when it fails.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_api::federation::publish_request::Message as Request;
use federation_api::federation::{PublishRequest, PublishResponse};
use federation_kit::backoff::Backoff;
use federation_kit::long_link::{MAX_ROUND_TRIP, transfer_time};
use federation_model::{FederationView, Generation, Incarnation, ServiceId, UnixMillis};
use prost::Message;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;

use super::tracker::{RegistrationRefused, Tracker};
use super::{Publication, PublishStatus};
use crate::connect::{Connection, Connector, call};
use crate::error::ClientError;

/// Maximum number of buffered messages. The tracker holds back the others, and merges changes to
/// the same item.
const MAX_IN_FLIGHT: usize = 64;
/// Before a server responds, an item travels to it, to the leader and to the followers. Between
/// servers, it is about twice as large.
const TRANSFERS: usize = 5;

/// How often the exports are compared with the catalog.
const REPAIR_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Publisher {
    pub(crate) connector: Connector,
    pub(crate) publication: watch::Receiver<Arc<Publication>>,
    /// Contains the generations of the cluster's own exports on the servers.
    pub(crate) view: watch::Receiver<Arc<FederationView>>,
    pub(crate) version: String,
    pub(crate) status: watch::Sender<PublishStatus>,
}

impl Publisher {
    pub(crate) async fn run(&mut self) {
        let publication = Arc::clone(&self.publication.borrow_and_update());
        let mut tracker = Tracker::new(publication, self.version.clone(), self.status.clone());
        let mut connections = self.connector.connections();
        let mut succeeded = false;
        let mut displaced = false;

        loop {
            let connection = connections.next(std::mem::take(&mut succeeded)).await;
            let Err(error) = self.stream(connection, &mut tracker, &mut succeeded).await;
            let problem = error.chain();

            if error.is_displaced() {
                succeeded = false;
                if !displaced {
                    tracing::warn!(error = problem, "the servers reject this agent");
                }
                displaced = true;
            } else if succeeded {
                displaced = false;
            }

            // Warns only when an established stream is lost, not for each failed attempt to
            // reconnect.
            if succeeded {
                tracing::warn!(
                    error = problem,
                    "publish stream interrupted, trying the next server"
                );
            } else {
                tracing::debug!(
                    error = problem,
                    "cannot open a publish stream, trying the next server"
                );
            }

            self.status.send_modify(|status| {
                status.server = None;
                status.problem = Some(problem);
                status.is_displaced = error.is_displaced();
            });
        }
    }

    /// Runs one publish stream until it fails. Sets `succeeded` when the server has responded.
    async fn stream(
        &mut self,
        connection: Connection,
        tracker: &mut Tracker,
        succeeded: &mut bool,
    ) -> Result<Infallible, ClientError> {
        let Connection {
            server,
            mut stub,
            activity,
        } = connection;

        let server = server.as_str();
        let timing = self.connector.timing;
        let ended = || ClientError::StreamEnded {
            server: server.to_owned(),
        };
        tracker.start_stream();
        let mut incarnation = self.view.borrow_and_update().incarnation;
        let (sender, requests) = mpsc::channel(MAX_IN_FLIGHT);

        // The server may wait for the hello before it accepts the call.
        if let Some(hello) = self.next_request(tracker) {
            sender.send(hello).await.map_err(|_| ended())?;
        }

        let mut responses = call(
            server,
            &activity,
            timing.response_timeout,
            stub.publish(ReceiverStream::new(requests)),
        )
        .await?;

        self.status.send_modify(|status| {
            status.server = Some(server.to_owned());
            status.problem = None;
            status.is_displaced = false;
        });

        let (min, max) = timing.rejected_backoff;
        let mut backoff = Backoff::new(min, max);
        let mut retry_at = None;
        let mut repair_at = Instant::now() + REPAIR_INTERVAL;

        // Start of the response timeout, while there are unanswered messages.
        let mut waiting_since = Instant::now();

        // Bytes sent since all messages were last answered.
        let mut sent_bytes = 0_usize;
        let mut publication_closed = false;

        loop {
            let waiting = tracker.unanswered() > 0;
            let limit = timing.response_timeout
                + transfer_time(MAX_ROUND_TRIP, sent_bytes.saturating_mul(TRANSFERS));

            tokio::select! {
                // Reads responses first. Otherwise client and server could block each other with
                // full buffers.
                biased;
                response = responses.message() => {
                    let response = response.map_err(|status| ClientError::from_status(server, status))?;
                    handle_response(tracker, server, response.ok_or_else(ended)?)?;
                    waiting_since = Instant::now();
                    *succeeded = true;
                    if tracker.has_rejected() && retry_at.is_none() {
                        retry_at = Some(Instant::now() + backoff.next_delay());
                    }
                }
                changed = self.publication.changed(), if !publication_closed => match changed {
                    Ok(()) => tracker.update(Arc::clone(&self.publication.borrow_and_update())),
                    // The last publication stays in place.
                    Err(_) => publication_closed = true,
                },
                Ok(()) = self.view.changed() => {
                    let present = self.view.borrow_and_update().incarnation;
                    if incarnation != present && incarnation != Incarnation(0) {
                        return Err(ClientError::NewIncarnation { server: server.to_owned() });
                    }
                    incarnation = present;
                }
                permit = sender.reserve(), if tracker.has_queued() => {
                    let permit = permit.map_err(|_| ended())?;
                    if let Some(request) = self.next_request(tracker) {
                        if !waiting {
                            waiting_since = Instant::now();
                            sent_bytes = 0;
                        }
                        sent_bytes = sent_bytes.saturating_add(request.encoded_len());
                        permit.send(request);
                    }
                }
                () = sleep_until(activity.deadline(waiting_since, limit)), if waiting => {
                    return Err(ClientError::Timeout { server: server.to_owned(), limit });
                }
                () = sleep_until(retry_at.unwrap_or(waiting_since)), if retry_at.is_some() => {
                    retry_at = None;
                    tracker.retry_rejected();
                }
                () = sleep_until(repair_at) => {
                    repair_at = Instant::now() + REPAIR_INTERVAL;
                    tracker.repair(&self.view.borrow());
                }
            }
        }
    }

    fn next_request(&self, tracker: &mut Tracker) -> Option<PublishRequest> {
        let view = Arc::clone(&self.view.borrow());
        let publication = self.publication.borrow();
        let cluster = &publication.registration.cluster;

        let on_servers = |id: &ServiceId| -> Option<Generation> {
            view.exports
                .get(id)
                .and_then(|exporters| exporters.get(cluster))
                .map(|export| export.generation)
        };
        let mut request = tracker.next_request(now(), on_servers)?;
        if let Some(Request::Hello(hello)) = &mut request.message {
            hello.position = Some(view.position().into());
        }
        Some(request)
    }
}

fn handle_response(
    tracker: &mut Tracker,
    server: &str,
    response: PublishResponse,
) -> Result<(), ClientError> {
    tracker
        .handle_response(response)
        .map_err(
            |RegistrationRefused { reason, message }| ClientError::RegistrationRefused {
                server: server.to_owned(),
                reason,
                message,
            },
        )
}

fn now() -> UnixMillis {
    let since = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
