//! Tracks open connections and checks them again whenever the configuration changes.
//!
//! Registration and configuration changes use the same lock. A connection is therefore always
//! checked against the configuration at its registration and against every later one.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use east_west_gateway_data_path::standard_metrics::CountedConnection;
use east_west_gateway_data_path::traffic::RecordedConnection;
use federation_trust::BundleSet;
use tokio::sync::oneshot;

pub mod connection_kind;
mod drains;
pub mod peer_activity;

pub use connection_kind::{CloseReason, ConnectionKind, DatagramSession};
pub use drains::EndpointRecorder;
pub use peer_activity::{PeerActivity, PeerConnection};

use crate::access_log::LoggedConnection;
use crate::applied_config::AppliedConfig;
use crate::metrics::Direction;

/// All open connections of the gateway. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct ConnectionTracker {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    current: Option<(Arc<AppliedConfig>, Arc<BundleSet>)>,
    next: u64,
    tracked: HashMap<u64, Entry>,
}

#[derive(Debug)]
struct Entry {
    kind: ConnectionKind,
    /// The local endpoint of a TCP connection.
    endpoint: Option<IpAddr>,
    /// Taken when the connection is closed.
    close: Option<oneshot::Sender<CloseReason>>,
}

impl Entry {
    fn close(&mut self, reason: CloseReason) -> bool {
        // Fails if the connection has just ended by itself.
        self.close
            .take()
            .is_some_and(|close| close.send(reason).is_ok())
    }
}

impl ConnectionTracker {
    /// Registers a connection, or returns the reason why it must be closed.
    pub fn register(&self, kind: ConnectionKind) -> Result<TrackedConnection, CloseReason> {
        let mut inner = self.lock();
        if let Some((applied, bundles)) = &inner.current {
            kind.check(applied, bundles)?;
        }

        let key = inner.next;
        inner.next = inner.next.wrapping_add(1);

        let (close, closed) = oneshot::channel();
        inner.tracked.insert(
            key,
            Entry {
                kind,
                endpoint: None,
                close: Some(close),
            },
        );

        Ok(TrackedConnection {
            key,
            closed,
            tracker: self.clone(),
            peer: None,
            traffic: None,
            counted: None,
            log: LoggedConnection::default(),
        })
    }

    /// Applies a configuration: closes all connections that it forbids and returns their number.
    ///
    /// The clients of relayed TLS connections are unknown. If any peer is no longer trusted, all
    /// relayed connections are closed, and clients that are still trusted can reconnect.
    pub fn apply(&self, applied: Arc<AppliedConfig>, bundles: Arc<BundleSet>) -> usize {
        let mut inner = self.lock();
        let mut closed_count = 0_usize;
        let withdrawn = inner
            .current
            .as_ref()
            .is_some_and(|(_, before)| bundles.withdraws_trust_of(before));

        for entry in inner.tracked.values_mut() {
            let result = match &entry.kind {
                ConnectionKind::Relayed { .. } if withdrawn => Err(CloseReason::TrustWithdrawn),
                kind => kind.check(&applied, &bundles),
            };
            if let Err(reason) = result {
                closed_count += usize::from(entry.close(reason));
            }
        }

        inner.current = Some((applied, bundles));
        closed_count
    }

    /// Closes all connections.
    pub fn close_all(&self, reason: CloseReason) {
        for entry in self.lock().tracked.values_mut() {
            entry.close(reason);
        }
    }

    /// Number of open connections in this direction.
    pub fn count(&self, direction: Direction) -> usize {
        self.lock()
            .tracked
            .values()
            .filter(|entry| entry.kind.direction() == direction)
            .count()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // No change under the lock can be left incomplete.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An open connection. Dropping it removes it from the tracker.
#[derive(Debug)]
pub struct TrackedConnection {
    key: u64,
    closed: oneshot::Receiver<CloseReason>,
    tracker: ConnectionTracker,
    /// Boxed, because most connections have none.
    peer: Option<Box<PeerConnection>>,
    traffic: Option<Arc<RecordedConnection>>,
    /// Its series of the standard metrics, until the relay takes it.
    pub counted: Option<CountedConnection>,
    /// Its line of the access log.
    pub(crate) log: LoggedConnection,
}

impl TrackedConnection {
    /// Adds the remote gateway whose activity is watched.
    #[must_use]
    pub fn with_peer(mut self, peer: Option<PeerConnection>) -> Self {
        self.peer = peer.map(Box::new);
        self
    }

    /// Records the traffic of the connection.
    #[must_use]
    pub fn with_traffic(mut self, traffic: RecordedConnection) -> Self {
        self.traffic = Some(traffic.into());
        self
    }

    /// Where the traffic of the connection is recorded.
    pub fn traffic(&self) -> Option<&Arc<RecordedConnection>> {
        self.traffic.as_ref()
    }

    /// Activity of the remote gateway, if it is watched.
    pub fn peer_activity(&self) -> Option<&Arc<PeerActivity>> {
        self.peer.as_ref().map(|peer| &peer.peer_activity)
    }

    /// Waits until the connection must be closed. Cancel-safe. Waits forever after it has returned
    /// once.
    pub async fn closed(&mut self) -> CloseReason {
        let Self { closed, peer, .. } = self;
        let unreachable = async {
            match peer {
                // Most connections have no such peer, and need no memory for this.
                Some(peer) => Box::pin(peer.peer_activity.unreachable()).await,
                None => std::future::pending().await,
            }
        };

        tokio::select! {
            // The sender is dropped only with this value.
            Ok(reason) = closed => reason,
            () = unreachable => CloseReason::Silent,
        }
    }
}

impl Drop for TrackedConnection {
    fn drop(&mut self) {
        let mut inner = self.tracker.lock();
        inner.tracked.remove(&self.key);
        // Returns the memory of many closed connections.
        if inner.tracked.capacity() > 1_024 && inner.tracked.len() < inner.tracked.capacity() / 8 {
            inner.tracked.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests;
