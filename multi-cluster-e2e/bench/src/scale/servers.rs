//! Resource usage of the servers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::process::proc_stat::{ProcStat, resident_kib};
use tokio::task::JoinHandle;

use super::usage::Usage;

/// Interval between memory readings.
const INTERVAL: Duration = Duration::from_millis(200);
/// Number of memory readings per disk reading.
const DISK_INTERVAL: u32 = 25;
/// Metric of the bytes that a server has sent to watchers.
const SENT: &str = "isthmus_watch_sent_bytes_total";
/// Metric of the disk usage of the log and the snapshot.
const DISK: &str = "isthmus_raft_disk_bytes";

/// Records the resource usage of all servers.
pub(super) struct ServerUsage {
    pids: BTreeMap<String, u32>,
    used: Arc<Mutex<BTreeMap<String, Usage>>>,
    task: JoinHandle<()>,
}

impl ServerUsage {
    /// Starts to record.
    pub(super) fn watch(lab: &Arc<Lab>) -> anyhow::Result<Self> {
        let mut pids = BTreeMap::new();
        for server in &lab.topology().servers {
            let pid = lab.process(&server.name())?.pid();
            pids.insert(
                server.name(),
                pid.with_context(|| format!("{} is not running", server.name()))?,
            );
        }

        let used: Arc<Mutex<BTreeMap<String, Usage>>> = Arc::default();
        let task = tokio::spawn(record(Arc::clone(lab), pids.clone(), Arc::clone(&used)));
        Ok(Self { pids, used, task })
    }

    /// Total CPU time of all servers.
    pub(super) fn cpu(&self) -> anyhow::Result<Duration> {
        self.pids
            .iter()
            .map(|(name, pid)| {
                Ok(ProcStat::read(*pid)
                    .with_context(|| format!("{name} has exited"))?
                    .cpu)
            })
            .sum()
    }

    /// Total bytes sent to watchers.
    pub(super) async fn sent(&self, lab: &Lab) -> anyhow::Result<f64> {
        let mut sum = 0.0;
        for server in &lab.topology().servers {
            sum += lab.observer().metric(server.http, SENT, "").await?;
        }
        Ok(sum)
    }

    /// Stops recording and returns the usage by server.
    pub(super) fn finish(self) -> BTreeMap<String, Usage> {
        self.task.abort();
        std::mem::take(&mut self.used.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn record(
    lab: Arc<Lab>,
    pids: BTreeMap<String, u32>,
    used: Arc<Mutex<BTreeMap<String, Usage>>>,
) {
    let mut ticks = tokio::time::interval(INTERVAL);
    for tick in (0..DISK_INTERVAL).cycle() {
        ticks.tick().await;

        for server in &lab.topology().servers {
            let name = server.name();
            let read_disk = tick == 0;
            let Some(kib) = pids.get(&name).and_then(|pid| resident_kib(*pid)) else {
                continue;
            };

            let disk = if read_disk {
                lab.observer().metric(server.http, DISK, "").await.ok()
            } else {
                None
            };

            let mut used = used.lock().unwrap_or_else(PoisonError::into_inner);
            used.entry(name).or_default().add(kib, disk);
        }
    }
}
