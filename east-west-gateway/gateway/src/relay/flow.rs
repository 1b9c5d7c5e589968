//! Tracks the traffic of a connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use east_west_gateway_data_path::copy::Direction;
use east_west_gateway_data_path::standard_metrics::CountedConnection;
use east_west_gateway_data_path::traffic::RecordedConnection;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use super::{RelayLimits, RelayOutcome};
use crate::access_log::LoggedConnection;
use crate::tracker::{PeerActivity, TrackedConnection};

/// Data to the client, followed by this pause, counts as a complete response.
const RESPONSE_PAUSE: Duration = Duration::from_millis(20);

/// Time of the last traffic in either direction.
#[derive(Debug)]
pub struct Activity {
    start: Instant,
    /// Twice the milliseconds since `start`, plus one if the data went to the client. A further
    /// field would cost each idle connection a larger allocation.
    last: AtomicU64,
    /// Activity of the remote gateway, if the connection goes to one.
    peer_activity: Option<Arc<PeerActivity>>,
    /// Boxed, because relayed connections have none without an access log.
    statistics: Option<Box<Statistics>>,
}

#[derive(Debug)]
struct Statistics {
    /// Only if a local client made the connection.
    traffic: Option<Arc<RecordedConnection>>,
    counted: Option<CountedConnection>,
    log: LoggedConnection,
}

impl Activity {
    /// Starts the idle timeout.
    pub fn new(connection: &mut TrackedConnection) -> Self {
        let traffic = connection.traffic().cloned();
        let counted = connection.counted.take();
        let log = connection.log.clone();
        let statistics = if traffic.is_some() || counted.is_some() || log.is_enabled() {
            Some(Box::new(Statistics {
                traffic,
                counted,
                log,
            }))
        } else {
            None
        };

        let peer_activity = connection.peer_activity().cloned();
        Self {
            start: Instant::now(),
            last: AtomicU64::new(0),
            peer_activity,
            statistics,
        }
    }

    fn touch(&self, direction: Direction, bytes: usize) {
        if let Some(Statistics {
            traffic,
            counted,
            log,
        }) = self.statistics.as_deref()
        {
            log.moved(direction, bytes);
            traffic
                .iter()
                .for_each(|traffic| traffic.moved(direction, bytes));
            counted
                .iter()
                .for_each(|counted| counted.moved(direction, bytes));
        }

        let doubled = u64::try_from(2 * self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let is_to_client = direction == Direction::ToClient;
        self.last
            .store(doubled | u64::from(is_to_client), Ordering::Relaxed);

        match (&self.peer_activity, direction) {
            (None, _) => {}
            (Some(peer_activity), Direction::ToServer) => peer_activity.data_sent(),
            (Some(peer_activity), Direction::ToClient) => peer_activity.data_received(),
        }
    }

    fn last(&self) -> Instant {
        self.start + Duration::from_millis(self.last.load(Ordering::Relaxed) / 2)
    }

    /// Waits for new data to the client that a pause follows.
    pub(super) async fn next_response_ended(&self) {
        let first = self.last.load(Ordering::Relaxed);

        let mut before = first;
        loop {
            tokio::time::sleep(RESPONSE_PAUSE).await;
            let last = self.last.load(Ordering::Relaxed);
            let is_new_response = last != first && last % 2 == 1;
            if is_new_response && last == before {
                return;
            }
            before = last;
        }
    }

    /// Waits until a limit is reached.
    pub async fn expired(&self, limits: &RelayLimits) -> RelayOutcome {
        loop {
            let at = match self.next_check(limits) {
                Ok(at) => at,
                Err(outcome) => return outcome,
            };
            tokio::time::sleep_until(at).await;
        }
    }

    /// When a limit can be reached, or the outcome if one is.
    fn next_check(&self, limits: &RelayLimits) -> Result<Instant, RelayOutcome> {
        let end = limits.lifetime.map(|lifetime| self.start + lifetime);
        let idle = self.last() + limits.idle;
        let now = Instant::now();
        if end.is_some_and(|end| end <= now) {
            return Err(RelayOutcome::Lifetime);
        }

        if idle <= now {
            return Err(RelayOutcome::Idle);
        }

        Ok(end.map_or(idle, |end| end.min(idle)))
    }
}

/// One direction of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Flow<'a> {
    /// Shared by both directions.
    pub activity: &'a Activity,
    /// Byte counter.
    pub bytes: &'a Counter,
    pub direction: Direction,
}

impl Flow<'_> {
    /// Records `n` transferred bytes.
    pub fn moved(&self, n: usize) {
        self.bytes.inc_by(n as u64);
        self.activity.touch(self.direction, n);
    }
}
