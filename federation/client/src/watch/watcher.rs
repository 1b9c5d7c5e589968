//! Keeps a watch stream open, and switches to another server when one fails.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;
use federation_model::{FederationView, UnixMillis};
use tokio::sync::watch;
use tokio::time::Instant;

use super::WatchStatus;
use super::assembler::{Assembler, AssemblerError, Step};
use super::coalesce::Coalesced;
use crate::connect::{Connection, Connector, call};
use crate::error::ClientError;

/// Maximum number of warnings about failed attempts between two established streams.
const MAX_WARNINGS: usize = 16;

#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) connector: Connector,
    pub(crate) view: watch::Sender<Arc<FederationView>>,
    pub(crate) status: watch::Sender<WatchStatus>,
}

impl Watcher {
    pub(crate) async fn run(self) {
        let mut assembler = Assembler::new(Arc::clone(&self.view.borrow()));
        let mut connections = self.connector.connections();
        let mut succeeded = false;
        let mut logged = BTreeSet::new();

        loop {
            let connection = connections.next(std::mem::take(&mut succeeded)).await;
            let Err(error) = self
                .stream(connection, &mut assembler, &mut succeeded)
                .await;
            let problem = error.chain();

            // Warns when an established stream is lost, and once for each cause that prevents a new
            // one.
            if succeeded {
                tracing::warn!(
                    error = problem,
                    "watch stream interrupted, trying the next server"
                );
                logged.clear();
            } else if logged.len() < MAX_WARNINGS && logged.insert(problem.clone()) {
                tracing::warn!(
                    error = problem,
                    "cannot open a watch stream, trying the next server"
                );
            } else {
                tracing::debug!(
                    error = problem,
                    "cannot open a watch stream, trying the next server"
                );
            }

            self.status.send_modify(|status| {
                status.server = None;
                status.problem = Some(problem);
            });
        }
    }

    async fn stream(
        &self,
        connection: Connection,
        assembler: &mut Assembler,
        succeeded: &mut bool,
    ) -> Result<Infallible, ClientError> {
        let Connection {
            server,
            mut stub,
            activity,
        } = connection;

        let timing = &self.connector.timing;
        let (incarnation, revision) = assembler.start_stream();
        let request = wire::WatchRequest {
            resume_revision: revision.0,
            resume_incarnation: incarnation.0,
            accepts_patches: true,
            accepts_address_patches: true,
        };

        let messages = call(
            &server,
            &activity,
            timing.response_timeout,
            stub.watch(request),
        )
        .await?;

        let mut messages = Coalesced::new(messages);
        let mut leader_clock = LeaderClock {
            time: UnixMillis(0),
            advanced_at: Instant::now(),
        };

        loop {
            let message = activity
                .timeout(timing.watch_idle_timeout, messages.next())
                .await
                .map_err(|_| ClientError::Timeout {
                    server: server.clone(),
                    limit: timing.watch_idle_timeout,
                })?
                .map_err(|status| ClientError::from_status(&server, status))?
                .ok_or_else(|| ClientError::StreamEnded {
                    server: server.clone(),
                })?;

            let step = assembler
                .apply(message)
                .map_err(|error| invalid_message(&server, error))?;
            let Step::Complete {
                revision,
                leader_time,
                view,
            } = step
            else {
                continue;
            };

            *succeeded = true;
            if let Some(view) = view {
                self.view.send_replace(view);
            }

            self.status.send_modify(|status| {
                status.server = Some(server.clone());
                status.problem = None;
                status.revision = revision;
                status.last_message_at = Some(Instant::now());
                status.leader_time = leader_time.unwrap_or(status.leader_time);
            });

            let limit = timing.leader_stall_timeout;
            if leader_time.is_some_and(|time| leader_clock.is_stalled(time, limit)) {
                return Err(ClientError::LeaderStalled { server, limit });
            }
        }
    }
}

fn invalid_message(server: &str, error: AssemblerError) -> ClientError {
    let server = server.to_owned();
    match error {
        AssemblerError::InvalidItem(error) => ClientError::InvalidResponse { server, error },
        AssemblerError::Protocol(problem) => ClientError::Protocol { server, problem },
    }
}

/// The leader's clock as shown by one server.
struct LeaderClock {
    time: UnixMillis,
    advanced_at: Instant,
}

impl LeaderClock {
    fn is_stalled(&mut self, time: UnixMillis, limit: Duration) -> bool {
        if time > self.time {
            *self = Self {
                time,
                advanced_at: Instant::now(),
            };
        }
        self.advanced_at.elapsed() > limit
    }
}
