//! The wall clock. Nothing else in this crate reads the date.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use federation_model::UnixMillis;

/// A wall clock. Cheap to clone.
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> UnixMillis + Send + Sync>);

impl Clock {
    /// The system's clock, which may jump.
    #[must_use]
    pub fn system() -> Self {
        Self::of(|| UnixMillis::of(SystemTime::now()))
    }

    /// A clock that returns the result of `reading`.
    pub fn of(reading: impl Fn() -> UnixMillis + Send + Sync + 'static) -> Self {
        Self(Arc::new(reading))
    }

    /// The current time.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        (self.0)()
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Clock").field(&self.now()).finish()
    }
}
