//! A program whose resource usage is compared.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use multi_cluster_e2e_lab::process::proc_stat::{ProcStat, resident_kib};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

/// A running program. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Program(Child);

impl Program {
    /// Starts a program without output.
    pub(crate) fn start(command: &mut Command) -> std::io::Result<Self> {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .map(Self)
    }

    /// The same for a program of another project. `None` if it is not installed.
    pub(crate) fn start_peer(command: &mut Command) -> anyhow::Result<Option<Self>> {
        let name = command.as_std().get_program().display().to_string();
        match Self::start(command) {
            Ok(program) => Ok(Some(program)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                eprintln!("{name} is not installed, so there is no comparison with it");
                Ok(None)
            }
            Err(error) => Err(error).context(format!("cannot start {name}")),
        }
    }

    /// The CPU time that it has used.
    pub(crate) fn cpu(&self) -> anyhow::Result<Duration> {
        Ok(ProcStat::read(self.pid())
            .context("the program has ended")?
            .cpu)
    }

    /// The same for its present threads, in nanoseconds instead of ticks of 10 ms.
    pub(crate) fn exact_cpu(&self) -> anyhow::Result<Duration> {
        let mut total = Duration::ZERO;
        for thread in std::fs::read_dir(format!("/proc/{}/task", self.pid()))? {
            let stat = std::fs::read_to_string(thread?.path().join("schedstat"))?;
            let (nanos, _) = stat.split_once(' ').context("invalid schedstat")?;
            total += Duration::from_nanos(nanos.parse()?);
        }
        Ok(total)
    }

    /// The largest CPU time of one of its threads.
    pub(crate) fn busiest_thread(&self) -> anyhow::Result<Duration> {
        let mut longest = Duration::ZERO;
        for thread in std::fs::read_dir(format!("/proc/{}/task", self.pid()))? {
            let stat = std::fs::read_to_string(thread?.path().join("stat"))?;
            longest = longest.max(
                ProcStat::parse(&stat)
                    .context("a thread has invalid statistics")?
                    .cpu,
            );
        }
        Ok(longest)
    }

    /// Its memory in bytes.
    pub(crate) fn memory(&self) -> f64 {
        resident_kib(self.pid()).map_or(f64::NAN, |kib| kib as f64 * 1_024.0)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id().unwrap_or_default()
    }
}

/// An address that no program uses yet.
pub(crate) async fn unused_address() -> std::io::Result<SocketAddr> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await?
        .local_addr()
}

/// The median of measurements.
pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}
