//! The plan of a run: its servers, clusters and faults, all derived from a seed.

use std::time::Duration;

use crate::disaster::Disaster;
use crate::environment::network::Distance;
use crate::members::{Change, SPARES};
use crate::random::Random;

/// A fault. Servers and clusters are indexes from zero; a server index counts the members at that
/// time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A server crashes and restarts.
    Crash {
        server: usize,
        /// Time until the restart.
        down: Duration,
    },
    /// The leader crashes and restarts.
    CrashLeader {
        /// Time until the restart.
        down: Duration,
    },
    /// All servers crash and restart.
    CrashAll {
        /// Time until the restart.
        down: Duration,
    },
    /// A leader with unflushed entries crashes and restarts at once, together with a minority that
    /// lacks these entries. Its disk is slow before the crash, and all other servers stay down for
    /// a while.
    UnflushedLeader {
        /// Time for which the leader's disk is slow.
        lasts: Duration,
        /// Time until the other servers restart.
        down: Duration,
    },
    /// Some servers and clusters are separated from the others, in both directions.
    Partition {
        /// The servers on one side, as bits.
        servers: u64,
        /// The clusters on that side, as bits.
        clusters: u64,
        /// Duration.
        lasts: Duration,
    },
    /// Messages from one server to another are lost; the other direction works.
    OneWay {
        /// The sender.
        from: usize,
        /// The receiver.
        to: usize,
        /// Duration.
        lasts: Duration,
    },
    /// Messages between servers are lost, repeated, delayed and reordered.
    Storm {
        /// Lost messages per 1,000.
        lost: u64,
        /// Repeated messages per 1,000.
        repeated: u64,
        /// Longest delay in milliseconds.
        slow: u64,
        /// Duration.
        lasts: Duration,
    },
    /// A server's disk flushes slowly.
    SlowDisk {
        server: usize,
        /// Duration.
        lasts: Duration,
    },
    /// A server's disk is full.
    FullDisk {
        server: usize,
        /// Duration.
        lasts: Duration,
    },
    /// A server's clock jumps.
    ClockJump {
        server: usize,
        /// Milliseconds by which it jumps.
        millis: i64,
    },
    /// A second agent of a cluster starts while the first one runs.
    SecondAgent { cluster: usize },
    /// The operator changes the members or the leader.
    Members(Change),
    /// The agents of a cluster are killed, and a new one starts.
    AgentKilled { cluster: usize },
}

impl Fault {
    /// The name in reports.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Crash { .. } => "crash",
            Self::CrashLeader { .. } => "leader-crash",
            Self::CrashAll { .. } => "crash-of-all",
            Self::UnflushedLeader { .. } => "unflushed-leader",
            Self::Partition { .. } => "partition",
            Self::OneWay { .. } => "one-way-cut",
            Self::Storm { .. } => "storm",
            Self::SlowDisk { .. } => "slow-disk",
            Self::FullDisk { .. } => "full-disk",
            Self::ClockJump { .. } => "clock-jump",
            Self::SecondAgent { .. } => "second-agent",
            Self::AgentKilled { .. } => "agent-killed",
            Self::Members(Change::Add) => "server-added",
            Self::Members(Change::Replace(_)) => "disk-lost",
            Self::Members(Change::Remove(_)) => "server-removed",
            Self::Members(Change::Transfer) => "leader-transfer",
        }
    }
}

/// The plan of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Number of servers: three or five.
    pub servers: usize,
    /// Number of clusters: two to four.
    pub clusters: usize,
    /// Log entries between snapshots.
    pub snapshot_every: u64,
    /// Changes that a server keeps for watchers.
    pub changes: usize,
    /// Shortest and longest pause between two changes of exports, in milliseconds.
    pub pace: (u64, u64),
    /// The faults with their start times, in order.
    pub faults: Vec<(Duration, Fault)>,
    /// When all faults end.
    pub ends: Duration,
    /// The long links, in one of eight seeds.
    pub distance: Option<Distance>,
    /// Whether the links become long only after the first election.
    pub delay_jumps: bool,
    /// The end of the run, in one of four seeds.
    pub disaster: Option<Disaster>,
}

/// Longest time from the end of all faults until all servers and agents agree, if all clocks agree.
/// The lease of a killed agent must expire first (10 s, or 20 s with a new leader), and a client
/// waits up to 5 s between attempts.
const BOUND: Duration = Duration::from_secs(90);

impl Plan {
    /// The plan for `seed`.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        // Uses its own generator, so that the run's random numbers do not change the plan.
        let random = Random::from_seed(seed ^ 0x706c_616e);
        let servers = if random.permille(250) { 5 } else { 3 };
        let clusters = size(random.number(2, 4));
        let ends = random.millis(15_000, 30_000);
        let mut faults = Vec::new();

        let mut at = random.millis(1_500, 4_000);
        while at < ends {
            faults.push((at, fault(&random, servers, clusters)));
            at += random.millis(100, 5_000);
        }

        let slowest = random.pick(&[100, 400, 1_500]).unwrap_or(400);
        Self {
            servers,
            clusters,
            snapshot_every: random.pick(&[20, 60, 200, 5_000]).unwrap_or(200),
            changes: size(random.pick(&[10, 60, 65_536]).unwrap_or(60)),
            pace: (5, slowest),
            faults,
            ends,
            distance: (seed % 8 == 2).then(|| distance(&random, servers)),
            delay_jumps: random.permille(500),
            disaster: match seed % 16 {
                1 | 7 | 13 => Some(Disaster::RolledBack),
                5 => Some(Disaster::DataLost),
                _ => None,
            },
        }
    }

    /// Longest time from the end of all faults until all servers and agents agree, in virtual time.
    /// A lease granted by a fast clock lasts longer by as much.
    #[must_use]
    pub fn bound(&self) -> Duration {
        let jumps = self.faults.iter().filter_map(|(_, fault)| match fault {
            Fault::ClockJump { millis, .. } => Some(Duration::from_millis(millis.unsigned_abs())),
            _ => None,
        });
        BOUND + jumps.sum::<Duration>()
    }
}

fn distance(random: &Random, servers: usize) -> Distance {
    Distance {
        round_trip: Duration::from_millis(random.pick(&[80, 250, 400, 400]).unwrap_or(400)),
        lost: random.pick(&[0, 10, 30, 30]).unwrap_or(30),
        only_server: random
            .permille(300)
            .then(|| random.number(1, servers as u64)),
    }
}

fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn fault(random: &Random, servers: usize, clusters: usize) -> Fault {
    let server = || size(random.number(0, servers as u64 - 1));
    let cluster = || size(random.number(0, clusters as u64 - 1));
    let down = || random.millis(1, 6_000);
    let lasts = || random.millis(200, 9_000);

    match random.number(0, 99) {
        0..=14 => Fault::Crash {
            server: server(),
            down: down(),
        },
        15..=22 => Fault::CrashLeader { down: down() },
        23..=27 => Fault::CrashAll { down: down() },
        28..=41 => Fault::Partition {
            servers: random.number(1, (1 << (servers + SPARES)) - 1),
            clusters: random.number(0, (1 << clusters) - 1),
            lasts: lasts(),
        },
        42..=50 => {
            let from = server();
            let to = (from + size(random.number(1, servers as u64 - 1))) % servers;
            Fault::OneWay {
                from,
                to,
                lasts: lasts(),
            }
        }
        51..=59 => Fault::Storm {
            lost: random.number(0, 400),
            repeated: random.number(0, 300),
            slow: random.number(1, 800),
            lasts: lasts(),
        },
        60..=66 => Fault::SlowDisk {
            server: server(),
            lasts: lasts(),
        },
        67..=69 => Fault::FullDisk {
            server: server(),
            lasts: lasts(),
        },
        70..=75 => {
            let millis = i64::try_from(random.number(1, 20_000)).unwrap_or_default();
            Fault::ClockJump {
                server: server(),
                millis: if random.permille(500) {
                    millis
                } else {
                    -millis
                },
            }
        }
        76..=80 => Fault::UnflushedLeader {
            lasts: random.millis(100, 1_500),
            down: random.millis(4_000, 9_000),
        },
        81..=84 => Fault::SecondAgent { cluster: cluster() },
        85..=87 => Fault::AgentKilled { cluster: cluster() },
        88..=91 => Fault::Members(Change::Add),
        92..=94 => Fault::Members(Change::Replace(server())),
        95..=96 => Fault::Members(Change::Remove(server())),
        _ => Fault::Members(Change::Transfer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_depend_only_on_the_seed() {
        assert_eq!(Plan::of(7), Plan::of(7));
        assert_ne!(Plan::of(7), Plan::of(8));

        for seed in 0..200 {
            let plan = Plan::of(seed);
            assert!(
                plan.faults.iter().all(|(at, _)| *at < plan.ends),
                "{plan:?}"
            );

            for (_, fault) in &plan.faults {
                if let Fault::OneWay { from, to, .. } = fault {
                    assert!(
                        from != to && *from < plan.servers && *to < plan.servers,
                        "{fault:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn every_fault_occurs_in_some_plan() {
        let mut words: Vec<_> = (0..100)
            .flat_map(|seed| Plan::of(seed).faults)
            .map(|(_, fault)| fault.name())
            .collect();
        words.sort_unstable();
        words.dedup();
        assert_eq!(words.len(), 16, "{words:?}");
    }
}
