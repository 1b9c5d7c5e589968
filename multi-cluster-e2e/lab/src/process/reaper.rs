//! A helper process that cleans up when the lab is killed.
//!
//! It reads commands from a pipe: which processes and directories belong to the lab. If the pipe
//! closes without `dismiss`, the lab is dead, and the reaper kills the processes and removes the
//! directories. It compares start times, so it never kills a process that reuses a pid.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::proc_stat::is_alive;
use crate::layout::remove_all;

/// How long killed processes may take to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two checks whether they have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The lab's side. The default value has no process and does nothing.
#[derive(Debug, Default)]
pub struct Reaper {
    running: Option<(Child, ChildStdin)>,
}

impl Reaper {
    /// Starts `isthmus-lab reaper` from `program`.
    pub fn start(program: &Path) -> anyhow::Result<Self> {
        let mut child = Command::new(program)
            .arg("reaper")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {} reaper", program.display()))?;

        let pipe = child.stdin.take().context("the reaper has no pipe")?;
        Ok(Self {
            running: Some((child, pipe)),
        })
    }

    pub(super) fn watch(&mut self, pid: u32, started: u64) {
        self.send(format!("watch {pid} {started}\n").as_bytes());
    }

    pub(super) fn forget(&mut self, pid: u32) {
        self.send(format!("forget {pid}\n").as_bytes());
    }

    pub(super) fn remove_on_death(&mut self, path: &Path) {
        self.send(&[b"remove ", path.as_os_str().as_bytes(), b"\n"].concat());
    }

    /// Tells the reaper that nothing is left to clean up, and waits until it has ended.
    pub(super) async fn dismiss(mut self) {
        self.send(b"dismiss\n");
        if let Some((mut child, pipe)) = self.running.take() {
            drop(pipe);
            // The reaper ends at once. The result is lost only if the runtime panics.
            let _ = tokio::task::spawn_blocking(move || child.wait()).await;
        }
    }

    /// Errors are ignored: if the reaper was killed, the lab works without it.
    fn send(&mut self, line: &[u8]) {
        if let Some((_, pipe)) = &mut self.running {
            let _ = pipe.write_all(line).and_then(|()| pipe.flush());
        }
    }
}

impl Drop for Reaper {
    /// Waits while the reaper cleans up, which takes milliseconds, so that a failed test or an
    /// interrupted start leaves nothing behind.
    fn drop(&mut self) {
        if let Some((mut child, pipe)) = self.running.take() {
            drop(pipe);
            // A destructor cannot report errors.
            let _ = child.wait();
        }
    }
}

/// The reaper's side: returns when the lab has dismissed it, or has died and is cleaned up.
pub fn serve(commands: impl BufRead) {
    let mut leftovers = Leftovers::default();
    for line in commands.split(b'\n') {
        match line {
            Ok(line) => leftovers.update(&line),
            Err(_) => break,
        }
    }
    leftovers.remove();
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Leftovers {
    processes: BTreeMap<u32, u64>,
    paths: BTreeSet<PathBuf>,
}

impl Leftovers {
    fn update(&mut self, line: &[u8]) {
        if let Some(path) = line.strip_prefix(b"remove ") {
            self.paths
                .insert(PathBuf::from(std::ffi::OsStr::from_bytes(path)));
            return;
        }

        let text = String::from_utf8_lossy(line);
        let parts: Vec<&str> = text.split(' ').collect();

        match parts.as_slice() {
            ["watch", pid, started] => {
                if let (Ok(pid), Ok(started)) = (pid.parse(), started.parse()) {
                    self.processes.insert(pid, started);
                }
            }
            ["forget", pid] => {
                if let Ok(pid) = pid.parse::<u32>() {
                    self.processes.remove(&pid);
                }
            }
            ["dismiss"] => *self = Self::default(),
            _ => {}
        }
    }

    fn remove(&self) {
        for (pid, _) in self.running() {
            if let Ok(pid) = i32::try_from(*pid) {
                // Fails only if the process has just ended.
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
        }

        // A dying process may still write files, so directories are removed after all processes
        // have ended.
        let started_at = Instant::now();
        while self.running().next().is_some() && started_at.elapsed() < KILL_TIMEOUT {
            std::thread::park_timeout(POLL_INTERVAL);
        }

        for path in &self.paths {
            // There is no process left that could report an error.
            let _ = remove_all(path);
        }
    }

    fn running(&self) -> impl Iterator<Item = (&u32, &u64)> {
        self.processes
            .iter()
            .filter(|(pid, started)| is_alive(**pid, **started))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::proc_stat::ProcStat;

    fn sleeper() -> (Child, u32, u64) {
        let child = Command::new("sleep").arg("600").spawn().unwrap();
        let pid = child.id();
        let started = ProcStat::read(pid).unwrap().started;
        (child, pid, started)
    }

    #[test]
    fn kills_processes_and_removes_directories_of_dead_lab() {
        let (mut child, pid, started) = sleeper();
        let dir = tempfile::tempdir().unwrap();
        let run_dir = dir.path().join("run");
        std::fs::create_dir(&run_dir).unwrap();
        serve(format!("watch {pid} {started}\nremove {}\n", run_dir.display()).as_bytes());
        assert!(!child.wait().unwrap().success());
        assert!(!run_dir.exists());
    }

    #[test]
    fn spares_forgotten_processes_reused_pids_and_dismissed_labs() {
        let (mut child, pid, started) = sleeper();
        serve(format!("watch {pid} {started}\nforget {pid}\n").as_bytes());
        serve(format!("watch {pid} {}\n", started + 1).as_bytes());
        serve(format!("watch {pid} {started}\ndismiss\n").as_bytes());
        serve(b"watch x y\nnonsense\n\xff\xfe\n".as_slice());
        assert!(is_alive(pid, started));
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
