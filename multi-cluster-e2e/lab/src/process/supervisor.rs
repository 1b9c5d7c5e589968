//! The processes of one lab.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail};
use nix::sys::signal::Signal;
use tokio::task::JoinSet;

use super::child::{ProcessSpec, Running, Status};
use super::reaper::Reaper;

/// Time between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(8);
/// A thread that waits for the disk stops only afterwards.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts and stops the lab's processes. The reaper knows each of them too, and kills those that
/// are left if the lab's own process dies.
#[derive(Debug)]
pub struct Supervisor {
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    processes: BTreeMap<String, Managed>,
    reaper: Reaper,
    tasks: JoinSet<()>,
}

#[derive(Debug)]
struct Managed {
    spec: ProcessSpec,
    running: Option<Running>,
}

impl Supervisor {
    /// A supervisor without processes. `reaper` has been started.
    pub fn new(reaper: Reaper) -> Self {
        Self {
            inner: Mutex::new(Inner {
                processes: BTreeMap::new(),
                reaper,
                tasks: JoinSet::new(),
            }),
        }
    }

    /// Starts a new process and returns its pid.
    pub fn launch(&self, spec: ProcessSpec) -> anyhow::Result<u32> {
        let mut inner = self.lock();
        let name = spec.name.clone();
        if inner.processes.contains_key(&name) {
            bail!("a process named {name} already exists");
        }

        let running = inner.spawn(&spec)?;
        let pid = running.pid;

        inner.processes.insert(
            name,
            Managed {
                spec,
                running: Some(running),
            },
        );
        Ok(pid)
    }

    /// Starts a process again that has ended, with the same arguments. Returns its pid.
    pub fn start(&self, name: &str) -> anyhow::Result<u32> {
        let mut inner = self.lock();
        let managed = inner.managed(name)?;
        if let Some(pid) = managed.status().pid() {
            bail!("{name} already runs with pid {pid}");
        }

        let spec = managed.spec.clone();
        let running = inner.spawn(&spec)?;
        let pid = running.pid;

        inner.processes.insert(
            name.to_owned(),
            Managed {
                spec,
                running: Some(running),
            },
        );
        Ok(pid)
    }

    /// Stops a process and returns when it has ended. Sends SIGTERM and, after a grace period,
    /// SIGKILL; with `hard`, SIGKILL at once. Does nothing if the process does not run.
    pub async fn stop(&self, name: &str, hard: bool) -> anyhow::Result<()> {
        let running = {
            let mut inner = self.lock();
            inner.managed(name)?.running.take()
        };
        let Some(mut running) = running else {
            return Ok(());
        };

        running
            .signal(if hard {
                Signal::SIGKILL
            } else {
                Signal::SIGTERM
            })
            .await;

        let ended = |status: &Status| !matches!(status, Status::Running { .. });
        if tokio::time::timeout(GRACE_PERIOD, running.status.wait_for(ended))
            .await
            .is_err()
        {
            running.signal(Signal::SIGKILL).await;
            // The task that owns the process ends with it, so this always completes.
            let _ = running.status.wait_for(ended).await;
        }

        self.lock().reaper.forget(running.pid);
        Ok(())
    }

    /// Freezes a process with SIGSTOP, and returns when all its threads have stopped. Does nothing
    /// if it does not run.
    pub async fn pause(&self, name: &str) -> anyhow::Result<()> {
        let pid = self
            .lock()
            .managed(name)?
            .running
            .as_ref()
            .map(|running| running.pid);

        self.signal(name, Signal::SIGSTOP).await?;
        let stopped = async {
            while pid.is_some_and(has_active_thread) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };

        tokio::time::timeout(PAUSE_TIMEOUT, stopped)
            .await
            .with_context(|| format!("{name} does not freeze"))
    }

    /// Continues a frozen process with SIGCONT.
    pub async fn resume(&self, name: &str) -> anyhow::Result<()> {
        self.signal(name, Signal::SIGCONT).await
    }

    async fn signal(&self, name: &str, signal: Signal) -> anyhow::Result<()> {
        let sender = self
            .lock()
            .managed(name)?
            .running
            .as_ref()
            .map(Running::signal_sender);

        if let Some(sender) = sender {
            // The channel is closed once the process has ended.
            let _ = sender.send(signal).await;
        }

        Ok(())
    }

    /// Stops all processes in parallel.
    pub async fn stop_all(&self) {
        let names: Vec<String> = self.lock().processes.keys().cloned().collect();
        let stops = names.iter().map(|name| self.stop(name, false));
        futures::future::join_all(stops).await;
        let mut tasks = std::mem::take(&mut self.lock().tasks);
        while tasks.join_next().await.is_some() {}
    }

    /// Makes the reaper remove `path` if this process dies before [`Self::dismiss_reaper`].
    pub fn remove_on_death(&self, path: PathBuf) {
        self.lock().reaper.remove_on_death(&path);
    }

    /// Ends the reaper. Call it after all processes have ended.
    pub async fn dismiss_reaper(&self) {
        let reaper = std::mem::take(&mut self.lock().reaper);
        reaper.dismiss().await;
    }

    /// The states of all processes, by name.
    pub fn statuses(&self) -> BTreeMap<String, Status> {
        self.lock()
            .processes
            .iter()
            .map(|(name, managed)| (name.clone(), managed.status()))
            .collect()
    }

    /// The state of one process.
    pub fn status(&self, name: &str) -> anyhow::Result<Status> {
        Ok(self.lock().managed(name)?.status())
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn spawn(&mut self, spec: &ProcessSpec) -> anyhow::Result<Running> {
        let (running, task) =
            Running::spawn(spec).with_context(|| format!("cannot start {}", spec.name))?;
        self.reaper.watch(running.pid, running.started);
        self.tasks.spawn(task);
        Ok(running)
    }

    fn managed(&mut self, name: &str) -> anyhow::Result<&mut Managed> {
        if !self.processes.contains_key(name) {
            let known: Vec<&str> = self.processes.keys().map(String::as_str).collect();
            bail!(
                "this lab has no process {name:?}; it has {}",
                known.join(", ")
            );
        }

        self.processes
            .get_mut(name)
            .context("the process has just been found")
    }
}

impl Managed {
    fn status(&self) -> Status {
        self.running
            .as_ref()
            .map_or(Status::Stopped, |running| running.status.borrow().clone())
    }
}

/// Whether a thread has neither stopped nor ended. False without `/proc`.
fn has_active_thread(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();

    threads
        .filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok())
        .any(|stat| {
            stat.rsplit_once(") ")
                .is_some_and(|(_, state)| state.starts_with(['R', 'S', 'D']))
        })
}
