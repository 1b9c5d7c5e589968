//! Steps of the clusterset's clock.
//!
//! The time in log entries never decreases. The clusterset's time is that time plus an offset, so
//! entries that were proposed before a step cannot undo it.

use std::sync::Arc;

use super::State;
use crate::audit::{Actor, Change};
use crate::cluster::{LEASE_MILLIS, Lease};
use crate::command::AGEING_COMMAND_SET;
use crate::export::Export;
use crate::ids::UnixMillis;
use crate::item::ItemKey;
use crate::operator_state::Decision;
use crate::recovery::Recovery;

/// A change of the clusterset's time.
#[derive(Debug, Clone, Copy)]
struct Step {
    by_ms: i64,
    /// The time after the step.
    now: UnixMillis,
}

impl Step {
    /// Moves a time that would lie in the future after a step back.
    fn rewind(self, past: &mut UnixMillis) {
        if *past > self.now {
            *past = past.shifted(self.by_ms);
        }
    }

    /// Moves the start of a drain, so that the drain keeps its progress and its remaining time.
    fn carry(self, start: &mut UnixMillis) {
        if self.by_ms > 0 {
            *start = start.shifted(self.by_ms);
        } else {
            self.rewind(start);
        }
    }
}

impl State {
    /// Whether all servers know [`AGEING_COMMAND_SET`].
    pub fn supports_ageing(&self) -> bool {
        self.command_set >= AGEING_COMMAND_SET
    }

    /// The sum of all steps.
    pub fn clock_offset_ms(&self) -> i64 {
        self.clock_offset_ms
    }

    /// No lease and no drain ends because of a step. No join token lasts longer because of one.
    pub(super) fn step_clock(
        &mut self,
        from_offset_ms: i64,
        by_ms: i64,
        changed: &mut Vec<ItemKey>,
    ) {
        if from_offset_ms != self.clock_offset_ms {
            return;
        }

        self.clock_offset_ms = self.clock_offset_ms.saturating_add(by_ms);
        self.now = self.now.shifted(by_ms);
        let step = Step {
            by_ms,
            now: self.now,
        };

        self.carry_leases(step, changed);
        self.carry_drains(step);
        if by_ms < 0 {
            self.rewind_records(step);
            self.rewind_recoveries(step, changed);
            self.resume_drains(step);
        }

        let change = Change::ClockStepped { by_ms };
        self.audit
            .record(self.revision, self.now, Actor::Servers, change);
    }

    fn carry_leases(&mut self, step: Step, changed: &mut Vec<ItemKey>) {
        for cluster in self.clusters.values_mut() {
            match &mut cluster.lease {
                Lease::Held { until, .. } => *until = step.now.plus(LEASE_MILLIS),
                Lease::Expired { at } if *at > step.now => {
                    step.rewind(at);
                    changed.push(ItemKey::Cluster(cluster.id.clone()));
                }
                Lease::Expired { .. } => {}
            }
        }
    }

    /// The end of the batch copies the drains to the records of their clusters.
    fn carry_drains(&mut self, step: Step) {
        let partial = self
            .partial_drains
            .values_mut()
            .flat_map(|it| it.values_mut());
        let of_gateways = self
            .gateway_drains
            .values_mut()
            .flat_map(|it| it.values_mut());

        for drain in self.drains.values_mut().chain(partial).chain(of_gateways) {
            step.carry(&mut drain.at);
        }
    }

    fn rewind_records(&mut self, step: Step) {
        for token in self.tokens.values_mut() {
            token.expires = token.expires.shifted(step.by_ms);
        }
        for rotation in self.rotations.values_mut() {
            step.rewind(&mut rotation.at);
        }
        for since in self.unused_vips.values_mut() {
            step.rewind(since);
        }
        if let Some(rollback) = &mut self.history.last_rollback {
            step.rewind(&mut rollback.at);
        }

        Arc::make_mut(&mut self.decisions).change_drains(|drain| step.rewind(&mut drain.at));
    }

    /// An export that has recovered in the future would get no traffic until then.
    fn rewind_recoveries(&mut self, step: Step, changed: &mut Vec<ItemKey>) {
        let mut rewound = Vec::new();
        for export in self.exports() {
            let mut recovery = export.recovery;
            if let Recovery::Down { since } | Recovery::Recovered { since } = &mut recovery {
                step.rewind(since);
            }
            if recovery != export.recovery {
                rewound.push(Export {
                    recovery,
                    ..export.clone()
                });
            }
        }

        for export in rewound {
            changed.push(ItemKey::Export(
                export.service.clone(),
                export.cluster.clone(),
            ));
            if let Some(exporters) = self.exports.get_mut(&export.service) {
                exporters.insert(export.cluster.clone(), Arc::new(export));
            }
        }
    }

    /// A start with a date in the future ends the drains that have an expiry.
    fn resume_drains(&mut self, step: Step) {
        let decisions = Arc::clone(&self.decisions);

        for dated in decisions.iter() {
            if let Decision::Drain {
                cluster,
                scope,
                drain,
            } = &dated.decision
                && drain.expires_at().is_some_and(|at| at > step.now)
            {
                self.insert_drain(cluster, scope, *drain);
            }
        }
    }
}
