//! The network namespaces of pods.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use nix::sched::{CloneFlags, setns};

/// The number of a network namespace.
pub(super) type NetworkId = u64;

/// An open network namespace.
#[derive(Debug)]
pub(super) struct Network {
    pub(super) id: NetworkId,
    file: File,
}

/// Reads the number of the node's own network namespace. Its connections must never be redirected.
///
/// # Errors
/// If this process has no access to the processes of the node.
pub(super) fn of_node() -> io::Result<NetworkId> {
    Network::open(Path::new("/proc/1")).map(|network| network.id)
}

impl Network {
    fn open(process: &Path) -> io::Result<Self> {
        let file = File::open(process.join("ns/net"))?;
        Ok(Self { id: file.metadata()?.ino(), file })
    }

    /// Runs `nft` in this namespace.
    ///
    /// # Errors
    /// With its output if it fails.
    pub(super) fn nft(self, rules: &str) -> Result<(), String> {
        let run = || {
            setns(&self.file, CloneFlags::CLONE_NEWNET)?;
            Command::new("nft").arg(rules).output()
        };
        // Only this thread enters the namespace. `nft` inherits it.
        let output = std::thread::scope(|scope| scope.spawn(run).join());
        match output {
            Ok(Ok(output)) if output.status.success() => Ok(()),
            Ok(Ok(output)) => Err(format!("nft: {}", String::from_utf8_lossy(&output.stderr).trim())),
            Ok(Err(error)) => Err(format!("cannot run nft in the network namespace: {error}")),
            Err(_) => Err("the thread for nft failed".to_owned()),
        }
    }
}

/// Finds the network namespaces of pods by the control groups of their processes. The first process of a pod holds its
/// namespace, and runs before its containers.
pub(super) fn find<'a>(uids: impl Iterator<Item = &'a String>, node: NetworkId) -> BTreeMap<String, Network> {
    // The names of control groups have `-` or `_`, depending on the kubelet's cgroup driver.
    let mut wanted: Vec<_> =
        uids.map(|uid| (uid, [format!("pod{uid}"), format!("pod{}", uid.replace('-', "_"))])).collect();
    let mut found = BTreeMap::new();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    for process in processes.map(|entry| entry.path()) {
        let Ok(groups) = fs::read_to_string(process.join("cgroup")) else { continue };
        let Some(index) = wanted.iter().position(|(_, names)| names.iter().any(|name| groups.contains(name)))
        else {
            continue;
        };
        // If the process has ended, its number may belong to another one.
        let network = Network::open(&process).ok().filter(|network| network.id != node);
        let network =
            network.filter(|_| fs::read_to_string(process.join("cgroup")).is_ok_and(|now| now == groups));
        if let Some(network) = network {
            found.insert(wanted.swap_remove(index).0.clone(), network);
        }
    }
    found
}
