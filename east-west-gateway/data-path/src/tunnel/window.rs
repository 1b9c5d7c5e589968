//! Adjusts the receive window of a session within a memory budget.
//!
//! h2 has one window size for all streams of a session, so only a session with one connection gets
//! a large one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use east_west_gateway_route::session::window::{MIN_WINDOW, WindowEstimator};
use east_west_gateway_route::timing::Timing;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::SessionLoad;

/// A quarter of the gateway's default memory limit.
const BUDGET_BYTES: u32 = 128 * 1024 * 1024;
/// For how long data of the previous window can still arrive.
const IN_FLIGHT: Duration = Duration::from_secs(3);

/// The memory for all windows above [`MIN_WINDOW`], with one permit for each multiple of it. Clones
/// share it.
#[derive(Debug, Clone)]
pub struct WindowBudget(Arc<Semaphore>);

impl Default for WindowBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(
            (BUDGET_BYTES / MIN_WINDOW) as usize,
        )))
    }
}

impl WindowBudget {
    /// The part in use.
    pub fn used_bytes(&self) -> usize {
        BUDGET_BYTES as usize - self.0.available_permits() * MIN_WINDOW as usize
    }
}

#[derive(Debug)]
pub(super) struct ReceiveWindow {
    load: Arc<SessionLoad>,
    budget: WindowBudget,
    estimator: WindowEstimator,
    size: u32,
    wanted: u32,
    sampled_at: Instant,
    shrunk_at: Option<Instant>,
}

impl ReceiveWindow {
    pub(super) fn new(load: Arc<SessionLoad>, budget: WindowBudget) -> Self {
        let estimator = WindowEstimator::default();
        let sampled_at = Instant::now();
        Self {
            load,
            budget,
            estimator,
            size: MIN_WINDOW,
            wanted: MIN_WINDOW,
            sampled_at,
            shrunk_at: None,
        }
    }

    /// Passes a changed size to `announce`. That fails while the peer has not acknowledged the
    /// previous one.
    pub(super) fn adjust(&mut self, timing: Timing, announce: impl FnOnce(u32) -> bool) {
        if !timing.is_long() || self.load.connections() != 1 {
            self.wanted = MIN_WINDOW;
        } else if self.sampled_at.elapsed() >= timing.round_trip {
            let elapsed = std::mem::replace(&mut self.sampled_at, Instant::now()).elapsed();
            let bytes = self.load.read_bytes.swap(0, Ordering::Relaxed);
            let needed = self
                .estimator
                .next(self.size, bytes, elapsed, timing.round_trip);
            self.wanted = self.acquire(needed);
        }

        if self.wanted != self.size && announce(self.wanted) {
            if self.wanted < self.size {
                self.shrunk_at = Some(Instant::now());
            }
            self.size = self.wanted;
        }
    }

    /// Returns the part of `needed` that the budget allows. A window takes at most a quarter of
    /// what remains, so later ones get some too.
    fn acquire(&self, needed: u32) -> u32 {
        let memory = &mut self.load.receivers().memory;
        while memory.len() < permits(needed).min(self.budget.0.available_permits() / 4)
            && let Ok(permit) = Arc::clone(&self.budget.0).try_acquire_owned()
        {
            memory.push(permit);
        }
        u32::try_from(memory.len() + 1).map_or(needed, |units| needed.min(units * MIN_WINDOW))
    }

    /// Returns the memory of an earlier window when its data has been read. Call it periodically.
    pub(super) fn release(&self) {
        let mut receivers = self.load.receivers();

        let mut unread = 0;
        if let Some(shrunk_at) = self.shrunk_at {
            for stream in receivers.streams.values_mut() {
                // h2 does not notice by itself that a smaller window needs an update, and the
                // sender would wait forever.
                let _closed = stream.release_capacity(0);
                unread += stream.used_capacity().saturating_sub(1) / MIN_WINDOW as usize;
            }

            if shrunk_at.elapsed() < IN_FLIGHT {
                return;
            }
        }

        receivers
            .memory
            .truncate(permits(self.size.max(self.wanted)).max(unread));
    }
}

fn permits(window: u32) -> usize {
    (window / MIN_WINDOW).saturating_sub(1) as usize
}
