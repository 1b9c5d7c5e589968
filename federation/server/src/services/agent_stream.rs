//! Streams of authenticated agents, and agent certificates.

use federation_kit::exit::chain;
use federation_model::{ClusterId, Owner};
use federation_trust::csr::VerifiedCsr;
use tonic::{Code, Extensions, Status};

use super::Context;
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
    /// Report streams are exempt from the memory limit: a lease that expires costs all clusters
    /// more than the stream.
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

    /// Issues a certificate to the agent of `cluster`. The caller has authenticated the agent.
    pub(super) fn issue_agent_certificate(
        &self,
        cluster: &ClusterId,
        owner: Owner,
        csr: &VerifiedCsr,
    ) -> Result<Vec<Vec<u8>>, Status> {
        let removed_at = self
            .node
            .read(|state, _| match state.owners().get(cluster) {
                // The owner distinguishes new certificates from old ones, so their dates do not
                // matter.
                Some(_) => None,
                None => state.removed_cluster(cluster).map(|removed| removed.at),
            });

        self.trust
            .issue_agent_certificate(cluster, owner, csr, removed_at)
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
