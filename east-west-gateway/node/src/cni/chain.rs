//! The copy of the node's CNI configuration that has the plugin at its end. The node proxy and the
//! plugin both keep it current.
//!
//! Many CNIs rewrite their configuration at boot. So the name of the copy sorts first, and the
//! original stays unchanged.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::json;

pub(crate) const PLUGIN: &str = "isthmus-wait";
/// Beside the plugin, with a file for the UID of each pod. It has the process id of a plugin that
/// waits.
pub(crate) const PODS: &str = "isthmus-wait.d";
/// Beside the plugin, with the path of the directory of the copy.
pub(crate) const CONF_DIR: &str = "isthmus-wait.path";
pub(crate) const COPY: &str = "00-0-isthmus.conflist";
/// Earlier versions of the specification cannot chain plugins.
pub(crate) const VERSIONS: [&str; 5] = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];

/// The configuration that the runtime would use, with the plugin at its end.
///
/// `None` while the original is missing or incomplete, as during a restart of its CNI. An existing
/// copy then stays: no pod would get a network without it either.
///
/// # Errors
/// Why the node must not have a copy.
pub(crate) fn with_plugin(conf_dir: &Path) -> Result<Option<String>, String> {
    let Some(file) = original(conf_dir) else {
        return Ok(None);
    };

    let text = fs::read_to_string(&file).unwrap_or_default();
    let Some(members) = json::parts(&text) else {
        return Ok(None);
    };

    let unsupported = |reason| Err(format!("{} {reason}", file.display()));
    if file < conf_dir.join(COPY) {
        return unsupported("sorts before the copy with the plugin");
    }

    if !json::string(&text, "cniVersion").is_some_and(|version| VERSIONS.contains(&version)) {
        return unsupported("has a cniVersion that the plugin does not support");
    }

    let list = json::member(&text, "plugins").and_then(json::parts);
    let is_kept = |key: &str| {
        if list.is_some() {
            key != "\"plugins\""
        } else {
            ["\"cniVersion\"", "\"name\""].contains(&key)
        }
    };

    let kept = members.as_chunks().0.iter().filter(|[key, _]| is_kept(key));
    let kept: String = kept.map(|[key, value]| format!("{key}:{value},")).collect();
    let mut plugins = list.unwrap_or_else(|| vec![text.trim()]);

    // Multus delegates to the first other file of its directory. With the copy, it would call
    // itself.
    if plugins
        .iter()
        .any(|plugin| json::string(plugin, "type").is_some_and(|name| name.starts_with("multus")))
    {
        return unsupported("belongs to Multus");
    }

    // Another chained CNI can have made its configuration from the copy.
    plugins.retain(|plugin| json::string(plugin, "type") != Some(PLUGIN));
    Ok(Some(format!(
        r#"{{{kept}"plugins":[{},{{"type":"{PLUGIN}"}}]}}"#,
        plugins.join(",")
    )))
}

fn original(conf_dir: &Path) -> Option<PathBuf> {
    let is_config = |file: &PathBuf| {
        !file.ends_with(COPY)
            && !file.is_dir()
            && file
                .extension()
                .is_some_and(|end| end == "conf" || end == "conflist" || end == "json")
    };

    fs::read_dir(conf_dir)
        .ok()?
        .flatten()
        .map(|entry| entry.path())
        .filter(is_config)
        .min()
}

/// Replaces the copy atomically, unless it has this content.
pub(crate) fn write(conf_dir: &Path, config: &str) -> io::Result<()> {
    let copy = conf_dir.join(COPY);
    let temporary = conf_dir.join(format!(".isthmus.{}.tmp", std::process::id()));
    if fs::read_to_string(&copy).is_ok_and(|known| known == config) {
        return Ok(());
    }

    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;

    let written = file
        .write_all(config.as_bytes())
        .and_then(|()| file.sync_all());
    written
        .and_then(|()| fs::rename(&temporary, copy))
        .inspect_err(|_| drop(fs::remove_file(&temporary)))
}

pub(crate) fn remove(conf_dir: &Path) -> io::Result<()> {
    let copy = conf_dir.join(COPY);
    if copy.exists() {
        fs::remove_file(copy)
    } else {
        Ok(())
    }
}
