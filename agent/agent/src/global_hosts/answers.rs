//! Maintains the table of the authoritative DNS listener.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_dns::authoritative::HostTable;
use federation_client::AgentHandle;
use federation_kit::drain::DrainWatcher;
use federation_model::capacity::NO_LOADS;
use federation_model::cluster::LEASE_MILLIS;
use federation_model::failover::{Caller, HostEvidence, HostTarget, global_hosts};
use federation_model::global_host::IngressHosts;
use federation_model::{
    Cluster, ClusterId, FailoverInputs, GlobalHost, Revision, SharedMap, UnixMillis,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::Federation;
use crate::name_server::AnswerFeed;
use crate::peer_health::ClustersetClock;
use crate::peer_records::PeerRecords;

/// Maximum time between two readings of the leader's clock.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long after its start the name server may wait for a server or a probe.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The task, not started yet.
pub(super) struct AnswerTask {
    pub(super) federation: Federation,
    pub(super) local: watch::Receiver<Arc<IngressHosts>>,
    pub(super) client: Arc<OnceLock<AgentHandle>>,
    pub(super) listener: Listener,
    pub(super) records: PeerRecords,
}

/// Where the name server runs.
#[derive(Debug)]
pub(super) enum Listener {
    InProcess(HostTable),
    Separate(AnswerFeed),
}

impl Listener {
    fn set(&self, ranked: BTreeMap<GlobalHost, Vec<HostTarget>>) {
        match self {
            Self::InProcess(table) => table.set(ranked),
            Self::Separate(feed) => feed.set(&ranked.into()),
        }
    }
}

/// All that the answers depend on.
#[derive(PartialEq)]
struct AnswerInputs {
    clusters: SharedMap<ClusterId, Cluster>,
    failover: Arc<FailoverInputs>,
    local: Arc<IngressHosts>,
    are_leases_frozen: bool,
    answering: BTreeSet<ClusterId>,
}

/// The clock of the Raft leader. It advances with each renewal of a lease, so it stops without a
/// server or a quorum.
#[derive(Default)]
struct LeaderClock {
    time: UnixMillis,
    advanced_at: Option<Instant>,
}

impl AnswerTask {
    /// Updates the table after each change, until the drain.
    pub(super) async fn run(mut self, drain: DrainWatcher) {
        let mut clock = LeaderClock::default();

        let mut last = None;
        let mut evidence = HostEvidence::default();
        let mut next_step_at = None;
        let mut ranked_at = UnixMillis(0);
        let started = Instant::now();
        loop {
            let (view, failover) = self.federation.current();
            let local = Arc::clone(&self.local.borrow_and_update());

            let time = self
                .client
                .get()
                .map(|client| client.watch.borrow().leader_time)
                .unwrap_or_default();

            // The clock of servers with a quorum can step back.
            if self
                .client
                .get()
                .is_some_and(|client| client.watch.borrow().has_quorum())
            {
                clock.time = clock.time.min(time);
            }

            let inputs = AnswerInputs {
                clusters: view.clusters.clone(),
                failover,
                local,
                are_leases_frozen: !clock.is_running(time, Instant::now()),
                answering: self.records.answering(Instant::now()),
            };

            // Without a catalog, the listener would deny names that exist. With only the stored
            // one, it could not tell which clusters are alive.
            let is_informed = last.is_some()
                || !inputs.are_leases_frozen
                || !inputs.failover.links.is_empty()
                || view.clusters.len() < 2
                || started.elapsed() >= START_TIMEOUT;
            let now = ClustersetClock(Arc::clone(&self.client)).now();
            let is_due = last.as_ref() != Some(&inputs)
                || next_step_at.is_some_and(|at| at <= now)
                || now < ranked_at;

            if view.revision != Revision(0) && is_informed && is_due {
                self.listener
                    .set(inputs.rank(&self.federation.cluster, &mut evidence, now));
                next_step_at = evidence.next_change_at(&inputs.failover, now);
                ranked_at = now;
                last = Some(inputs);
            }

            tokio::select! {
                () = self.federation.changed() => {}
                Ok(()) = self.local.changed() => {}
                () = sleep(CHECK_INTERVAL) => {}
                () = drain.wait() => return,
            }
        }
    }
}

impl AnswerInputs {
    fn rank(
        &self,
        cluster: &ClusterId,
        evidence: &mut HostEvidence,
        now: UnixMillis,
    ) -> BTreeMap<GlobalHost, Vec<HostTarget>> {
        let mut clusters = self.clusters.clone();
        if let Some(own) = clusters.get_mut(cluster) {
            own.ingress_hosts.clone_from(&self.local);
        }

        let caller = Caller {
            cluster,
            clusters: &clusters,
            inputs: &self.failover,
            loads: &NO_LOADS,
            now,
        };

        let hosts = global_hosts(&clusters);
        evidence.are_leases_frozen = self.are_leases_frozen;
        evidence.answering.clone_from(&self.answering);
        evidence.recoveries.retain(|host, _| hosts.contains(host));

        let rank = |host: &GlobalHost| {
            evidence.observe(host, &caller.rank_host(host, evidence), now);
            (host.clone(), caller.rank_host(host, evidence))
        };

        hosts.into_iter().map(rank).collect()
    }
}

impl LeaderClock {
    /// Whether the clock has advanced within the duration of a lease. Otherwise, the lease of a
    /// failed cluster cannot expire.
    fn is_running(&mut self, time: UnixMillis, now: Instant) -> bool {
        if time > self.time {
            *self = Self {
                time,
                advanced_at: Some(now),
            };
        }
        self.advanced_at
            .is_some_and(|at| now < at + Duration::from_millis(LEASE_MILLIS))
    }
}

#[cfg(test)]
mod tests {
    use federation_model::global_host::{HostGrant, IngressHost};
    use federation_model::testing::{self, parse};

    use super::*;

    #[test]
    fn leases_are_current_only_while_the_clock_of_the_leader_advances() {
        let mut clock = LeaderClock::default();
        let start = Instant::now();

        for (seconds, time, expected) in [
            (0, 0, false),
            (1, 7, true),
            (10, 7, true),
            (11, 7, false),
            (12, 6, false),
            (13, 8, true),
        ] {
            assert_eq!(
                clock.is_running(UnixMillis(time), start + Duration::from_secs(seconds)),
                expected,
                "{seconds}"
            );
        }
    }

    #[test]
    fn local_failure_changes_the_answer_before_it_is_published() {
        let host: GlobalHost = parse("www.example.com");
        let hosts = |is_ready| {
            let ingress = IngressHost {
                addresses: [parse("192.0.2.1")].into(),
                alias: None,
                is_ready,
            };
            IngressHosts::from([(host.clone(), ingress)])
        };

        let mut clusters = SharedMap::new();

        for id in ["east", "west"] {
            let host_grants = [(host.clone(), HostGrant::default())].into();
            clusters.insert(
                parse(id),
                Cluster {
                    ingress_hosts: hosts(true),
                    host_grants,
                    ..testing::cluster(id)
                },
            );
        }

        for (is_ready, expected) in [(true, "east"), (false, "west")] {
            let clusters = clusters.clone();
            let local = hosts(is_ready).into();
            let inputs = AnswerInputs {
                clusters,
                failover: Arc::default(),
                local,
                are_leases_frozen: false,
                answering: BTreeSet::new(),
            };

            let table = inputs.rank(&parse("east"), &mut HostEvidence::default(), UnixMillis(0));
            let answered = table[&host]
                .iter()
                .filter(|it| it.share > 0)
                .map(|it| it.cluster.as_str());
            assert_eq!(Vec::from_iter(answered), [expected]);
        }
    }
}
