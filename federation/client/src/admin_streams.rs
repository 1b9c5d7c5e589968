//! Calls of operators with streamed responses: backup, service graph and audit log.

use std::time::Duration;

use federation_api::federation as wire;
use federation_api::federation::admin_client::AdminClient as AdminStub;
use federation_kit::backoff::Backoff;
use federation_model::graph::TimeRange;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::admin_client::{AdminClient, Responder};
use crate::error::ClientError;

/// Timeout for the start of a backup. The server first commits an entry and encodes the whole
/// catalog.
const BACKUP_START_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a stream ended early.
#[derive(Debug, thiserror::Error)]
pub enum StreamError<E> {
    /// The call failed.
    #[error(transparent)]
    Client(ClientError),
    /// The callback returned an error.
    #[error(transparent)]
    Callback(E),
}

impl AdminClient {
    /// Passes a backup of the whole catalog to `write`, piece by piece. A broken stream is not
    /// resumed, because backups of different servers differ.
    ///
    /// # Errors
    /// When the call or `write` fails.
    pub async fn backup<E>(
        &self,
        mut write: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), StreamError<E>> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.backup(request).await };
        let started = self
            .call_first(BACKUP_START_TIMEOUT, wire::BackupRequest {}, method)
            .await;
        let (server, mut pieces) = started.map_err(StreamError::Client)?;

        while let Some(piece) = self
            .next(&server, &mut pieces)
            .await
            .map_err(StreamError::Client)?
        {
            write(&piece.bytes).map_err(StreamError::Callback)?;
        }

        Ok(())
    }

    /// Reads the edges of the service graph that each cluster has reported.
    ///
    /// # Errors
    /// When the call fails.
    pub async fn graph(&self, range: TimeRange) -> Result<Vec<wire::ClusterEdges>, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.graph(request).await };
        let request = wire::GraphRequest {
            range: range.as_str().to_owned(),
        };
        let (server, mut stream) = self
            .call_first(self.timing().response_timeout, request, method)
            .await?;

        let mut clusters = Vec::new();
        while let Some(cluster) = self.next(&server, &mut stream).await? {
            clusters.push(cluster);
        }

        Ok(clusters)
    }

    /// Passes the changes after the number `after` to `handle`, oldest first.
    ///
    /// # Errors
    /// When the call or `handle` fails.
    pub async fn audit<E>(
        &self,
        after: u64,
        mut handle: impl FnMut(wire::AuditRecord) -> Result<(), E>,
    ) -> Result<(), StreamError<E>> {
        let (server, mut records) = self
            .audit_stream(after, false)
            .await
            .map_err(StreamError::Client)?;

        while let Some(record) = self
            .next(&server, &mut records)
            .await
            .map_err(StreamError::Client)?
        {
            handle(record).map_err(StreamError::Callback)?;
        }

        Ok(())
    }

    /// Same as [`Self::audit`], but then waits for new changes. Passes each change once, also when
    /// it has to switch to another server.
    ///
    /// # Errors
    /// When `handle` fails, the servers reject the call, or no server responds to the first one.
    pub async fn follow_audit<E>(
        &self,
        mut after: u64,
        mut handle: impl FnMut(wire::AuditRecord) -> Result<(), E>,
    ) -> Result<(), StreamError<E>> {
        let (min, max) = self.timing().reconnect_backoff;
        let mut backoff = Backoff::new(min, max);
        let mut connected_once = false;

        loop {
            let error = match self.audit_stream(after, true).await {
                Err(error) if !connected_once => return Err(StreamError::Client(error)),
                Err(error) => error,
                Ok((
                    Responder {
                        address: server, ..
                    },
                    mut records,
                )) => {
                    connected_once = true;

                    loop {
                        match records.message().await {
                            Ok(Some(record)) => {
                                backoff.reset();
                                after = record.number;
                                handle(record).map_err(StreamError::Callback)?;
                            }
                            Ok(None) => break ClientError::StreamEnded { server },
                            Err(status) => break ClientError::from_status(&server, status),
                        }
                    }
                }
            };

            if error.is_final() {
                return Err(StreamError::Client(error));
            }

            tracing::debug!(
                error = error.chain(),
                "audit stream interrupted, reconnecting"
            );
            backoff.wait().await;
        }
    }

    async fn audit_stream(
        &self,
        after: u64,
        follow: bool,
    ) -> Result<(Responder, Streaming<wire::AuditRecord>), ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.audit(request).await };
        self.call_first(
            self.timing().response_timeout,
            wire::AuditRequest { after, follow },
            method,
        )
        .await
    }

    async fn next<T>(
        &self,
        server: &Responder,
        stream: &mut Streaming<T>,
    ) -> Result<Option<T>, ClientError> {
        let limit = self.timing().response_timeout;
        match server.activity.timeout(limit, stream.message()).await {
            Ok(message) => {
                message.map_err(|status| ClientError::from_status(&server.address, status))
            }
            Err(_) => Err(ClientError::Timeout {
                server: server.address.clone(),
                limit,
            }),
        }
    }
}
