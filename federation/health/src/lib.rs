//! Health of a clusterset. One set of pure functions decides, and `isthmus status`, `check` and
//! `explain`, the dashboard, the metrics and the alerts show the result.
//!
//! The translation does not depend on this crate, so a new problem does not rebuild it.
//!
//! Reading order: [`measurements`] (the report of an agent) → [`calls`] (calls from one cluster to
//! one service) → [`call_problem`] (unhealthy calls with the same cause) → [`federation`] (servers,
//! clusters and certificates), [`history`] (lost or restored servers) and
//! [`local_failure`] (what only agents see) → [`problem`] (texts,
//! severities and next steps). [`paths`] has the causes that concern NAT and relays, and
//! [`diagnostics`] what explains a problem.

pub mod call_problem;
pub mod calls;
mod declaration;
pub mod diagnostics;
pub mod federation;
pub mod history;
pub mod ignored;
mod interner;
mod links;
pub mod local_failure;
pub mod measurements;
pub mod paths;
pub mod problem;
pub mod slow_link;
pub mod time;

pub use call_problem::{CallProblem, ClustersetCalls};
pub use calls::{CallHealth, CallerView, Cause, HealthState};
pub use declaration::DeclarationHealth;
pub use diagnostics::Diagnostics;
pub use federation::{
    ExpiredCluster, FederationHealth, ProxyProblems, RefusedAgent, ServerAnswer, ServerHealth,
};
pub use history::HistoryHealth;
pub use ignored::IgnoredResource;
pub use local_failure::{FailureKind, LocalFailure, LocalFailures};
pub use problem::{Finding, Problem, Severity};
pub use slow_link::SlowLink;
pub use time::{StalledRotation, TimeHealth};
