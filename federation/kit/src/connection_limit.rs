//! A limit of connections in which each owner, such as a source address or a namespace, has a fair
//! share.
//!
//! At the limit, a new connection evicts the oldest idle connection of the owner with the most. A
//! busy connection is evicted only for an owner with fewer connections. Otherwise the new
//! connection is rejected, so that a burst always makes progress.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use tokio_util::sync::CancellationToken;

use crate::fair_pool::{EntryId, FairPool};

/// The origin of a connection: an IPv4 address, or an IPv6 /64, because one host can use all its
/// addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source(IpAddr);

impl From<SocketAddr> for Source {
    fn from(peer: SocketAddr) -> Self {
        match peer.ip().to_canonical() {
            IpAddr::V6(address) => {
                Self(Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into())
            }
            v4 @ IpAddr::V4(_) => Self(v4),
        }
    }
}

/// Admits connections. Clones share the limit.
#[derive(Debug, Clone)]
pub struct ConnectionLimit<O> {
    max: usize,
    pool: Arc<Mutex<FairPool<O, Entry>>>,
}

#[derive(Debug, Clone, Default)]
struct Entry {
    evicted: CancellationToken,
    activity: Activity,
}

/// Whether a connection is busy. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct Activity(Arc<RwLock<()>>);

/// Marks a connection as busy until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct BusyGuard {
    _lock: Option<OwnedRwLockReadGuard<()>>,
}

/// Counts a connection against the limit until it is dropped or evicted.
#[derive(Debug)]
pub struct Slot<O: Ord + Clone> {
    limit: ConnectionLimit<O>,
    id: EntryId,
    entry: Entry,
}

impl<O: Ord + Clone> ConnectionLimit<O> {
    /// Admits at most `max` connections at the same time.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self {
            max,
            pool: Arc::default(),
        }
    }

    /// Admits an idle connection. `None` if the limit is reached and no connection can be evicted.
    pub fn admit(&self, owner: O) -> Option<Slot<O>> {
        let mut pool = self.lock();
        if pool.total() >= self.max {
            let victim = select_victim(&pool, &owner)?;
            let (_, entry) = pool.remove(victim)?;
            entry.evicted.cancel();
        }

        let entry = Entry::default();
        Some(Slot {
            limit: self.clone(),
            id: pool.insert(owner, entry.clone()),
            entry,
        })
    }

    fn lock(&self) -> MutexGuard<'_, FairPool<O, Entry>> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn select_victim<O: Ord + Clone>(pool: &FairPool<O, Entry>, new_owner: &O) -> Option<EntryId> {
    let largest = pool.largest_owner()?;
    if let Some((idle, _)) = pool
        .owned_by(largest)
        .find(|(_, entry)| entry.activity.is_idle())
    {
        return Some(idle);
    }

    // With a difference of one, two owners would evict each other in turns.
    if pool.count(largest) > pool.count(new_owner) + 1 {
        return pool.owned_by(largest).next().map(|(oldest, _)| oldest);
    }

    None
}

impl Activity {
    /// Marks the connection as busy. Has no effect during [`Self::wait_idle`].
    pub fn begin(&self) -> BusyGuard {
        BusyGuard {
            _lock: Arc::clone(&self.0).try_read_owned().ok(),
        }
    }

    /// Waits until the present guards are dropped. Later guards do not extend the wait.
    pub async fn wait_idle(&self) {
        drop(self.0.write().await);
    }

    fn is_idle(&self) -> bool {
        self.0.try_write().is_ok()
    }
}

impl<O: Ord + Clone> Slot<O> {
    /// Whether the connection is busy.
    pub const fn activity(&self) -> &Activity {
        &self.entry.activity
    }

    /// Completes when another connection has taken the slot. The caller must then close its
    /// connection.
    pub async fn evicted(&self) {
        self.entry.evicted.cancelled().await;
    }
}

impl<O: Ord + Clone> Drop for Slot<O> {
    fn drop(&mut self) {
        self.limit.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Fills a limit with one connection for each letter, which is its owner. Capitals are busy.
    /// Returns whether a connection of `new_owner` is admitted, and the index of the evicted
    /// connection.
    fn admit_at_limit(connections: &str, new_owner: char) -> (bool, Option<usize>) {
        let limit = ConnectionLimit::new(connections.len());
        let open = |letter: char| {
            let slot = limit.admit(letter.to_ascii_lowercase()).unwrap();
            (letter.is_uppercase().then(|| slot.activity().begin()), slot)
        };
        let slots: Vec<_> = connections.chars().map(open).collect();
        let is_admitted = limit.admit(new_owner).is_some();

        (
            is_admitted,
            slots
                .iter()
                .position(|(_, slot)| slot.evicted().now_or_never().is_some()),
        )
    }

    #[test]
    fn limit_evicts_from_the_largest_owner() {
        for (connections, new_owner, evicted) in [
            ("abbb", 'a', Some(1)),
            ("abbb", 'b', Some(1)),
            ("AAaa", 'a', Some(2)),
            ("abcd", 'e', Some(0)),
            ("aBBB", 'a', Some(1)),
            ("aBBB", 'b', None),
            ("AAAA", 'a', None),
            ("ABCD", 'e', None),
        ] {
            let expected = (evicted.is_some(), evicted);
            assert_eq!(
                admit_at_limit(connections, new_owner),
                expected,
                "{connections}, {new_owner}"
            );
        }
    }

    #[test]
    fn closed_connection_frees_its_slot() {
        let limit = ConnectionLimit::new(1);
        let slot = limit.admit('a').unwrap();
        let _busy = slot.activity().begin();
        assert!(limit.admit('a').is_none());
        drop(slot);
        assert!(limit.admit('a').is_some());
    }

    #[test]
    fn source_is_an_ipv4_address_or_an_ipv6_prefix() {
        let source = |address: &str| Source::from(address.parse::<SocketAddr>().unwrap());
        assert_eq!(
            source("[2001:db8::1]:1"),
            source("[2001:db8::ffff:0:0:2]:2")
        );

        assert_ne!(source("[2001:db8::1]:1"), source("[2001:db8:0:1::1]:1"));
        assert_eq!(source("[::ffff:192.0.2.1]:1"), source("192.0.2.1:2"));
        assert_ne!(
            source("[::ffff:192.0.2.1]:1"),
            source("[::ffff:192.0.2.2]:1")
        );
    }
}
