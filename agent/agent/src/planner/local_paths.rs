//! The internal addresses of the local east-west gateways.
//!
//! They are saved, so that a restart during an outage of the API server does not disconnect the
//! clusters behind NAT.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use agent_imports::LocalPaths;
use federation_kit::exit::chain;

use super::Planner;
use crate::config::Config;
use crate::storage::data_dir::{read_json, save_json};

fn file(config: &Config) -> PathBuf {
    config.data_dir.join("internal-gateways.json")
}

/// The paths at the start. Blocking.
pub(crate) fn saved_local_paths(config: &Config) -> LocalPaths {
    let connectivity = &config.connectivity;
    let mut internal_addresses = connectivity.internal_gateways.clone();
    if connectivity.internal_port.is_some() {
        match read_json::<Vec<SocketAddr>>(&file(config)) {
            Ok(saved) => internal_addresses.extend(saved.into_iter().flatten()),
            Err(error) => {
                tracing::warn!(error = %chain(&error), "ignoring the saved addresses of the local gateways")
            }
        }
    }

    LocalPaths {
        internal_addresses,
        uses_http_proxy: connectivity.http_proxy.is_some(),
    }
}

impl Planner {
    /// Follows the gateways that the API server lists. Returns whether they changed.
    pub(super) async fn update_local_paths(&mut self) -> bool {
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

        save_json(
            file(&self.config),
            listed,
            "addresses of the local gateways",
        )
        .await;
        true
    }
}
