//! The properties that must always hold, one file each. They are checked at every event that could
//! violate them.

pub mod acknowledged;
pub mod catalog;
pub mod fencing;
pub mod one_history;
pub mod one_log;
pub mod revisions;
pub mod scope;
pub mod stable;
pub mod views;
pub mod vips;

use std::fmt;

use serde::{Deserialize, Serialize};

/// A property of the federation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Property {
    /// Every server applies the same entries and reaches the same states.
    OneLog,
    /// Acknowledged changes are in the log for good.
    Acknowledged,
    /// The revisions that a server applies, and those of an agent's views, never decrease.
    Revisions,
    /// The catalog is consistent (`State::violations`).
    Catalog,
    /// A VIP always belongs to the same service.
    Vips,
    /// Only the agent that holds a cluster's lease writes for the cluster.
    Fencing,
    /// Clusters see only exports whose scope includes them.
    Scope,
    /// A view matches the log at its revision.
    Views,
    /// After the servers have lost data, no agent mixes two histories or loses an export.
    OneHistory,
    /// A crashed server can start again with the data on its disk.
    Restarts,
    /// All servers and agents agree soon after all faults have ended.
    Converges,
    /// Without faults, distant servers commit and keep their leader, and no lease expires.
    Stable,
    /// No task panics and no server stops by itself.
    NoFailure,
}

/// A violated property.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub property: Property,
    /// What happened.
    pub what: String,
}

impl Violation {
    /// Creates a violation with a description.
    #[must_use]
    pub fn of(property: Property, what: impl Into<String>) -> Self {
        Self {
            property,
            what: what.into(),
        }
    }
}

impl Property {
    /// The name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::OneLog => "one-log",
            Self::Acknowledged => "acknowledged",
            Self::Revisions => "revisions",
            Self::Catalog => "catalog",
            Self::Vips => "vips",
            Self::Fencing => "fencing",
            Self::Scope => "scope",
            Self::Views => "views",
            Self::OneHistory => "one-history",
            Self::Restarts => "restarts",
            Self::Converges => "converges",
            Self::Stable => "stable",
            Self::NoFailure => "no-failure",
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property.name(), self.what)
    }
}
