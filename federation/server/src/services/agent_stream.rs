//! Streams of authenticated agents, which end when the agent's certificate is revoked; and agent certificates.

use std::sync::Arc;

use federation_kit::exit::chain;
use federation_model::ClusterId;
use federation_trust::csr::VerifiedCsr;
use futures::{FutureExt, StreamExt, stream};
use tonic::{Code, Extensions, Status};

use super::{Context, ResponseStream, stopping};
use crate::authz::{self, Caller};
use crate::limits::{StreamKind, StreamSlot};

/// An admitted stream of an agent.
pub(super) struct AgentStream {
    pub(super) cluster: ClusterId,
    pub(super) caller: Caller,
    pub(super) slot: StreamSlot,
}

impl Context {
    /// Authenticates an agent and admits one more stream of its cluster.
    ///
    /// Report streams are exempt from the memory limit: a lease that expires costs all clusters more than the stream.
    pub(super) fn open_agent_stream(
        &self,
        extensions: &Extensions,
        kind: StreamKind,
    ) -> Result<AgentStream, Status> {
        let (cluster, caller) = authz::require_agent(self, extensions)?;
        let gauge = match kind {
            StreamKind::Watch => Some(&self.metrics.watchers),
            StreamKind::Publish => Some(&self.metrics.publishers),
            StreamKind::Report | StreamKind::Count => None,
        };
        if kind != StreamKind::Report {
            self.memory
                .admit()
                .map_err(|exceeded| self.refuse_over_limit(exceeded))?;
        }
        let slot = self
            .streams
            .open(&cluster, kind, gauge)
            .map_err(|exceeded| self.refuse_over_limit(exceeded))?;
        Ok(AgentStream {
            cluster,
            caller,
            slot,
        })
    }

    /// Refuses a caller whose certificate is revoked or whose cluster is removed.
    pub(crate) fn check_not_revoked(&self, caller: &Caller) -> Result<(), Status> {
        let checked = self.revoked.borrow().check(caller);
        checked.map_err(|reason| {
            let message = format!("the certificate of {} is revoked", caller.peer.id);
            self.refuse(Code::PermissionDenied, reason, message)
        })
    }

    /// Forwards `responses` until the caller is revoked.
    pub(super) fn until_revoked<T: Send + 'static>(
        self: &Arc<Self>,
        caller: Caller,
        responses: ResponseStream<T>,
    ) -> ResponseStream<T> {
        let (context, mut revoked) = (Arc::clone(self), self.revoked.subscribe());
        let revocation = async move {
            loop {
                if let Err(status) = context.check_not_revoked(&caller) {
                    return status;
                }
                if revoked.changed().await.is_err() {
                    return stopping();
                }
            }
        };
        let stream_state = Some((responses, revocation.boxed()));
        Box::pin(stream::unfold(stream_state, |open| async {
            let (mut responses, mut revocation) = open?;
            tokio::select! {
                biased;
                status = &mut revocation => Some((Err(status), None)),
                response = responses.next() => response.map(|response| (response, Some((responses, revocation)))),
            }
        }))
    }

    /// Issues a certificate to the agent of `cluster`. The caller has authenticated the agent.
    pub(super) fn issue_agent_certificate(
        &self,
        cluster: &ClusterId,
        csr: &VerifiedCsr,
    ) -> Result<Vec<Vec<u8>>, Status> {
        let removed_at = self
            .node
            .read(|state, _| state.removed_cluster(cluster).map(|removed| removed.at));
        self.trust
            .issue_agent_certificate(cluster, csr, removed_at)
            .map_err(|error| {
                tracing::error!(error = %chain(&error), "agent certificate could not be issued");
                self.refuse(
                    Code::Internal,
                    "issuing_failed",
                    "the certificate could not be issued",
                )
            })
    }
}
