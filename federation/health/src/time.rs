//! Problems that come with time: clocks that differ, rotations that wait, and clusters that were
//! off for too long.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::clock_step::is_same_time;
use serde::Serialize;

use crate::problem::Problem;

/// A step of a CA rotation that has lasted longer than this is a problem: one hour.
pub const STALLED_ROTATION_MILLIS: u64 = 3_600_000;

/// The evidence of all servers that have answered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TimeHealth {
    /// The milliseconds by which a wall clock is ahead of the clusterset's clock, by its owner.
    /// Only those that differ.
    pub clock_offsets: BTreeMap<String, i64>,
    /// By the cluster whose CA is rotated.
    pub stalled_rotations: BTreeMap<String, StalledRotation>,
    /// The clusters whose certificates have expired too long ago for a renewal.
    pub locked_out: BTreeSet<String>,
}

/// A CA rotation that does not advance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct StalledRotation {
    /// The cluster whose CA is rotated.
    pub cluster: String,
    pub step: String,
    /// For how long the step has lasted.
    pub millis: u64,
    /// The clusters that must act.
    pub waits_for: Vec<String>,
}

impl TimeHealth {
    /// Records the offset of a wall clock, if it differs. `owner` completes "the clock of".
    pub fn add_clock(&mut self, owner: String, offset_ms: i64) {
        if !is_same_time(offset_ms, 0) {
            self.clock_offsets.insert(owner, offset_ms);
        }
    }

    /// Adds the evidence of another server.
    pub fn merge(&mut self, other: &Self) {
        self.clock_offsets.extend(other.clock_offsets.clone());
        self.stalled_rotations
            .extend(other.stalled_rotations.clone());
        self.locked_out.extend(other.locked_out.iter().cloned());
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();

        for (owner, offset_millis) in self.clock_offsets.clone() {
            problems.push(Problem::ClockDiffers {
                owner,
                offset_millis,
            });
        }
        for rotation in self.stalled_rotations.values() {
            problems.push(Problem::RotationStalled(rotation.clone()));
        }
        for cluster in self.locked_out.iter().cloned() {
            problems.push(Problem::TokenNeeded { cluster });
        }

        problems
    }
}
