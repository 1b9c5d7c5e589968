//! The random numbers of a run. One generator serves all parts, so that a seed determines every
//! value.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

/// A seeded random number generator. Clones share its state.
#[derive(Clone)]
pub struct Random(Arc<Mutex<StdRng>>);

impl Random {
    /// Creates a generator from `seed`.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(StdRng::seed_from_u64(seed))))
    }

    fn with<T>(&self, draw: impl FnOnce(&mut StdRng) -> T) -> T {
        draw(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// A number from `low` to `high`, both included.
    #[must_use]
    pub fn number(&self, low: u64, high: u64) -> u64 {
        self.with(|rng| rng.random_range(low..=high.max(low)))
    }

    /// A duration from `low` to `high` milliseconds.
    #[must_use]
    pub fn millis(&self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.number(low, high))
    }

    /// A duration from `low` to `high` microseconds.
    #[must_use]
    pub fn micros(&self, low: u64, high: u64) -> Duration {
        Duration::from_micros(self.number(low, high))
    }

    /// True with a probability of `of` in 1,000.
    #[must_use]
    pub fn permille(&self, of: u64) -> bool {
        self.number(0, 999) < of
    }

    /// A random element; `None` if `all` is empty.
    #[must_use]
    pub fn pick<T: Clone>(&self, all: &[T]) -> Option<T> {
        self.with(|rng| all.choose(rng).cloned())
    }
}

impl fmt::Debug for Random {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Random").finish_non_exhaustive()
    }
}
