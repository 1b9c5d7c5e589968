//! The agents of all clusters.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context;
use federation_client::{ItemState, PublishStatus};
use federation_kit::drain::{self, DrainTrigger};
use federation_model::{ClusterId, FederationView, ServiceId};
use multi_cluster_e2e_lab::lab::Lab;
use tokio::task::JoinSet;

use super::Options;
use super::member::{Member, NAMESPACE};
use super::progress::{Progress, wait_with_progress};

/// Maximum time for agents to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of joined clusters between two progress messages.
const PROGRESS_INTERVAL: usize = 50;

/// All clusters.
pub(super) struct Fleet {
    pub(super) members: Vec<Member>,
    /// Number of services that each cluster imports or exports.
    services: usize,
    running: Option<(JoinSet<anyhow::Result<()>>, DrainTrigger)>,
}

impl Fleet {
    /// Joins all clusters one by one.
    pub(super) async fn join(lab: &Lab, options: &Options) -> anyhow::Result<Self> {
        eprintln!("joining {} clusters", options.clusters);
        let ids: Vec<ClusterId> = (0..options.clusters)
            .map(|number| format!("c{number:04}").parse())
            .collect::<Result<_, _>>()?;

        let mut members = Vec::new();
        for number in 0..ids.len() {
            members.push(Member::join(lab, &ids, number, options).await?);
            if (number + 1) % PROGRESS_INTERVAL == 0 {
                eprintln!("  {} clusters have joined", number + 1);
            }
        }

        let services = options.services * (options.importers() + 1);
        Ok(Self {
            members,
            services,
            running: None,
        })
    }

    /// Starts an agent for each cluster, without data.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        let (trigger, watcher) = drain::channel();
        let mut clients = JoinSet::new();
        for member in &mut self.members {
            let client = member.start()?;
            let watcher = watcher.clone();
            clients.spawn(async move { client.run(watcher).await.map_err(Into::into) });
        }

        self.running = Some((clients, trigger));
        Ok(())
    }

    /// Stops all agents.
    pub(super) async fn stop(&mut self) {
        if let Some((mut clients, trigger)) = self.running.take() {
            trigger.drain(STOP_TIMEOUT).await;
            clients.shutdown().await;
        }
        for member in &mut self.members {
            member.handle = None;
        }
    }

    /// Waits until all clusters have all exports and VIPs in their scope.
    pub(super) async fn wait_synced(&self) -> anyhow::Result<()> {
        let synced = async {
            for member in &self.members {
                member
                    .handle()?
                    .view
                    .clone()
                    .wait_for(|view| self.is_synced(view))
                    .await?;
            }

            Ok(())
        };

        let count = |view: &FederationView| view.exports.len() + view.vips.len();
        let total = self.members.len() * self.services * 2;

        wait_with_progress("exports and VIPs received", total, synced, || {
            self.progress(
                |member| count(&member.view()),
                |member| !self.is_synced(&member.view()),
            )
        })
        .await
    }

    /// Whether a view is complete. The cluster of the lab exports other services.
    fn is_synced(&self, view: &FederationView) -> bool {
        let is_bench = |service: &&ServiceId| service.namespace.as_str() == NAMESPACE;
        view.exports.len() >= self.services
            && view.vips.len() >= self.services
            && view.exports.keys().filter(is_bench).count() == self.services
            && view.vips.keys().filter(is_bench).count() == self.services
    }

    /// Waits until all exports of all clusters are committed.
    pub(super) async fn wait_published(&self) -> anyhow::Result<()> {
        let is_done = |status: &PublishStatus| {
            status.synced.is_some() && status.exports.values().all(is_committed)
        };

        let done = async {
            for member in &self.members {
                member.handle()?.publish.clone().wait_for(is_done).await?;
            }
            Ok(())
        };

        let committed = |status: &PublishStatus| {
            status
                .exports
                .values()
                .filter(|state| is_committed(state))
                .count()
        };

        let total = self
            .members
            .iter()
            .map(|member| member.services.len())
            .sum();

        wait_with_progress("services committed", total, done, || {
            self.progress(
                |member| committed(&member.publish_status()),
                |member| !is_done(&member.publish_status()),
            )
        })
        .await
    }

    /// Sums `count` over all clusters, and describes the first one that is incomplete.
    fn progress(
        &self,
        count: impl Fn(&Member) -> usize,
        is_incomplete: impl Fn(&Member) -> bool,
    ) -> Progress {
        let count = self.members.iter().map(count).sum();
        let slowest = self
            .members
            .iter()
            .find(|member| is_incomplete(member))
            .map(Member::describe);

        Progress {
            count,
            slowest: slowest.unwrap_or_default(),
        }
    }

    /// Kills the leader and changes a service of each cluster. Returns the times until the first
    /// and the last of these changes are committed.
    pub(super) async fn kill_leader(&self, lab: &Lab) -> anyhow::Result<(Duration, Duration)> {
        let leader = lab
            .operator()?
            .status()
            .await?
            .leader_id
            .context("there is no leader")?;

        let servers = &lab.topology().servers;
        let leader = servers
            .iter()
            .find(|server| server.id == leader)
            .context("the leader is not in the lab")?;
        let killed = Instant::now();
        lab.stop(&leader.name(), true).await?;

        let mut waits = JoinSet::new();
        for member in &self.members {
            let Some(service) = member.services.first() else {
                continue;
            };

            let mut publish = member.handle()?.publish.clone();
            let before = publish.borrow().exports.get(service).cloned();
            member.change(service, |export| {
                export.labels = BTreeMap::from([("leader".to_owned(), "killed".to_owned())])
            });

            let service = service.clone();
            waits.spawn(async move {
                let committed = |status: &PublishStatus| {
                    let state = status.exports.get(&service);
                    state.is_some_and(|state| is_committed(state) && Some(state) != before.as_ref())
                };
                publish.wait_for(committed).await?;
                anyhow::Ok(killed.elapsed())
            });
        }

        let total = waits.len();
        let times = std::sync::Mutex::new(Vec::new());
        let lock = || {
            times
                .lock()
                .unwrap_or_else(std::sync::PoisonError::into_inner)
        };

        let done = async {
            while let Some(time) = waits.join_next().await {
                let time = time.context("a task panicked")??;
                lock().push(time);
            }
            Ok(())
        };

        let is_incomplete =
            |member: &Member| !member.publish_status().exports.values().all(is_committed);

        wait_with_progress("changes committed", total, done, || Progress {
            count: lock().len(),
            ..self.progress(|_| 0, is_incomplete)
        })
        .await?;

        let first = lock()
            .iter()
            .min()
            .copied()
            .context("no cluster has a service")?;

        let last = lock().iter().max().copied();
        Ok((first, last.unwrap_or(first)))
    }
}

fn is_committed(state: &ItemState) -> bool {
    matches!(state, ItemState::Committed { .. })
}
