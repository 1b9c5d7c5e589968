//! The faults of a run, derived from a seed.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use serde::Serialize;

/// How traffic in one direction is treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// Traffic passes.
    Open,
    /// Bytes are held as if all packets were lost: connections stay open, and the bytes arrive when
    /// the fault ends.
    Held,
    /// Open connections are reset, and new ones refused.
    Refused,
    /// Bytes arrive after this delay.
    Slow(Duration),
}

/// The directions of a partition between a minority of the servers and the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CutDirection {
    /// Both directions.
    Both,
    /// From the minority to the others.
    Outgoing,
    /// From the others to the minority.
    Incoming,
}

/// A fault. Servers are numbered from 1, agents from 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Servers are killed with SIGKILL, and started again when the fault ends.
    Kill(BTreeSet<u64>),
    /// A server is stopped with SIGTERM, and started again at once.
    Restart(u64),
    /// Servers are frozen with SIGSTOP until the fault ends.
    Pause(BTreeSet<u64>),
    /// Some servers are partitioned from the others.
    Split {
        /// The smaller part.
        minority: BTreeSet<u64>,
        /// What happens to the traffic between the two parts.
        traffic: Traffic,
        /// The affected directions.
        direction: CutDirection,
    },
    /// A server is cut off from its clients, but not from the other servers.
    CutClients {
        server: u64,
        /// What happens to the traffic between the server and its clients.
        traffic: Traffic,
    },
    /// An agent is killed and replaced by one without saved state.
    KillAgent(usize),
}

/// The kinds of faults, for statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// One server is killed.
    KillOne,
    /// Several servers are killed, but not all.
    KillSome,
    /// All servers are killed at once.
    KillAll,
    /// A server is restarted.
    Restart,
    /// Servers are frozen.
    Pause,
    /// The servers are partitioned in both directions.
    Split,
    /// The servers are partitioned in one direction.
    SplitOneWay,
    /// Links between servers are slow.
    Slow,
    /// Clients are cut off from a server.
    CutClients,
    /// An agent is killed.
    KillAgent,
}

impl Fault {
    /// The kind of this fault in a federation with this number of servers.
    pub fn kind(&self, servers: u64) -> FaultKind {
        match self {
            Self::Kill(killed) if killed.len() as u64 == servers => FaultKind::KillAll,
            Self::Kill(killed) if killed.len() > 1 => FaultKind::KillSome,
            Self::Kill(_) => FaultKind::KillOne,
            Self::Restart(_) => FaultKind::Restart,
            Self::Pause(_) => FaultKind::Pause,
            Self::Split {
                traffic: Traffic::Slow(_),
                ..
            } => FaultKind::Slow,
            Self::Split {
                direction: CutDirection::Both,
                ..
            } => FaultKind::Split,
            Self::Split { .. } => FaultKind::SplitOneWay,
            Self::CutClients { .. } => FaultKind::CutClients,
            Self::KillAgent(_) => FaultKind::KillAgent,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(servers) => write!(f, "kill servers {servers:?}"),
            Self::Restart(server) => write!(f, "restart server {server}"),
            Self::Pause(servers) => write!(f, "freeze servers {servers:?}"),
            Self::Split {
                minority,
                traffic,
                direction,
            } => {
                write!(
                    f,
                    "partition servers {minority:?} ({traffic:?}, {direction:?})"
                )
            }
            Self::CutClients { server, traffic } => {
                write!(f, "cut clients off from server {server} ({traffic:?})")
            }
            Self::KillAgent(agent) => write!(f, "kill agent {agent}"),
        }
    }
}

/// A fault with its start and duration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduledFault {
    /// When it starts, relative to the start of the round.
    pub start: Duration,
    /// How long it lasts.
    pub duration: Duration,
    pub fault: Fault,
}

/// Returns the faults of one round, sorted by start. The result depends only on the arguments, also
/// in later versions.
pub fn schedule(seed: u64, round: u64, servers: u64, agents: usize) -> Vec<ScheduledFault> {
    let mut random =
        StdRng::seed_from_u64(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15).wrapping_add(round));
    let count = random.random_range(1..=3);
    let mut scheduled: Vec<ScheduledFault> = (0..count)
        .map(|_| ScheduledFault {
            start: Duration::from_millis(random.random_range(0..1_500)),
            duration: Duration::from_millis(random.random_range(200..3_500)),
            fault: fault(&mut random, servers, agents),
        })
        .collect();

    scheduled.sort_by_key(|scheduled| scheduled.start);
    scheduled
}

fn fault(random: &mut StdRng, servers: u64, agents: usize) -> Fault {
    let one = random.random_range(1..=servers);

    match random.random_range(0..20) {
        0..=4 => Fault::Kill([one].into()),
        5 => Fault::Kill(minority(random, servers)),
        6..=7 => Fault::Kill((1..=servers).collect()),
        8 => Fault::Restart(one),
        9..=11 => Fault::Pause(minority(random, servers)),
        12..=14 => Fault::Split {
            minority: minority(random, servers),
            traffic: cut(random),
            direction: CutDirection::Both,
        },
        15..=16 => {
            let direction = [CutDirection::Outgoing, CutDirection::Incoming]
                .choose(random)
                .copied()
                .unwrap_or(CutDirection::Outgoing);

            Fault::Split {
                minority: minority(random, servers),
                traffic: Traffic::Held,
                direction,
            }
        }
        17 => {
            let slow = Traffic::Slow(Duration::from_millis(random.random_range(20..400)));
            Fault::Split {
                minority: minority(random, servers),
                traffic: slow,
                direction: CutDirection::Both,
            }
        }
        18 => Fault::CutClients {
            server: one,
            traffic: cut(random),
        },
        _ => Fault::KillAgent(random.random_range(0..agents.max(1))),
    }
}

fn cut(random: &mut StdRng) -> Traffic {
    if random.random() {
        Traffic::Held
    } else {
        Traffic::Refused
    }
}

/// A random minority of the servers, at least one.
fn minority(random: &mut StdRng, servers: u64) -> BTreeSet<u64> {
    let mut all: Vec<u64> = (1..=servers).collect();
    all.shuffle(random);
    let count = random.random_range(1..=usize::try_from(servers / 2).unwrap_or(1).max(1));
    all.into_iter().take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_depends_only_on_the_seed() {
        assert_eq!(schedule(7, 3, 3, 4), schedule(7, 3, 3, 4));
        let different = (0..10)
            .filter(|round| schedule(7, *round, 3, 4) != schedule(8, *round, 3, 4))
            .count();
        assert_eq!(different, 10);
    }

    #[test]
    fn hundred_rounds_contain_every_kind_of_fault() {
        for servers in [3, 5] {
            let all = (0..100).flat_map(|round| schedule(1, round, servers, 4));
            let kinds: BTreeSet<FaultKind> =
                all.map(|scheduled| scheduled.fault.kind(servers)).collect();
            let expected = if servers == 3 { 9 } else { 10 };
            assert_eq!(kinds.len(), expected, "{servers} servers: {kinds:?}");
        }
    }

    #[test]
    fn partitions_and_pauses_affect_a_minority() {
        for scheduled in (0..200).flat_map(|round| schedule(2, round, 5, 4)) {
            if let Fault::Split { minority, .. } | Fault::Pause(minority) = scheduled.fault {
                assert!((1..=2).contains(&minority.len()), "{minority:?}");
            }
        }
    }
}
