//! Tracks which servers do not answer.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::{Mutex, PoisonError};

use federation_kit::exit::chain;
use federation_model::ServerId;

/// The servers that did not answer the last call.
#[derive(Debug, Default)]
pub(crate) struct UnreachablePeers(Mutex<BTreeSet<ServerId>>);

impl UnreachablePeers {
    /// Records the result of a call to `target`. Logs only changes, because an unreachable server
    /// is called several times a second.
    pub(super) fn record(&self, target: ServerId, error: Option<&(dyn Error + 'static)>) {
        let mut unreachable = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match error {
            Some(error) if unreachable.insert(target) => {
                tracing::warn!(server = %target, error = %chain(error), "server does not answer");
            }
            None if unreachable.remove(&target) => {
                tracing::info!(server = %target, "server answers again")
            }
            _ => {}
        }
    }

    /// All unreachable servers.
    pub(crate) fn servers(&self) -> BTreeSet<ServerId> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}
