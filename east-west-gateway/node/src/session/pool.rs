//! The sessions that one pod has opened.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Lifetimes;
use super::client::Session;
use super::lifetime::SHORT;
use super::plan::{Key, SessionPlan};

type Slots = HashMap<Key, Vec<Arc<Slot>>>;

/// Clones share the sessions.
#[derive(Debug, Clone)]
pub(crate) struct Pool {
    slots: Arc<Mutex<Slots>>,
    lifetimes: Arc<Lifetimes>,
}

/// The place of a session in the pool. The session ends with its slot and its last connection.
#[derive(Debug)]
pub(super) struct Slot {
    /// The result of the first handshake, for which other connections wait. `None` after a failure,
    /// and for a server without sessions.
    pub(super) session: OnceCell<Option<Session>>,
    /// Cancelled when the session takes no more connections.
    pub(super) retired: CancellationToken,
    /// A permit for each further connection.
    room: Arc<Semaphore>,
    began_at: Instant,
}

impl Pool {
    pub(crate) fn new(lifetimes: Arc<Lifetimes>) -> Self {
        Self {
            slots: Arc::default(),
            lifetimes,
        }
    }

    /// A slot with room for a connection, which holds the permit until it ends.
    pub(super) fn reserve(&self, plan: &SessionPlan) -> (Arc<Slot>, OwnedSemaphorePermit) {
        let mut slots = self.lock();

        for slot in slots.get(&plan.key).into_iter().flatten() {
            if !slot.retired.is_cancelled()
                && slot.began_at.elapsed() < plan.lifetime
                && let Ok(permit) = Arc::clone(&slot.room).try_acquire_owned()
            {
                return (Arc::clone(slot), permit);
            }
        }

        let room = Arc::new(Semaphore::new(plan.connections_per_session()));
        let permit = Arc::clone(&room).try_acquire_owned();
        let slot = Arc::new(Slot {
            session: OnceCell::new(),
            retired: CancellationToken::new(),
            room,
            began_at: Instant::now(),
        });

        let key = plan.key.clone();
        slots
            .entry(key.clone())
            .or_default()
            .push(Arc::clone(&slot));
        tokio::spawn(self.clone().expire(key, Arc::clone(&slot), plan.lifetime));

        (slot, permit.expect("a new session has room"))
    }

    async fn expire(self, key: Key, slot: Arc<Slot>, lifetime: Duration) {
        let expired = self.lifetimes.expired(|| match slot.session.get() {
            Some(Some(_)) => lifetime,
            Some(None) | None => SHORT,
        });
        slot.retired.run_until_cancelled(expired).await;

        let mut slots = self.lock();
        if let Some(of_key) = slots.get_mut(&key) {
            of_key.retain(|other| !Arc::ptr_eq(other, &slot));
            if of_key.is_empty() {
                slots.remove(&key);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Slots> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use agent_ambient::Route;
    use agent_data_plane::ExpectedPeer;
    use east_west_gateway_data_path::dial::MtlsTarget;
    use federation_model::testing::parse;
    use tokio::time::timeout;

    use super::*;

    fn plan(is_http: bool) -> SessionPlan {
        let target = MtlsTarget {
            address: parse("127.0.0.1:80"),
            sni: "",
            trust_domain: &parse("east.lab"),
            expect: &ExpectedPeer::AnyOfNamespace(parse("demo")),
        };
        SessionPlan::local(&Route::to(Vec::new()), target, is_http)
    }

    #[tokio::test(start_paused = true)]
    async fn connections_share_a_slot_until_it_is_full_or_retired() {
        let pool = Pool::new(Arc::default());
        let tcp = plan(false);
        let (first, _permit) = pool.reserve(&tcp);
        let is_first = |(slot, _): &(Arc<Slot>, _)| Arc::ptr_eq(slot, &first);
        assert!(!is_first(&pool.reserve(&plan(true))));

        let further = 1..tcp.connections_per_session();
        let open = Vec::from_iter(further.map(|_| pool.reserve(&tcp)));
        assert!(open.iter().all(is_first) && !is_first(&pool.reserve(&tcp)));

        drop(open);
        assert!(is_first(&pool.reserve(&tcp)));

        first.retired.cancel();
        assert!(!is_first(&pool.reserve(&tcp)));
    }

    #[tokio::test(start_paused = true)]
    async fn pool_forgets_a_server_without_sessions() {
        let pool = Pool::new(Arc::default());
        let (slot, _permit) = pool.reserve(&plan(false));
        slot.session.set(None).unwrap();

        let _elapsed = timeout(SHORT * 2, std::future::pending::<()>()).await;
        assert!(pool.lock().is_empty());
    }
}
