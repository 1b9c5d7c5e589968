//! Gives a backend a capacity: a fixed number of workers, a fixed service time, and a bounded
//! queue.

use std::collections::VecDeque;
use std::num::NonZeroU16;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Longest time that a request waits for a worker.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// A schedule instead of a semaphore, so that late timers on a busy machine do not lower the
/// capacity.
#[derive(Debug)]
pub(super) struct Workers {
    service_time: Duration,
    /// When each worker has finished its requests, the earliest first.
    idle_at: Mutex<VecDeque<Instant>>,
}

impl Workers {
    pub(super) fn new(count: NonZeroU16, service_time: Duration, now: Instant) -> Self {
        Self {
            service_time,
            idle_at: Mutex::new(vec![now; count.get().into()].into()),
        }
    }

    /// Schedules a request, and returns when it ends. `None` if the queue is full.
    pub(super) fn admit(&self, now: Instant) -> Option<Instant> {
        let mut idle_at = self.idle_at.lock().unwrap_or_else(PoisonError::into_inner);
        let start = now.max(*idle_at.front()?);
        if start > now + MAX_WAIT {
            return None;
        }

        let end = start + self.service_time;
        idle_at.pop_front();
        idle_at.push_back(end);
        Some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_queue_half_a_second_of_requests_and_reject_the_rest() {
        let start = Instant::now();
        let workers = Workers::new(2.try_into().unwrap(), Duration::from_millis(200), start);
        let admit = |at| {
            workers
                .admit(start + Duration::from_millis(at))
                .map(|end| (end - start).as_millis())
        };

        assert_eq!([0; 6].map(admit), [200, 200, 400, 400, 600, 600].map(Some));
        assert_eq!(
            [0, 99, 100, 5_000].map(admit),
            [None, None, Some(800), Some(5_200)]
        );
    }
}
