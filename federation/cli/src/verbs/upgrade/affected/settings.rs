//! From the `agent.toml` that the chart renders to the settings of a translation. Pure.

use std::collections::BTreeSet;

use agent_inject::gateway::Exposure;
use agent_policy::{ISTIO_ROOT, Semantics};
use agent_translate::MeshSettings;
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    /// Empty for the default.
    cluster_domain: String,
    sidecars: Option<Sidecars>,
}

/// The keys that decide what the agent rejects.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Sidecars {
    root_namespaces: Vec<String>,
    semantics: Semantics,
    read_secrets: bool,
    envoy_filter_namespaces: BTreeSet<String>,
    ingress: Option<Exposure>,
}

/// `None`: the agent reads no mesh resources. They can belong to Istio then.
pub(super) fn from_config(config: &str, system: &str) -> Result<Option<MeshSettings>, String> {
    let config: Config = toml::from_str(config).map_err(|error| format!("agent.toml: {error}"))?;
    let Some(sidecars) = config.sidecars else {
        return Ok(None);
    };

    let mut root = vec![system];
    root.extend(sidecars.root_namespaces.iter().map(String::as_str));
    if sidecars.semantics == Semantics::Istio {
        root.push(ISTIO_ROOT);
    }

    Ok(Some(MeshSettings {
        cluster_domain: config.cluster_domain.parse().unwrap_or_default(),
        root: root.into_iter().flat_map(str::parse).collect(),
        ingress_namespace: if sidecars.ingress.is_some() {
            system.parse().ok()
        } else {
            None
        },
        ingress: sidecars.ingress.unwrap_or_default(),
        read_secrets: sidecars.read_secrets,
        semantics: sidecars.semantics,
        envoy_filter_namespaces: sidecars.envoy_filter_namespaces,
        ..MeshSettings::default()
    }))
}
