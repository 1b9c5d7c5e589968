//! Health of the clusterset, as all views show it: `isthmus status` and `explain`, the dashboard,
//! metrics and alerts.
//!
//! Reading order: [`live`] (current measurements, exchanged between the servers) → [`catalog`]
//! (summary of the exports) → [`report`] (pure evaluation) → [`monitor`] (evaluates after each
//! change) → [`recording`] and [`metrics`]. The same measurements steer traffic: [`routing`] → [`rooms`] (spill-over)
//! and [`drain_aborts`].

pub(crate) mod catalog;
mod drain_aborts;
pub(crate) mod live;
pub(crate) mod metrics;
pub(crate) mod monitor;
mod recording;
pub(crate) mod report;
mod rooms;
mod routing;
pub(crate) mod time;

pub use live::LiveMeasurements;
pub use monitor::HealthMonitor;
