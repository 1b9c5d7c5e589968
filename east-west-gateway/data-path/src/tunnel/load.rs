//! The connections of a session, as its pool and its window see them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use h2::{FlowControl, StreamId};

use super::window::Reservation;
use crate::buffers::Buffered;

/// After this many bytes, a connection has shaped the congestion state of its session, and the next
/// one would miss its slow start.
const SPENT_BYTES: u64 = 1024 * 1024;

/// The load of one session.
#[derive(Debug, Default)]
pub struct SessionLoad {
    connections: AtomicUsize,
    is_reserved: AtomicBool,
    /// A connection has been added since the monitor last looked.
    pub(super) is_awaited: AtomicBool,
    /// Its link is short, and loses no packets.
    pub(super) is_fast: AtomicBool,
    /// Bytes that the applications have read.
    pub(super) read_bytes: AtomicU64,
    receivers: Mutex<Receivers>,
}

#[derive(Debug, Default)]
pub(super) struct Receivers {
    pub(super) streams: HashMap<StreamId, FlowControl>,
    /// The memory of a large window. It is here because unread data outlasts the session.
    pub(super) memory: Reservation,
    /// The data that its streams have not read yet.
    pub(super) unread: Buffered,
}

impl SessionLoad {
    /// Adds a connection.
    pub fn lease(self: &Arc<Self>) -> Lease {
        self.connections.fetch_add(1, Ordering::Relaxed);
        self.is_awaited.store(true, Ordering::Relaxed);
        Lease {
            load: Arc::clone(self),
            stream: None,
            bytes: 0,
        }
    }

    /// The number of connections.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Acquire)
    }

    /// Keeps the session for its only connection. After a large transfer it stays reserved, and
    /// should end.
    pub fn reserve(&self) {
        self.is_reserved.store(true, Ordering::Relaxed);
    }

    /// Whether other connections must not use the session.
    pub fn is_reserved(&self) -> bool {
        self.is_reserved.load(Ordering::Relaxed)
    }

    pub(super) fn receivers(&self) -> MutexGuard<'_, Receivers> {
        self.receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts a connection in its session until it is dropped.
#[derive(Debug)]
pub struct Lease {
    load: Arc<SessionLoad>,
    stream: Option<StreamId>,
    bytes: u64,
}

impl Lease {
    pub(super) fn attach(&mut self, flow: FlowControl) {
        let id = *self.stream.insert(flow.stream_id());
        self.load.receivers().streams.insert(id, flow);
    }

    pub(super) fn record_read(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        self.load
            .read_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn record_write(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    pub(super) fn shares_slow_session(&self) -> bool {
        self.load.connections() > 1 && self.has_slow_link()
    }

    pub(super) fn has_slow_link(&self) -> bool {
        !self.load.is_fast.load(Ordering::Relaxed)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(id) = self.stream {
            let mut receivers = self.load.receivers();
            receivers.streams.remove(&id);

            // The session can have ended, and with it the counting.
            if receivers.streams.is_empty() {
                receivers.unread.set(0);
            }
        }
        if self.bytes < SPENT_BYTES {
            self.load.is_reserved.store(false, Ordering::Relaxed);
        }
        self.load.connections.fetch_sub(1, Ordering::Release);
    }
}
