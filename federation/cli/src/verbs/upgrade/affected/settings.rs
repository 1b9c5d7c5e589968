//! From the `agent.toml` that the chart renders to the settings of a translation. Pure.

use std::collections::BTreeSet;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_inject::ambient::DEFAULT_NODE_NAMESPACE;
use agent_inject::gateway::Exposure;
use agent_objects::service_labels::ExportByLabel;
use agent_policy::{ISTIO_ROOT, Semantics};
use agent_translate::{MeshSettings, Proxies};
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    /// Empty for the default.
    cluster_domain: String,
    source: Source,
    sidecars: Option<Sidecars>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Source {
    kubernetes: KubernetesSource,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct KubernetesSource {
    export_by_label: ExportByLabel,
}

/// What the agent of this release would use.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) mesh: MeshSettings,
    pub(super) export_by_label: ExportByLabel,
}

/// The keys that decide what the agent rejects or denies.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Sidecars {
    root_namespaces: Vec<String>,
    semantics: Semantics,
    read_secrets: bool,
    outbound_traffic_policy: OutboundTrafficPolicy,
    envoy_filter_namespaces: BTreeSet<String>,
    ingress: Option<Exposure>,
    capture_image: Option<IgnoredAny>,
    ambient: Option<IgnoredAny>,
    node_namespace: Option<String>,
}

pub(super) fn from_config(config: &str, system: &str) -> Result<Settings, String> {
    let config: Config = toml::from_str(config).map_err(|error| format!("agent.toml: {error}"))?;
    let proxies = match config.sidecars {
        Some(_) => Proxies::OfPods,
        None => Proxies::None,
    };
    let sidecars = config.sidecars.unwrap_or_default();

    let mut root = vec![system];
    root.extend(sidecars.root_namespaces.iter().map(String::as_str));
    if sidecars.semantics == Semantics::Istio {
        root.push(ISTIO_ROOT);
    }

    let mut node_namespace = None;
    if sidecars.ambient.is_some() || sidecars.capture_image.is_none() {
        let name = sidecars.node_namespace.as_deref();
        node_namespace = name.unwrap_or(DEFAULT_NODE_NAMESPACE).parse().ok();
    }

    let mesh = MeshSettings {
        node_namespace,
        proxies,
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
        outbound: sidecars.outbound_traffic_policy,
        envoy_filter_namespaces: sidecars.envoy_filter_namespaces,
        ..MeshSettings::default()
    };

    Ok(Settings {
        mesh,
        export_by_label: config.source.kubernetes.export_by_label,
    })
}
