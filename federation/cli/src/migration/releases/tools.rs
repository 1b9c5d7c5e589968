//! The fields in which Flux, Argo CD and Kustomize name a chart and its values.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::kubernetes::{Object, Reference};

/// The `spec` of a HelmRelease of Flux.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct FluxSpec {
    pub(super) release_name: String,
    pub(super) target_namespace: String,
    pub(super) chart: Object<FluxChartSpec>,
    pub(super) chart_ref: Reference,
    pub(super) values: Value,
    pub(super) values_from: Option<IgnoredAny>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct FluxChartSpec {
    pub(super) chart: Option<String>,
    pub(super) source_ref: Reference,
}

/// The `spec` of an Application of Argo CD.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct ArgoSpec {
    pub(super) source: Option<ArgoSource>,
    pub(super) sources: Vec<ArgoSource>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct ArgoSource {
    #[serde(rename = "repoURL")]
    pub(super) repo_url: String,
    pub(super) chart: Option<String>,
    pub(super) path: String,
    /// An [`ArgoHelm`], or null.
    pub(super) helm: Value,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ArgoHelm {
    pub(super) release_name: Option<String>,
    pub(super) values: String,
    pub(super) parameters: Vec<ArgoParameter>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ArgoParameter {
    pub(super) name: String,
    pub(super) value: String,
    pub(super) force_string: bool,
}

/// An entry of `helmCharts` in a Kustomization.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct KustomizeChart {
    pub(super) name: String,
    pub(super) repo: String,
    pub(super) release_name: String,
    pub(super) values_inline: Value,
}
