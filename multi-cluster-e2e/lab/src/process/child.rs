//! One child process and the task that owns it.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};

use super::proc_stat::ProcStat;

/// Not inherited: a cluster without an inbound address would send the lab's traffic to the
/// machine's HTTP proxy.
const PROXY_VARIABLES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"];

/// What to run.
#[derive(Debug, Clone)]
pub struct ProcessSpec {
    /// The process name, unique in the lab.
    pub name: String,
    pub program: PathBuf,
    /// Its arguments.
    pub args: Vec<OsString>,
    /// The file to which its output is appended.
    pub log: PathBuf,
}

/// The state of a process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "state")]
pub enum Status {
    /// The process runs.
    Running {
        pid: u32,
        /// Start time, in ticks since boot.
        started: u64,
    },
    /// The lab stopped it.
    Stopped,
    /// It exited without a stop request.
    Exited {
        /// `exit status: 70`, or the signal that ended it.
        how: String,
    },
}

impl Status {
    /// The pid, while the process runs.
    pub fn pid(&self) -> Option<u32> {
        match self {
            Self::Running { pid, .. } => Some(*pid),
            Self::Stopped | Self::Exited { .. } => None,
        }
    }
}

/// A started process. Signals go through the task that owns the child, so that they cannot reach a
/// reused pid.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) pid: u32,
    pub(super) started: u64,
    pub(super) status: watch::Receiver<Status>,
    signals: mpsc::Sender<Signal>,
}

impl Running {
    /// Starts a process. The returned future owns it and completes when it has ended.
    pub(super) fn spawn(
        spec: &ProcessSpec,
    ) -> anyhow::Result<(Self, impl Future<Output = ()> + Send + use<>)> {
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&spec.log)
            .with_context(|| format!("cannot open the log {}", spec.log.display()))?;

        let mut command = Command::new(&spec.program);
        for variable in PROXY_VARIABLES {
            command.env_remove(variable);
        }

        let child = command
            .args(&spec.args)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {}", spec.program.display()))?;

        let pid = child
            .id()
            .context("the process ended before it had an id")?;
        let started = ProcStat::read(pid).map_or(0, |stat| stat.started);
        let (status_sender, status) = watch::channel(Status::Running { pid, started });
        let (signals, signal_receiver) = mpsc::channel(4);

        Ok((
            Self {
                pid,
                started,
                status,
                signals,
            },
            supervise(child, signal_receiver, status_sender),
        ))
    }

    /// Sends a signal, unless the process has ended.
    pub(super) async fn signal(&self, signal: Signal) {
        // The channel is closed once the process has ended.
        let _ = self.signals.send(signal).await;
    }

    /// A sender for signals that does not borrow from this value.
    pub(super) fn signal_sender(&self) -> mpsc::Sender<Signal> {
        self.signals.clone()
    }
}

async fn supervise(
    mut child: Child,
    mut signals: mpsc::Receiver<Signal>,
    status: watch::Sender<Status>,
) {
    let mut stop_requested = false;
    loop {
        tokio::select! {
            ended = child.wait() => {
                let how = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
                status.send_replace(if stop_requested { Status::Stopped } else { Status::Exited { how } });
                return;
            }
            Some(signal) = signals.recv() => {
                stop_requested |= matches!(signal, Signal::SIGTERM | Signal::SIGKILL);
                if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
                    // Fails only if the process has just ended, which `wait` is about to report.
                    let _ = kill(Pid::from_raw(pid), signal);
                }
            }
        }
    }
}
