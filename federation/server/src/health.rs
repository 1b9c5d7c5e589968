//! Health of the clusterset, as all views show it: `isthmus status` and `explain`, the dashboard, metrics and alerts.
//!
//! Reading order: [`live`] (current measurements, exchanged between the servers) → [`catalog`] (summary of the exports)
//! → [`report`] (pure evaluation) → [`monitor`] (evaluates after each change) → [`metrics`].

pub(crate) mod catalog;
pub(crate) mod live;
pub(crate) mod metrics;
pub(crate) mod monitor;
pub(crate) mod report;

pub use live::LiveMeasurements;
pub use monitor::HealthMonitor;
