//! Keeps a watch stream open, and switches to another server when one fails.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;
use federation_api::federation::watch_response::Message;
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

/// Maximum number of VIPs in the saved state, so that it fits into one message.
const MAX_SAVED_VIPS: usize = 10_000;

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

            if let Some(successors) = error.successors()
                && let Err(error) = self.connector.servers.add_fallbacks(&successors)
            {
                tracing::warn!(%error, "cannot use the addresses of the new servers");
            }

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
        let mut request = wire::WatchRequest {
            resume_revision: revision.0,
            resume_incarnation: incarnation.0,
            accepts_patches: true,
            accepts_address_patches: true,
            position: Some(assembler.position().into()),
            saved: None,
        };

        let messages = loop {
            match call(
                &server,
                &activity,
                timing.response_timeout,
                stub.watch(request.clone()),
            )
            .await
            {
                Err(error) if error.needs_saved_state() && request.saved.is_none() => {
                    request.saved = Some(saved_state(&self.view.borrow()));
                }
                response => break response?,
            }
        };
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

            let catalog_age = match &message.message {
                Some(Message::Progress(progress)) => {
                    Duration::from_millis(progress.catalog_age_millis)
                }
                _ => Duration::ZERO,
            };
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
                status.catalog_age = catalog_age;
            });

            let limit = timing.leader_stall_timeout;
            if leader_time.is_some_and(|time| leader_clock.is_stalled(time, limit)) {
                return Err(ClientError::LeaderStalled { server, limit });
            }
        }
    }
}

fn saved_state(view: &FederationView) -> wire::SavedState {
    wire::SavedState {
        operator_state: view.operator_state.as_deref().map(Into::into),
        vips: view
            .vips
            .iter()
            .take(MAX_SAVED_VIPS)
            .map(Into::into)
            .collect(),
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
        // It can also step back.
        if time != self.time {
            *self = Self {
                time,
                advanced_at: Instant::now(),
            };
        }
        self.advanced_at.elapsed() > limit
    }
}
