//! The server side of connections that move to another session.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use east_west_gateway_data_path::tunnel::{Mover, TunnelStream};
use federation_model::SpiffeId;
use futures::FutureExt;
use tokio::sync::oneshot;

use super::request::MoveToken;

/// Only the identity that opened a connection can move it.
type Key = (SpiffeId, MoveToken);

/// The connections that can move. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Moves(Arc<Mutex<HashMap<Key, oneshot::Sender<TunnelStream>>>>);

impl Moves {
    /// Lets a connection move until the result is dropped. `None` if the token is in use.
    pub(super) fn register(&self, key: Key) -> Option<Box<dyn Mover>> {
        let (sender, stream) = oneshot::channel();
        match self.lock().entry(key.clone()) {
            Entry::Occupied(_) => return None,
            Entry::Vacant(entry) => entry.insert(sender),
        };

        Some(Box::new(ServerMover {
            moves: self.clone(),
            key,
            stream,
        }))
    }

    /// Where the new stream of a connection goes. `None` if it has moved or ended, or belongs to
    /// another gateway.
    pub(super) fn take(&self, key: &Key) -> Option<oneshot::Sender<TunnelStream>> {
        self.lock().remove(key)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, oneshot::Sender<TunnelStream>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct ServerMover {
    moves: Moves,
    key: Key,
    stream: oneshot::Receiver<TunnelStream>,
}

impl Mover for ServerMover {
    fn poll_move(&mut self, cx: &mut Context<'_>, _bytes: usize) -> Poll<Option<TunnelStream>> {
        self.stream.poll_unpin(cx).map(Result::ok)
    }
}

impl Drop for ServerMover {
    fn drop(&mut self) {
        self.moves.take(&self.key);
    }
}
