//! Measures when changes arrive at importing clusters.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use federation_client::AgentHandle;
use federation_model::{ClusterId, FederationView, ServiceId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::changes::{Change, Changes};
use super::fleet::Fleet;
use super::{OBSERVERS, Options};
use crate::samples::Samples;

/// Maximum time to wait for the last changes.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of missing changes that are checked in one view, oldest first. This bounds the
/// cost of the measurement. Changes that have arrived behind them are detected later.
const MAX_MISSING: usize = 64;

/// Watches the views of importing clusters.
pub(super) struct Observers {
    tasks: JoinSet<Observer>,
    finished: watch::Sender<bool>,
}

/// Propagation times.
#[derive(Debug)]
pub(super) struct Observed {
    pub(super) samples: Samples,
    /// Number of changes that did not arrive.
    pub(super) missing: u64,
}

/// One importing cluster.
struct Observer {
    number: usize,
    options: Options,
    ids: Arc<[ClusterId]>,
    changes: Arc<Changes>,
    /// Number of changes read from `changes`.
    read: usize,
    /// Changes that have not arrived, oldest first.
    waiting: Vec<Change>,
    times: Vec<Duration>,
    missing: u64,
}

impl Observers {
    /// Starts at most [`OBSERVERS`] observers, evenly spread over the clusters.
    pub(super) fn start(fleet: &Fleet, changes: &Arc<Changes>, options: &Options) -> Self {
        let ids: Arc<[ClusterId]> = fleet
            .members
            .iter()
            .map(|member| member.id.clone())
            .collect();

        let count = OBSERVERS.min(fleet.members.len());
        let finished = watch::Sender::new(false);
        let mut tasks = JoinSet::new();

        for (number, member) in fleet.members.iter().enumerate() {
            let selected = number * count / ids.len() != (number + 1) * count / ids.len();
            if let (true, Ok(AgentHandle { view, .. })) = (selected, member.handle()) {
                let observer = Observer {
                    number,
                    options: options.clone(),
                    ids: Arc::clone(&ids),
                    changes: Arc::clone(changes),
                    read: 0,
                    waiting: Vec::new(),
                    times: Vec::new(),
                    missing: 0,
                };

                tasks.spawn(observer.run(view.clone(), finished.subscribe()));
            }
        }

        Self { tasks, finished }
    }

    /// Waits until all changes have arrived, or for [`TIMEOUT`]. Call this when no more changes are
    /// made.
    pub(super) async fn finish(mut self) -> anyhow::Result<Observed> {
        self.finished.send_replace(true);
        let mut times = Vec::new();

        let mut missing = 0;
        while let Some(observer) = self.tasks.join_next().await {
            let observer = observer.context("an observer panicked")?;
            missing += observer.missing;
            times.extend(observer.times);
        }

        Ok(Observed {
            samples: times.into_iter().collect(),
            missing,
        })
    }
}

impl Observer {
    async fn run(
        mut self,
        mut view: watch::Receiver<Arc<FederationView>>,
        mut finished: watch::Receiver<bool>,
    ) -> Self {
        let mut deadline = None;
        loop {
            let current = Arc::clone(&view.borrow_and_update());
            self.check(&current, Instant::now());
            if *finished.borrow() && self.waiting.is_empty() {
                return self;
            }

            let wait_until = match deadline {
                None if *finished.borrow() => *deadline.insert(Instant::now() + TIMEOUT),
                None => Instant::now() + TIMEOUT,
                Some(deadline) => deadline,
            };

            let next = async {
                tokio::select! {
                    changed = view.changed() => changed.is_ok(),
                    changed = finished.changed(), if deadline.is_none() => changed.is_ok(),
                }
            };

            let waited = timeout(wait_until.saturating_duration_since(Instant::now()), next).await;
            if waited == Ok(false) || (waited.is_err() && deadline.is_some()) {
                return self.give_up();
            }
        }
    }

    /// Reads new changes, and finds those that have arrived in `view`.
    fn check(&mut self, view: &FederationView, now: Instant) {
        for change in self.changes.after(self.read) {
            self.read += 1;
            if self.imports(change.exporter) {
                self.waiting.push(change);
            }
        }

        let mut arrived: Vec<(usize, ServiceId)> = Vec::new();

        let mut missing = 0;
        for (index, change) in self.waiting.iter().enumerate() {
            if self.contains(view, change) {
                arrived.push((index, change.service.clone()));
            } else {
                missing += 1;
                if missing == MAX_MISSING {
                    break;
                }
            }
        }

        // If a later change of a service has arrived, the earlier ones have too.
        let times = &mut self.times;

        let mut index = 0;
        self.waiting.retain(|change| {
            let has_arrived = arrived
                .iter()
                .any(|(last, service)| index <= *last && *service == change.service);
            index += 1;
            if has_arrived {
                times.push(now.saturating_duration_since(change.made_at));
            }
            !has_arrived
        });
    }

    fn contains(&self, view: &FederationView, change: &Change) -> bool {
        let exporters = view.exports.get(&change.service);
        let exporter = self.ids.get(change.exporter);
        let export = exporters
            .zip(exporter)
            .and_then(|(exporters, exporter)| exporters.get(exporter));
        export.is_some_and(|export| export.ready() == change.ready)
    }

    fn imports(&self, exporter: usize) -> bool {
        let distance = (self.number + self.options.clusters - exporter) % self.options.clusters;
        (1..=self.options.importers()).contains(&distance)
    }

    fn give_up(mut self) -> Self {
        let now = Instant::now();
        for change in std::mem::take(&mut self.waiting) {
            self.missing += 1;
            self.times
                .push(now.saturating_duration_since(change.made_at));
        }
        self
    }
}
