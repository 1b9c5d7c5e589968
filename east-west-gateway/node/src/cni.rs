//! Holds the pods that joined while they were running, when a reboot gives them a network namespace without rules. They lack the init container,
//! so a CNI plugin does its work. The plugin is active only while the node has such a pod.
//!
//! Many CNIs rewrite their configuration at boot. So the plugin is in a copy whose name sorts first, and the original stays unchanged.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use agent_inject::ambient::rules;
use federation_kit::files::update;
use federation_kit::netns::Network;
use serde::Deserialize;
use serde_json::{Value, json};

const PLUGIN: &str = "isthmus-wait";
/// Beside the plugin, with a file for the UID of each pod. It has the process id of a plugin that waits.
const PODS: &str = "isthmus-wait.d";
const COPY: &str = "00-0-isthmus.conflist";

/// The CNI directories of the node.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cni {
    conf_dir: PathBuf,
    bin_dir: PathBuf,
}

impl Cni {
    /// Holds exactly these pods, and lets those that wait continue without connections.
    pub(crate) fn hold(&self, uids: &BTreeSet<&str>, node: &Network) -> io::Result<()> {
        // A plugin that cannot run would keep all pods of the node from starting.
        if !uids.is_empty() && fs::symlink_metadata("/proc/1/root/bin/sh").is_err() {
            return Err(io::Error::other("the node has no /bin/sh"));
        }
        self.install(uids)?;
        for uid in uids {
            let file = self.bin_dir.join(PODS).join(uid);
            if let Some(network) = waiting_network(&file, uid).filter(|network| network.id != node.id) {
                network.nft(&rules::hold()).map_err(io::Error::other)?;
                fs::write(file, "")?;
            }
        }
        Ok(())
    }

    fn install(&self, uids: &BTreeSet<&str>) -> io::Result<()> {
        let (pods, copy) = (self.bin_dir.join(PODS), self.conf_dir.join(COPY));
        for entry in fs::read_dir(&pods).into_iter().flatten().flatten() {
            if !uids.contains(&*entry.file_name().to_string_lossy()) {
                fs::remove_file(entry.path())?;
            }
        }
        // The plugin stays, because the runtime calls it when pods end.
        if uids.is_empty() {
            return if copy.exists() { fs::remove_file(copy) } else { Ok(()) };
        }
        let config = self.with_plugin()?;
        fs::create_dir_all(&pods)?;
        for file in uids.iter().map(|uid| pods.join(uid)).filter(|file| !file.exists()) {
            update(&file, "", 0o600)?;
        }
        update(&self.bin_dir.join(PLUGIN), include_str!("cni/plugin.sh"), 0o755)?;
        update(&copy, &config.to_string(), 0o600)
    }

    /// The configuration that the runtime would use, with the plugin at its end.
    fn with_plugin(&self) -> io::Result<Value> {
        let files = fs::read_dir(&self.conf_dir)?.flatten().map(|entry| entry.path());
        let is_config = |file: &PathBuf| {
            !file.ends_with(COPY)
                && file.extension().is_some_and(|end| end == "conf" || end == "conflist" || end == "json")
        };
        let first = files.filter(is_config).min().filter(|first| *first > self.conf_dir.join(COPY));
        let first = first.ok_or_else(|| {
            io::Error::other(format!(
                "the first file in ambient.cni.confDir is missing, or sorts before {COPY}"
            ))
        })?;
        let mut config: Value = serde_json::from_slice(&fs::read(first)?)?;
        if config.get("plugins").is_none() {
            config = json!({"cniVersion": config.get("cniVersion"), "name": config.get("name"), "plugins": [config]});
        }
        let is_installed = |plugin: &Value| {
            plugin
                .get("type")
                .and_then(Value::as_str)
                .is_some_and(|name| self.bin_dir.join(name).symlink_metadata().is_ok())
        };
        let plugins = config
            .get_mut("plugins")
            .and_then(Value::as_array_mut)
            .filter(|plugins| plugins.iter().any(is_installed));
        plugins
            .ok_or_else(|| io::Error::other("ambient.cni.binDir lacks the plugins of the node"))?
            .push(json!({"type": PLUGIN}));
        Ok(config)
    }
}

/// After a timeout or a reboot, the process id can belong to another program.
fn waiting_network(file: &Path, uid: &str) -> Option<Network> {
    let process =
        Path::new("/proc").join(fs::read_to_string(file).ok()?.trim().parse::<u32>().ok()?.to_string());
    let environment = fs::read(process.join("environ")).ok()?;
    String::from_utf8_lossy(&environment)
        .contains(&format!("K8S_POD_UID={uid}"))
        .then(|| Network::at(process.join("fd/3")).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_follows_the_original_while_a_pod_needs_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        let cni = Cni { conf_dir: path(""), bin_dir: path("") };
        let plugins =
            || serde_json::from_slice::<Value>(&fs::read(path(COPY)).unwrap()).unwrap()["plugins"].clone();

        fs::write(path("10-a.conflist"), r#"{"plugins": [{"type": "ptp"}]}"#).unwrap();
        assert!(cni.install(&["a"].into()).unwrap_err().to_string().contains("binDir"));
        assert!(!path(COPY).exists());

        fs::write(path("ptp"), "").unwrap();
        cni.install(&["a"].into()).unwrap();
        assert_eq!(plugins(), json!([{"type": "ptp"}, {"type": PLUGIN}]));

        fs::write(path("05-b.conf"), r#"{"type": "ptp", "mtu": 1400}"#).unwrap();
        cni.install(&["b"].into()).unwrap();
        assert_eq!(plugins(), json!([{"type": "ptp", "mtu": 1400}, {"type": PLUGIN}]));
        assert_eq!(["a", "b"].map(|uid| path(PODS).join(uid).exists()), [false, true]);

        cni.install(&[].into()).unwrap();
        assert!(!path(COPY).exists());
    }
}
