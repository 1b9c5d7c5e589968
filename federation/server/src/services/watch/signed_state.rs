//! Signs the decisions of operators once for all watchers.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_api::MAX_MESSAGE_BYTES;
use federation_model::{OperatorState, Revision, SignedOperatorState};
use federation_trust::operator_state;
use tokio::time::Instant;

use crate::services::Context;

/// How long the addresses of the servers are used without reading the membership again.
const ADDRESSES_LIFETIME: Duration = Duration::from_secs(1);

/// An agent returns the state in one message, together with its VIPs.
const MAX_PAYLOAD_BYTES: usize = MAX_MESSAGE_BYTES / 2;

#[derive(Debug, Default)]
pub(super) struct SignedStateCache(Mutex<Option<Cached>>);

#[derive(Debug)]
struct Cached {
    state: OperatorState,
    /// `state` is at least as new.
    revision: Revision,
    /// Absent if it is too large.
    signed: Option<Arc<SignedOperatorState>>,
    addresses_read_at: Instant,
}

impl SignedStateCache {
    /// The signed state of the present catalog. The pointer changes only with the content.
    pub(super) fn current(&self, context: &Context) -> Option<Arc<SignedOperatorState>> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let revision = context.node.read(|state, _| state.revision());
        let (servers, addresses_read_at) = match &*cached {
            Some(last) if last.addresses_read_at.elapsed() < ADDRESSES_LIFETIME => {
                if last.revision == revision {
                    return last.signed.clone();
                }
                (last.state.servers.clone(), last.addresses_read_at)
            }
            _ => (context.agent_addresses().ok()?, Instant::now()),
        };

        let ca_sha256 = context.trust.ca_sha256();
        let state = context
            .node
            .read(|state, _| state.operator_state(servers, ca_sha256))?;
        let signed = match cached.take() {
            Some(last) if last.state == state => last.signed,
            _ => sign(context, &state).map(Arc::new),
        };

        cached
            .insert(Cached {
                state,
                revision,
                signed,
                addresses_read_at,
            })
            .signed
            .clone()
    }
}

fn sign(context: &Context, state: &OperatorState) -> Option<SignedOperatorState> {
    let payload = state.to_bytes().ok()?;
    if payload.len() > MAX_PAYLOAD_BYTES {
        tracing::error!(
            bytes = payload.len(),
            "the decisions of operators are too large for agents to store; keep backups"
        );
        return None;
    }

    let identity = context.trust.identity().get()?;
    operator_state::sign(payload, &identity).ok()
}
