//! Server-sent events that announce new data. Pages then request the views they show.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use federation_kit::drain::DrainObserver;
use federation_model::Revision;
use federation_raft::Leadership;
use futures::{Stream, stream};
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until};

use super::access::Credential;
use super::snapshot::DashboardSnapshot;
use super::state::{Busy, DashboardState};
use super::views::HealthSummary;
use crate::health::report::HealthReport;

/// Minimum time between two events.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time until a revoked session is noticed.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// An event.
#[derive(Debug, Serialize)]
struct Update {
    /// The last applied revision.
    revision: u64,
    /// The last revision that changed the catalog. Most entries only renew leases.
    news: u64,
    /// The number of the last audit record.
    audit: u64,
    /// The clusterset's time.
    now: u64,
    health: HealthSummary,
}

struct Viewer {
    state: Arc<DashboardState>,
    credential: Credential,
    applied: watch::Receiver<Revision>,
    leadership: watch::Receiver<Leadership>,
    health: watch::Receiver<Arc<HealthReport>>,
    drain: DrainObserver,
    /// The number of the snapshot that was announced last, and when.
    announced: Option<(u64, Instant)>,
    _permit: OwnedSemaphorePermit,
}

/// Events for one viewer, until it disconnects, its session ends or the server stops.
pub(super) fn live(
    state: &Arc<DashboardState>,
    credential: Credential,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>> + use<>>, Busy> {
    let node = &state.context().node;
    let viewer = Viewer {
        _permit: state.viewer()?,
        applied: node.applied(),
        leadership: node.leadership(),
        health: state.context().health.subscribe(),
        drain: state.context().drain.clone(),
        state: Arc::clone(state),
        credential,
        announced: None,
    };

    let events = stream::unfold(viewer, |mut viewer| async {
        let snapshot = viewer.next().await?;
        let update = Update {
            revision: snapshot.raft.revision.0,
            news: snapshot.last_change.0,
            audit: snapshot.state.audit().last(),
            now: snapshot.now.0,
            health: HealthSummary::of(&snapshot),
        };

        let event = Event::default().event("news").json_data(update).ok()?;
        Some((Ok(event), viewer))
    });

    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

impl Viewer {
    async fn next(&mut self) -> Option<Arc<DashboardSnapshot>> {
        loop {
            if !self.state.admits(&self.credential) {
                return None;
            }

            self.applied.mark_unchanged();
            let snapshot = self.state.snapshot().await;
            if self
                .announced
                .is_none_or(|(announced, _)| announced != snapshot.number)
            {
                self.announced = Some((snapshot.number, Instant::now()));
                return Some(snapshot);
            }

            let earliest = self
                .announced
                .map_or_else(Instant::now, |(_, at)| at + MIN_INTERVAL);

            tokio::select! {
                changed = self.applied.changed() => changed.ok()?,
                changed = self.leadership.changed() => changed.ok()?,
                changed = self.health.changed() => changed.ok()?,
                () = sleep_until(earliest + SESSION_CHECK_INTERVAL) => {}
                () = self.drain.wait() => return None,
            }

            tokio::select! {
                () = sleep_until(earliest) => {}
                () = self.drain.wait() => return None,
            }
        }
    }
}
