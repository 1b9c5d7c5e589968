//! `lab.json`: the addresses and processes of a lab, for the other commands and for scripts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};

use crate::layout::Layout;
use crate::process::Status;
use crate::topology::Topology;

/// The file version that this program writes and reads.
const VERSION: u32 = 1;

/// The content of `lab.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabState {
    /// The file version.
    pub version: u32,
    /// The pid of the lab's own process.
    pub supervisor: u32,
    /// The control socket.
    pub control: PathBuf,
    /// The lab's directory.
    pub dir: PathBuf,
    /// Whether the directory is removed when the lab ends.
    pub removed_at_end: bool,
    /// The addresses of all daemons.
    pub topology: Topology,
    /// The processes, by name.
    pub processes: BTreeMap<String, ProcessState>,
}

/// The state of one process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessState {
    /// Whether it runs.
    #[serde(flatten)]
    pub status: Status,
    /// Its log file.
    pub log: PathBuf,
}

impl LabState {
    /// Creates a state with the current file version.
    pub fn new(
        layout: &Layout,
        removed_at_end: bool,
        topology: &Topology,
        processes: BTreeMap<String, ProcessState>,
    ) -> Self {
        Self {
            version: VERSION,
            supervisor: std::process::id(),
            control: layout.control_socket(),
            dir: layout.root().to_owned(),
            removed_at_end,
            topology: topology.clone(),
            processes,
        }
    }

    /// The lab's directory.
    pub fn root(&self) -> &Path {
        &self.dir
    }

    /// Reads the state of the lab in `dir`.
    pub fn read(dir: &Path) -> anyhow::Result<Self> {
        let path = Layout::state_file(dir);
        let text = std::fs::read_to_string(&path).with_context(|| {
            format!(
                "there is no lab in {}: start one with `isthmus-lab up`, or select another with --dir",
                dir.display()
            )
        })?;

        let state: Self = serde_json::from_str(&text)
            .with_context(|| format!("cannot parse {}", path.display()))?;
        if state.version != VERSION {
            bail!(
                "{} has version {}, but this isthmus-lab needs {VERSION}: start the lab again",
                path.display(),
                state.version
            );
        }

        Ok(state)
    }

    /// Writes the state file, atomically.
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)?;
        write_atomically(&Layout::state_file(dir), text.as_bytes())
    }
}

/// Replaces a file atomically, by rename, so that no reader sees a partial file.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let name = path
        .file_name()
        .context("the path has no file name")?
        .to_string_lossy();

    // The temporary file is hidden and has another extension, so that directory watchers ignore it.
    let temporary = path.with_file_name(format!(".{name}.{:08x}~", rand::random::<u32>()));
    std::fs::write(&temporary, bytes)
        .and_then(|()| std::fs::rename(&temporary, path))
        .with_context(|| format!("cannot write {}", path.display()))
}
