//! What the leader knows about the other replicas: their proxies, and how far they have applied a
//! CA rotation.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_health::diagnostics::MAX_NOTES;
use federation_health::measurements::{AgentReplica, MAX_AGENTS, Measurements};
use federation_model::Revision;
use federation_model::certificate_kind::keep_earliest;
use tokio::time::Instant;

use crate::report_limits;

/// The time within which the proxies of a failed replica connect to another one. Their pings fail
/// after 15 s.
pub const FAILOVER_TIME: Duration = Duration::from_secs(20);

/// The other replicas, by the number of their stream. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Followers(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    streams: BTreeMap<u64, Follower>,
    last_stream: u64,
    last_disconnect: Option<Instant>,
}

#[derive(Debug, Default)]
struct Follower {
    name: String,
    trusted: Revision,
    measurements: Measurements,
}

/// The entry of a connected replica. Dropping it records the disconnection.
#[derive(Debug)]
pub(super) struct Registration {
    followers: Followers,
    stream: u64,
}

impl Followers {
    pub(super) fn register(&self, name: String) -> Registration {
        let mut table = self.lock();
        table.last_stream += 1;

        let stream = table.last_stream;
        table.streams.insert(
            stream,
            Follower {
                name,
                ..Follower::default()
            },
        );

        Registration {
            followers: self.clone(),
            stream,
        }
    }

    /// The revision whose trust bundles the gateways and proxies of all followers have applied.
    /// `None` while some proxies cannot be accounted for: one of the `ready` replicas is not
    /// connected, or one has just failed.
    pub fn trusted<'a>(&self, mut ready: impl Iterator<Item = &'a str>) -> Option<Revision> {
        let table = self.lock();
        let is_complete = ready
            .all(|name| table.streams.values().any(|follower| follower.name == name))
            && table
                .last_disconnect
                .is_none_or(|at| at.elapsed() >= FAILOVER_TIME);

        let lowest = table
            .streams
            .values()
            .map(|follower| follower.trusted)
            .min();

        if is_complete {
            Some(lowest.unwrap_or(Revision(u64::MAX)))
        } else {
            None
        }
    }

    /// Whether the replica with this name has a stream.
    pub fn is_connected(&self, name: &str) -> bool {
        self.lock()
            .streams
            .values()
            .any(|follower| follower.name == name)
    }

    /// Adds the replicas and their proxies to the measurements of the leader with this name.
    pub fn merge_into(&self, leader: &str, merged: &mut Measurements) {
        let replica = |of: &Measurements, is_leader| AgentReplica {
            version: of.version.clone(),
            is_leader,
            envoys: of.envoys,
        };

        merged
            .agents
            .insert(leader.to_owned(), replica(merged, true));

        for Follower {
            name, measurements, ..
        } in self.lock().streams.values().rev()
        {
            // A replica that has connected again can still have its last stream.
            if merged.agents.len() < MAX_AGENTS && !merged.agents.contains_key(name) {
                merged
                    .agents
                    .insert(name.clone(), replica(measurements, false));
                merged.envoys = merged.envoys.saturating_add(measurements.envoys);

                for (kind, causes) in &measurements.failures {
                    let all = merged.failures.entry(*kind).or_default();
                    *all = report_limits::causes(all.iter().chain(causes).cloned());
                }

                let denials = &mut merged.diagnostics.denials;
                let room = MAX_NOTES.saturating_sub(denials.len());
                denials.extend(
                    measurements
                        .diagnostics
                        .denials
                        .clone()
                        .into_iter()
                        .take(room),
                );

                for (kind, lifetime) in &measurements.certificates {
                    keep_earliest(&mut merged.certificates, *kind, *lifetime);
                }

                for (pod, proxy) in &measurements.proxies {
                    merged
                        .proxies
                        .entry(pod.clone())
                        .or_insert_with(|| proxy.clone());
                }
            }
        }

        merged.proxies = report_limits::proxies(&merged.proxies);
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Registration {
    pub(super) fn set_trusted(&self, trusted: Revision) {
        self.followers
            .lock()
            .streams
            .entry(self.stream)
            .or_default()
            .trusted = trusted;
    }

    pub(super) fn set_measurements(&self, measurements: Measurements) {
        self.followers
            .lock()
            .streams
            .entry(self.stream)
            .or_default()
            .measurements = measurements;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut table = self.followers.lock();
        table.streams.remove(&self.stream);
        table.last_disconnect = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rotation_waits_for_the_slowest_replica_and_for_the_proxies_of_a_failed_one() {
        let followers = Followers::default();
        assert_eq!(followers.trusted(["a"].into_iter()), None);

        let a = followers.register("a".to_owned());
        let b = followers.register("b".to_owned());
        a.set_trusted(Revision(7));
        b.set_trusted(Revision(5));
        assert_eq!(followers.trusted(["a"].into_iter()), Some(Revision(5)));

        drop(b);
        assert_eq!(followers.trusted(["a"].into_iter()), None);

        tokio::time::advance(FAILOVER_TIME).await;
        assert_eq!(followers.trusted(["a"].into_iter()), Some(Revision(7)));
    }

    #[test]
    fn replica_with_two_streams_counts_once() {
        let followers = Followers::default();
        let streams = [2, 3].map(|envoys| {
            let stream = followers.register("b".to_owned());
            stream.set_measurements(Measurements {
                envoys,
                ..Measurements::default()
            });
            stream
        });

        let mut merged = Measurements {
            envoys: 10,
            ..Measurements::default()
        };
        followers.merge_into("a", &mut merged);

        let agents: Vec<_> = merged
            .agents
            .values()
            .map(|agent| (agent.is_leader, agent.envoys))
            .collect();
        assert_eq!((merged.envoys, agents), (13, vec![(true, 10), (false, 3)]));

        drop(streams);
    }
}
