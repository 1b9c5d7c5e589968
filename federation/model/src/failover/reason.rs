//! Reasons for the rank of an exporter.

use crate::ids::{ClusterId, Region, UnixMillis};
use crate::reported_status::format_age;

/// Why an exporter has its tier. Variants are sorted from the first to the last tier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RankReason {
    /// It is the client cluster itself. Its own lease is ignored.
    Local {
        /// Ready endpoints.
        ready: u32,
    },
    /// The policy gives it a weight.
    Weighted {
        weight: u32,
        /// Ready endpoints.
        ready: u32,
    },
    /// The policy lists it.
    Listed {
        /// Its position in the list, from 1.
        place: u32,
        /// Ready endpoints.
        ready: u32,
    },
    /// The policy orders clusters by latency.
    Nearest {
        /// Ready endpoints.
        ready: u32,
    },
    /// It is in the region of the client cluster.
    SameRegion {
        region: Region,
        /// Ready endpoints.
        ready: u32,
    },
    /// It is in another region, or one of the two clusters has none.
    OtherRegion {
        /// Its region, if set.
        region: Option<Region>,
        /// Ready endpoints.
        ready: u32,
    },
    /// The link to it keeps losing packets.
    Lossy {
        /// Ready endpoints.
        ready: u32,
    },
    /// It recovered, and its ramp-up has not started.
    Recovering {
        /// Ready endpoints.
        ready: u32,
    },
    /// Its lease has expired and its gateways were not measured. Only its agent is known to be
    /// disconnected.
    LeaseExpired {
        /// When the lease expired.
        at: UnixMillis,
        /// Ready endpoints at the last heartbeat.
        ready: u32,
    },
    /// An operator drained it without a fence, and no healthy exporter remains.
    DrainedLastResort {
        /// Ready endpoints.
        ready: u32,
    },
    /// It has only terminating pods. As in one Service, they serve while no pod is ready.
    Terminating {
        /// Terminating endpoints that still serve.
        serving: u32,
    },
    /// Its gateways are unreachable from the client cluster.
    Unreachable {
        /// Since when.
        since: UnixMillis,
        /// Ready endpoints, as reported by its agent.
        ready: u32,
    },
    /// The client cluster cannot connect to it directly, and has no working relay that the policy
    /// allows.
    NoPath {
        /// Ready endpoints, as reported by its agent.
        ready: u32,
    },
    /// It has no ready endpoint.
    NotReady {
        /// Failed endpoints.
        total: u32,
    },
    /// An operator drained it. It gets no traffic.
    Drained,
    /// The service fails over manually, and another cluster is active. It gets no traffic.
    Standby { active: ClusterId },
    /// Its export fails over manually, and the clients belong to exports that do not. It gets no
    /// traffic.
    Manual,
    /// The policy does not allow its region. It gets no traffic.
    NotAllowed {
        /// Its region, if set.
        region: Option<Region>,
    },
    /// The policy excludes the cluster.
    Excluded,
    /// The view has no such cluster, so its gateways are unknown.
    UnknownCluster,
}

impl RankReason {
    /// Endpoints that may get traffic; `None` if the exporter must not be used.
    pub fn ready_endpoints(&self) -> Option<u32> {
        match self {
            Self::Local { ready }
            | Self::Weighted { ready, .. }
            | Self::Listed { ready, .. }
            | Self::Nearest { ready }
            | Self::SameRegion { ready, .. }
            | Self::OtherRegion { ready, .. }
            | Self::Lossy { ready }
            | Self::DrainedLastResort { ready }
            | Self::Terminating { serving: ready }
            | Self::Recovering { ready }
            | Self::LeaseExpired { ready, .. }
            | Self::Unreachable { ready, .. }
            | Self::NoPath { ready } => Some(*ready),
            Self::NotReady { .. }
            | Self::Drained
            | Self::Standby { .. }
            | Self::Manual
            | Self::NotAllowed { .. }
            | Self::Excluded
            | Self::UnknownCluster => None,
        }
    }

    /// Whether it is used only if no healthy exporter remains.
    pub fn is_last_resort(&self) -> bool {
        matches!(
            self,
            Self::Recovering { .. }
                | Self::LeaseExpired { .. }
                | Self::DrainedLastResort { .. }
                | Self::Terminating { .. }
                | Self::Unreachable { .. }
                | Self::NoPath { .. }
        )
    }

    /// Whether it has ready endpoints, and nothing indicates that they are unreachable.
    pub(super) fn can_serve(&self) -> bool {
        let is_reachable = !self.is_last_resort() || matches!(self, Self::Recovering { .. });
        self.ready_endpoints().is_some() && is_reachable
    }

    /// The sort key of the tier. Exporters with different keys are never in the same tier.
    pub(super) fn rank(&self) -> (u8, u32) {
        match self {
            Self::Local { .. } => (0, 0),
            Self::Weighted { .. } => (1, 0),
            Self::Listed { place, .. } => (2, *place),
            Self::Nearest { .. } => (3, 0),
            Self::SameRegion { .. } => (4, 0),
            Self::OtherRegion { .. } => (5, 0),
            Self::Lossy { .. } => (6, 0),
            Self::Recovering { .. } => (7, 0),
            Self::LeaseExpired { .. } => (8, 0),
            Self::DrainedLastResort { .. } => (9, 0),
            Self::Terminating { .. } => (10, 0),
            Self::Unreachable { .. } => (11, 0),
            Self::NoPath { .. } => (12, 0),
            Self::NotReady { .. } => (13, 0),
            Self::Drained => (14, 0),
            Self::Standby { .. } | Self::Manual => (15, 0),
            Self::NotAllowed { .. } | Self::Excluded => (16, 0),
            Self::UnknownCluster => (17, 0),
        }
    }

    /// The reason as text, with ages at `now`.
    pub fn describe(&self, now: UnixMillis) -> String {
        let age = |since: &UnixMillis| format_age(now.since(*since));

        match self {
            Self::Local { ready } => format!("local, {ready} ready"),
            Self::Weighted { weight, ready } => format!("weight {weight}, {ready} ready"),
            Self::Listed { place, ready } => {
                format!("position {place} in the policy, {ready} ready")
            }
            Self::Nearest { ready } => format!("by latency, {ready} ready"),
            Self::SameRegion { region, ready } => format!("same region {region}, {ready} ready"),
            Self::OtherRegion {
                region: Some(region),
                ready,
            } => format!("region {region}, {ready} ready"),
            Self::OtherRegion {
                region: None,
                ready,
            } => format!("no region set, {ready} ready"),
            Self::Recovering { ready } => format!("recovered, no traffic yet, {ready} ready"),
            Self::LeaseExpired { at, ready } => {
                format!(
                    "lease expired {} ago, {ready} ready at the last heartbeat",
                    age(at)
                )
            }
            Self::Unreachable { since, ready } => {
                format!(
                    "gateways unreachable for {}, {ready} ready according to its agent",
                    age(since)
                )
            }
            Self::NoPath { ready } => format!("no direct path and no allowed relay, {ready} ready"),
            Self::Terminating { serving } => format!("none ready, {serving} terminating"),
            Self::NotReady { total: 0 } => "none ready".to_owned(),
            Self::NotReady { total } => format!("none of {total} ready"),
            Self::Drained => "drained".to_owned(),
            Self::DrainedLastResort { ready } => {
                format!("drained, but no other exporter is healthy, {ready} ready")
            }
            Self::Standby { active } => format!("standby; {active} is active"),
            Self::Manual => "fails over manually, unlike the other exporters".to_owned(),
            Self::Lossy { ready } => format!("the link loses packets, {ready} ready"),
            Self::NotAllowed {
                region: Some(region),
            } => format!("the policy does not allow region {region}"),
            Self::Excluded => "the policy excludes the cluster".to_owned(),
            Self::NotAllowed { region: None } => {
                "no region set, which the policy requires".to_owned()
            }
            Self::UnknownCluster => "unknown cluster".to_owned(),
        }
    }
}
