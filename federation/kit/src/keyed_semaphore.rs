//! A fixed number of permits for each owner, such as a cluster, a namespace or a source address.
//!
//! The owners do not compete. For one limit that all owners share, see [`crate::connection_limit`].

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::Semaphore;

/// One semaphore for each key. The memory is proportional to the highest number of keys that were
/// in use at the same time.
#[derive(Debug)]
pub struct KeyedSemaphore<K> {
    permits_per_key: usize,
    semaphores: Mutex<HashMap<K, Weak<Semaphore>>>,
}

impl<K: Hash + Eq> KeyedSemaphore<K> {
    #[must_use]
    pub fn new(permits_per_key: usize) -> Self {
        Self {
            permits_per_key: permits_per_key.min(Semaphore::MAX_PERMITS),
            semaphores: Mutex::default(),
        }
    }

    /// The semaphore of `key`. The key is in use while the result or one of its permits exists.
    pub fn get(&self, key: K) -> Arc<Semaphore> {
        let mut semaphores = self.lock();
        if let Some(semaphore) = semaphores.get(&key).and_then(Weak::upgrade) {
            return semaphore;
        }

        if semaphores.len() == semaphores.capacity() {
            semaphores.retain(|_, semaphore| semaphore.strong_count() > 0);
            // Capacity for as many keys again, so that sweeps are rare.
            let kept = semaphores.len();
            semaphores.reserve(kept);
        }

        let semaphore = Arc::new(Semaphore::new(self.permits_per_key));
        semaphores.insert(key, Arc::downgrade(&semaphore));
        semaphore
    }

    /// Whether no key is in use.
    pub fn is_idle(&self) -> bool {
        self.lock()
            .values()
            .all(|semaphore| semaphore.strong_count() == 0)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<K, Weak<Semaphore>>> {
        self.semaphores
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unused_keys_are_forgotten() {
        let semaphores = KeyedSemaphore::new(1);
        let held = semaphores.get(0).try_acquire_owned().unwrap();
        for key in 1..1_000 {
            assert!(semaphores.get(key).try_acquire_owned().is_ok());
        }

        assert!(semaphores.lock().len() < 20);
        assert!(semaphores.get(0).try_acquire_owned().is_err());
        assert!(!semaphores.is_idle());

        drop(held);
        assert!(semaphores.is_idle());
    }

    #[test]
    fn any_configured_limit_is_accepted() {
        assert!(
            KeyedSemaphore::new(usize::MAX)
                .get(())
                .try_acquire_owned()
                .is_ok()
        );
    }
}
