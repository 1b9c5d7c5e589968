//! Holds the pods that joined while they were running, when a reboot gives them a network namespace
//! without rules. They lack the init container, so a CNI plugin does its work.
//!
//! A chained plugin that fails stops all new pods of the node. So it is chained only while the node
//! has such a pod, and while it passes its test.

mod binary;
mod chain;
mod containerd;
mod json;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_inject::ambient::rules;
use federation_kit::files::update;
use federation_kit::netns::{self, Network};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use serde::Deserialize;

use self::chain::{CONF_DIR, COPY, PLUGIN, PODS};
pub(crate) use self::containerd::Containerd;

/// Time between two executions of the plugin, and between two attempts to keep a copy that Cilium
/// renames.
const RETEST: Duration = Duration::from_secs(10);

const CHECK_DIRECTORIES: &str =
    "set ambient.cni.confDir and ambient.cni.binDir to the directories of the container runtime";
const DISABLE: &str = "set ambient.cni.enabled=false, and replace pods after they have joined";

/// The CNI directories, as paths of the node.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cni {
    conf_dir: PathBuf,
    bin_dir: PathBuf,
}

#[derive(Debug)]
pub(crate) struct Plugin {
    cni: Cni,
    /// The root directory of the node. With volumes instead, a missing directory would keep the
    /// node proxy from starting.
    root: PathBuf,
    containerd: Containerd,
    /// The last installation, and its result.
    installed: Option<(Instant, Result<(), String>)>,
    /// When Cilium had renamed the copy.
    renamed_at: Option<Instant>,
}

impl Plugin {
    pub(crate) fn new(cni: Cni, root: PathBuf, containerd: Containerd) -> Self {
        Self {
            cni,
            root,
            containerd,
            installed: None,
            renamed_at: None,
        }
    }

    /// Holds exactly these pods, and lets those that wait continue without connections.
    ///
    /// # Errors
    /// Why the plugin does not work, with the next step.
    pub(crate) fn hold(&mut self, uids: &BTreeSet<&str>, node: &Network) -> Result<(), String> {
        self.containerd.refresh();

        let root = self.root.clone();
        let pods = self.cni.bin_dir.join(PODS);
        let (result, waiting) = netns::in_root(&root, || {
            let waiting = uids
                .iter()
                .filter_map(|uid| Some((uid, waiting_network(&pods.join(uid), uid)?)));
            Ok((self.update(uids), waiting.collect::<Vec<_>>()))
        })
        .map_err(|error| {
            format!("no access to the files of the node: {error}; allow SYS_CHROOT, or {DISABLE}")
        })?;

        for (uid, network) in waiting
            .into_iter()
            .filter(|(_, network)| network.id != node.id)
        {
            network.nft(&rules::hold())?;
            netns::in_root(&root, || fs::write(pods.join(uid), ""))
                .map_err(|error| self.bin_dir_error(error))?;
        }

        result
    }

    fn update(&mut self, uids: &BTreeSet<&str>) -> Result<(), String> {
        let conf_dir = &self.cni.conf_dir.clone();
        if fs::remove_file(conf_dir.join(format!("{COPY}.cilium_bak"))).is_ok() {
            self.renamed_at = Some(Instant::now());
        }

        let was_renamed_within = |time| self.renamed_at.is_some_and(|at| at.elapsed() < time);

        // The failure outlasts the pause, so that it does not end with each attempt.
        let is_paused = was_renamed_within(RETEST);
        let is_exclusive = was_renamed_within(RETEST * 2);
        let config = self.prepare(uids);

        let written = match &config {
            // The plugin stays, because the runtime calls it when pods end.
            _ if uids.is_empty() || is_paused => chain::remove(conf_dir),
            Ok(Some(config)) if !self.containerd.is_pending() => chain::write(conf_dir, config),
            // An existing copy stays.
            Ok(_) => Ok(()),
            Err(_) => chain::remove(conf_dir),
        };

        config?.ok_or_else(|| {
            format!(
                "{} has no CNI configuration; {CHECK_DIRECTORIES}",
                conf_dir.display()
            )
        })?;

        written.map_err(|error| {
            format!("cannot write to {}: {error}; {DISABLE}", conf_dir.display())
        })?;
        if self.containerd.is_pending() {
            return Err("containerd does not answer; read its log on the node".to_owned());
        }

        if is_exclusive {
            return Err(format!(
                "Cilium renames {COPY}; set cni.exclusive=false in Cilium, or {DISABLE}"
            ));
        }

        Ok(())
    }

    /// Does all that must precede the copy, and returns its content as [`chain::with_plugin`] does.
    fn prepare(&mut self, uids: &BTreeSet<&str>) -> Result<Option<String>, String> {
        self.containerd
            .directories
            .as_ref()
            .map_or(Ok(()), |used| used.compare(&self.cni))?;
        self.install()?;
        self.list(uids).map_err(|error| self.bin_dir_error(error))?;

        let Cni { conf_dir, bin_dir } = &self.cni;
        let config = chain::with_plugin(conf_dir).map_err(|cause| format!("{cause}; {DISABLE}"))?;

        // The runtime would not find the plugin in a directory that it does not search.
        let plugins = config
            .as_deref()
            .and_then(|config| json::parts(json::member(config, "plugins")?));

        for plugin in plugins.into_iter().flatten() {
            let name = json::string(plugin, "type").unwrap_or_default();
            if !bin_dir.join(name).is_file() {
                return Err(format!(
                    "{} lacks the plugin {name:?} of the node; {CHECK_DIRECTORIES}",
                    bin_dir.display()
                ));
            }
        }

        // A copy that outlasts the plugin would also keep the node proxy from starting.
        let is_volatile = |directory: &&PathBuf| {
            statfs(*directory).is_ok_and(|it| it.filesystem_type() == TMPFS_MAGIC)
        };

        match [conf_dir, bin_dir].into_iter().find(is_volatile) {
            Some(directory) => Err(format!(
                "a reboot empties {}; {DISABLE}",
                directory.display()
            )),
            None => Ok(config),
        }
    }

    fn install(&mut self) -> Result<(), String> {
        let Cni { conf_dir, bin_dir } = &self.cni;
        if !bin_dir.is_dir() {
            return Err(format!(
                "{} does not exist; {CHECK_DIRECTORIES}",
                bin_dir.display()
            ));
        }

        let plugin = bin_dir.join(PLUGIN);
        if let Some((at, result)) = &self.installed
            && at.elapsed() < RETEST
            && (result.is_err() || plugin.exists())
        {
            return result.clone();
        }

        let result = binary::install(&plugin)
            .and_then(|()| update(&bin_dir.join(CONF_DIR), &conf_dir.to_string_lossy(), 0o600))
            .map_err(|error| self.bin_dir_error(error));
        self.installed.insert((Instant::now(), result)).1.clone()
    }

    fn list(&self, uids: &BTreeSet<&str>) -> io::Result<()> {
        let pods = self.cni.bin_dir.join(PODS);
        fs::create_dir_all(&pods)?;

        for entry in fs::read_dir(&pods)?.flatten() {
            if !uids.contains(&*entry.file_name().to_string_lossy()) {
                fs::remove_file(entry.path())?;
            }
        }

        let mut missing = uids
            .iter()
            .map(|uid| pods.join(uid))
            .filter(|file| !file.exists());
        missing.try_for_each(|file| update(&file, "", 0o600))
    }

    fn bin_dir_error(&self, error: io::Error) -> String {
        format!(
            "{error}; make {} writable and executable, or {DISABLE}",
            self.cni.bin_dir.display()
        )
    }
}

/// After a timeout or a reboot, the process id can belong to another program.
fn waiting_network(file: &Path, uid: &str) -> Option<Network> {
    let process: u32 = fs::read_to_string(file).ok()?.trim().parse().ok()?;
    let environment = fs::read(format!("/proc/{process}/environ")).ok()?;
    let environment = String::from_utf8_lossy(&environment);
    if !environment.contains(&format!("K8S_POD_UID={uid}")) {
        return None;
    }

    let path = environment
        .split('\0')
        .find_map(|variable| variable.strip_prefix("CNI_NETNS="))?;
    Network::at(path.into()).ok()
}
