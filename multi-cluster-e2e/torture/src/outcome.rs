//! Runs many rounds and reports the result.

use std::collections::BTreeMap;
use std::time::Duration;

use multi_cluster_e2e_history::{Counts, History};
use serde::Serialize;

use crate::fault::{self, FaultKind};
use crate::federation::{Federation, FederationSpec};
use crate::round;

/// Options of a run.
#[derive(Debug, Clone)]
pub struct Options {
    /// The number of rounds.
    pub rounds: u64,
    /// The seed of the faults. The same seed gives the same faults, but the servers may react
    /// differently.
    pub seed: u64,
    /// The federation to test.
    pub federation: FederationSpec,
}

/// The result of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Outcome {
    /// The seed of the faults.
    pub seed: u64,
    /// The number of servers.
    pub servers: u64,
    /// The number of rounds that were run.
    pub rounds: u64,
    /// The number of faults, by kind.
    pub faults: BTreeMap<FaultKind, u64>,
    /// The number of recorded events.
    pub counts: Counts,
    /// The longest time between two acknowledged writes, in milliseconds.
    #[serde(rename = "longest_silence_millis")]
    pub longest_write_gap_millis: u64,
    /// The violated guarantees, or the error that ended the run.
    pub violations: Vec<String>,
}

/// Runs rounds until one fails. Also returns everything that was recorded.
///
/// # Errors
/// If the federation cannot be started or removed. Errors of a round are part of the outcome.
pub async fn run(options: &Options, progress: impl Fn(&str)) -> anyhow::Result<(Outcome, History)> {
    let mut federation = Federation::up(&options.federation).await?;
    let outcome = rounds(&mut federation, options, progress).await;
    let history = federation.recorder.history();
    federation.down().await?;
    Ok((outcome, history))
}

async fn rounds(
    federation: &mut Federation,
    options: &Options,
    progress: impl Fn(&str),
) -> Outcome {
    let mut outcome = Outcome {
        seed: options.seed,
        servers: options.federation.servers,
        rounds: 0,
        faults: BTreeMap::new(),
        counts: Counts::default(),
        longest_write_gap_millis: 0,
        violations: Vec::new(),
    };

    for number in 1..=options.rounds {
        let faults = fault::schedule(
            options.seed,
            number,
            options.federation.servers,
            federation.agents(),
        );

        for scheduled in &faults {
            *outcome
                .faults
                .entry(scheduled.fault.kind(options.federation.servers))
                .or_default() += 1;
        }

        let ran = round::run(federation, number, &faults).await;
        outcome.rounds = number;
        outcome.longest_write_gap_millis = millis(federation.recorder.longest_write_gap());

        match ran {
            Ok(report) => {
                outcome.counts = report.counts;
                outcome.violations = report.violations.iter().map(ToString::to_string).collect();
            }
            Err(error) => {
                let logs = federation.servers.ids().into_iter().map(|id| {
                    format!(
                        "last log lines of server {id}:\n{}",
                        federation.servers.log_tail(id)
                    )
                });
                outcome.violations = std::iter::once(format!("{error:#}")).chain(logs).collect();
            }
        }

        let faults: Vec<String> = faults
            .iter()
            .map(|scheduled| scheduled.fault.to_string())
            .collect();

        progress(&format!(
            "round {number}: {}; {} writes acknowledged, {} watch events, {} violations",
            faults.join(", "),
            outcome.counts.acknowledged,
            outcome.counts.watch_events,
            outcome.violations.len()
        ));

        if !outcome.violations.is_empty() {
            break;
        }
    }

    outcome
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
