//! The internal addresses of the local east-west gateways.
//!
//! They are saved, so that a restart during an outage of the API server does not disconnect the
//! clusters behind NAT.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_imports::LocalPaths;
use federation_kit::daemon::Process;
use federation_kit::state_file::{Format, StateFile};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::Planner;
use crate::config::Config;
use crate::storage::data_dir::MAX_FILE_BYTES;

/// Release 0.5 ignores this form after a rollback, and lists the gateways again.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(from = "AnyRelease")]
struct Saved {
    addresses: Vec<SocketAddr>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum AnyRelease {
    /// Release 0.5 and earlier releases have saved only the list.
    List(Vec<SocketAddr>),
    Object {
        addresses: Vec<SocketAddr>,
    },
}

impl From<AnyRelease> for Saved {
    fn from(saved: AnyRelease) -> Self {
        let (AnyRelease::List(addresses) | AnyRelease::Object { addresses }) = saved;
        Self { addresses }
    }
}

fn file(data_dir: &Path) -> StateFile<Saved> {
    let path = data_dir.join("internal-gateways.json");
    StateFile::new(path, MAX_FILE_BYTES, Format::json_object())
}

/// Starts to save the addresses that are sent to the returned channel.
pub(crate) fn save_local_paths(
    config: &Config,
    process: &Process,
) -> watch::Sender<Vec<SocketAddr>> {
    let (listed, changes) = watch::channel(Vec::new());
    let saving = file(&config.data_dir).save_changes(
        changes,
        |addresses| Some(Saved { addresses }),
        Duration::ZERO,
        process.drain.clone(),
    );
    process
        .tasks
        .spawn("addresses of the local gateways", saving);
    listed
}

/// The paths at the start. Blocking.
pub(crate) fn saved_local_paths(config: &Config) -> LocalPaths {
    let connectivity = &config.connectivity;
    let mut internal_addresses = connectivity.internal_gateways.clone();
    if connectivity.internal_port.is_some() {
        let saved = file(&config.data_dir).load_or_log().unwrap_or_default();
        internal_addresses.extend(saved.addresses);
    }

    LocalPaths {
        internal_addresses,
        uses_http_proxy: connectivity.http_proxy.is_some(),
    }
}

impl Planner {
    /// Follows the gateways that the API server lists. Returns whether they changed.
    pub(super) fn update_local_paths(&mut self) -> bool {
        let connectivity = &self.config.connectivity;
        let pods = self
            .kubernetes
            .as_ref()
            .and_then(|kubernetes| kubernetes.gateway_pods());
        let Some((pods, port)) = pods.zip(connectivity.internal_port) else {
            return false;
        };

        let listed: Vec<_> = pods
            .into_iter()
            .map(|ip| SocketAddr::new(ip, port.get()))
            .collect();

        let addresses = connectivity
            .internal_gateways
            .iter()
            .chain(&listed)
            .copied()
            .collect();
        if self.plan_config.paths.internal_addresses == addresses {
            return false;
        }

        Arc::make_mut(&mut self.plan_config)
            .paths
            .internal_addresses = addresses;

        self.listed_gateways.send_replace(listed);
        true
    }
}

#[cfg(test)]
mod tests {
    use federation_kit::state_file::json_version;

    use super::*;

    #[test]
    fn list_of_release_0_5_is_read_and_saved_with_a_version() {
        let directory = tempfile::tempdir().unwrap();
        let file = file(directory.path());
        std::fs::write(file.path(), r#"["10.0.0.1:15444"]"#).unwrap();

        file.save(&file.load().unwrap().unwrap()).unwrap();
        assert_eq!(json_version(&std::fs::read(file.path()).unwrap()), Some(1));
        let saved = file.load().unwrap().unwrap();
        assert_eq!(saved.addresses, ["10.0.0.1:15444".parse().unwrap()]);
    }
}
