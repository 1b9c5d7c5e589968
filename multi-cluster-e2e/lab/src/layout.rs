//! The files of one lab, in one directory that only its owner can read.

use std::fs::{self, DirBuilder};
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

/// The longest path of a Unix socket, in bytes, without the terminating zero (`sun_path` has 108).
const MAX_SOCKET_PATH: usize = 107;
/// The longest socket name in the runtime directory: a cluster id and `.sock`.
const LONGEST_SOCKET_NAME: usize = 63 + ".sock".len();

/// Whether the lab's directory is kept when the lab ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// Keep the directory with its logs and the user's YAML.
    Yes,
    /// Remove the directory.
    No,
}

/// The paths of one lab.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    root: PathBuf,
    run: PathBuf,
    keep: Keep,
}

impl Layout {
    /// Creates the directory, or reuses that of an earlier lab: the YAML files stay as they are,
    /// and everything else is replaced. Fails if the directory contains anything else.
    pub fn create(root: &Path, keep: Keep) -> anyhow::Result<Self> {
        create_private_dir(root)?;
        let root = root
            .canonicalize()
            .with_context(|| format!("cannot resolve {}", root.display()))?;
        remove_previous_lab(&root)?;
        let run = runtime_dir(&root)?;
        create_private_dir(&run)?;
        Ok(Self { root, run, keep })
    }

    /// Creates a directory under the system's temporary directory, which is removed when the lab
    /// ends.
    pub fn temporary() -> anyhow::Result<Self> {
        let dir = std::env::temp_dir().join(format!("isthmus-lab-{:08x}", rand::random::<u32>()));
        Self::create(&dir, Keep::No)
    }

    /// The lab's directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The state file of the lab in `root`.
    pub fn state_file(root: &Path) -> PathBuf {
        root.join("lab.json")
    }

    /// The socket for commands to the running lab.
    pub fn control_socket(&self) -> PathBuf {
        self.run.join("lab.sock")
    }

    /// The socket of a cluster's agent.
    pub fn agent_socket(&self, cluster: &str) -> PathBuf {
        self.run.join(format!("{cluster}.sock"))
    }

    /// The admin socket of the Envoy with this admin address.
    pub fn envoy_socket(&self, address: SocketAddr) -> PathBuf {
        self.run.join(format!("{address}.sock"))
    }

    /// The clusterset's CA: `cert.pem` and `key.pem`.
    pub fn ca(&self) -> PathBuf {
        self.root.join("ca")
    }

    /// An operator's identity: `cert.pem`, `key.pem` and `ca.pem`.
    pub fn admin(&self) -> PathBuf {
        Self::admin_of(&self.root)
    }

    /// The operator's identity of the lab in `root`.
    pub fn admin_of(root: &Path) -> PathBuf {
        root.join("admin")
    }

    /// The directory of a federation server.
    pub fn server(&self, id: u64) -> PathBuf {
        self.root.join("servers").join(id.to_string())
    }

    /// The directory of a cluster.
    pub fn cluster(&self, id: &str) -> PathBuf {
        self.root.join("clusters").join(id)
    }

    /// The CA of a cluster, if it was issued by a shared root: `cert-chain.pem` and `ca-key.pem`.
    pub fn cluster_ca(&self, id: &str) -> PathBuf {
        self.cluster(id).join("ca")
    }

    /// The manifests of a cluster.
    pub fn manifests(&self, id: &str) -> PathBuf {
        self.cluster(id).join("manifests")
    }

    /// A Prometheus configuration that scrapes all daemons.
    pub fn prometheus(&self) -> PathBuf {
        Self::prometheus_of(&self.root)
    }

    /// The Prometheus configuration of the lab in `root`.
    pub fn prometheus_of(root: &Path) -> PathBuf {
        root.join("prometheus.yml")
    }

    /// The log file of a process.
    pub fn log(&self, process: &str) -> PathBuf {
        self.root.join("logs").join(format!("{process}.log"))
    }

    /// The paths to remove when the lab ends.
    pub fn removed_at_end(&self) -> Vec<PathBuf> {
        match self.keep {
            Keep::Yes => vec![self.run.clone()],
            Keep::No => vec![self.run.clone(), self.root.clone()],
        }
    }

    /// Whether the directory is kept when the lab ends.
    pub fn keep(&self) -> Keep {
        self.keep
    }
}

/// Creates a directory and its parents with mode 0700. Does nothing if it exists.
pub fn create_private_dir(dir: &Path) -> anyhow::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .with_context(|| format!("cannot create the directory {}", dir.display()))
}

/// Removes the files of an earlier lab in `root`, but not the user's YAML.
fn remove_previous_lab(root: &Path) -> anyhow::Result<()> {
    let entries = |dir: &Path| -> anyhow::Result<Vec<PathBuf>> {
        let listing =
            fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))?;
        Ok(listing
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .map(|e| e.path())
            .collect())
    };

    let found = entries(root)?;
    if found.is_empty() {
        return Ok(());
    }

    if !Layout::state_file(root).exists() {
        bail!(
            "{} contains files but no lab (lab.json is missing): choose an empty or new directory with --dir",
            root.display()
        );
    }

    for path in ["ca", "admin", "servers", "logs", "run"].map(|name| root.join(name)) {
        remove_all(&path)?;
    }

    let clusters = root.join("clusters");
    for cluster in if clusters.exists() {
        entries(&clusters)?
    } else {
        Vec::new()
    } {
        for path in entries(&cluster)?
            .into_iter()
            .filter(|p| !p.ends_with("manifests"))
        {
            remove_all(&path)?;
        }
    }

    Ok(())
}

/// Removes a file or directory. Does nothing if it does not exist.
pub fn remove_all(path: &Path) -> anyhow::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(meta) if meta.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => return Ok(()),
    };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}

/// The directory for sockets: inside the lab's directory, unless that path is too long for a Unix
/// socket.
fn runtime_dir(root: &Path) -> anyhow::Result<PathBuf> {
    let fits = |dir: &Path| dir.as_os_str().len() + 1 + LONGEST_SOCKET_NAME <= MAX_SOCKET_PATH;
    let inside = root.join("run");
    if fits(&inside) {
        return Ok(inside);
    }

    for base in [std::env::temp_dir(), PathBuf::from("/tmp")] {
        let dir = base.join(format!("isthmus-run-{:08x}", rand::random::<u32>()));
        if fits(&dir) {
            return Ok(dir);
        }
    }

    bail!(
        "the temporary directory has a path that is too long for Unix sockets: set TMPDIR to a shorter one"
    )
}

#[cfg(test)]
mod tests;
