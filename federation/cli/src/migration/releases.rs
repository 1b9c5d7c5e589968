//! Finds the configuration of Istio in the resources of the tools that install it.

mod tools;

use agent_manifests::limits::MAX_DEPTH;
use serde_json::{Value, json};

use self::tools::{ArgoHelm, ArgoParameter, ArgoSpec, FluxSpec, KustomizeChart};
use super::input::{Source, embedded};
use super::pointer::Fields;
use super::values::{self, Chart};
use crate::json::{decode_lossy, merged};
use crate::kubernetes::{Object, api_version_of, kind_of};

/// The settings in the ConfigMap of the injection that affect pods. The others describe Istio's
/// images and components.
const INJECTION: [&str; 9] = [
    "/global/proxy/clusterDomain",
    "/global/proxy/excludeIPRanges",
    "/global/proxy/excludeInboundPorts",
    "/global/proxy/excludeOutboundPorts",
    "/global/proxy/includeIPRanges",
    "/global/proxy/includeInboundPorts",
    "/global/proxy/includeOutboundPorts",
    "/global/proxy/resources",
    "/sidecarInjectorWebhook",
];

/// One installed part of Istio.
pub(super) struct Release {
    pub(super) chart: Chart,
    /// Empty if it is unknown.
    pub(super) name: String,
    pub(super) values: Value,
    /// The fields with further values, which are in other objects or files, or do not parse.
    pub(super) unread: Vec<&'static str>,
}

impl Release {
    fn new(chart: Chart, values: Value) -> Self {
        Self {
            chart,
            name: String::new(),
            values,
            unread: Vec::new(),
        }
    }
}

/// Empty if the object does not configure Istio.
pub(super) fn find(source: &Source) -> Vec<Release> {
    let object = &source.object;
    let group = api_version_of(object).split('/').next().unwrap_or_default();

    let spec = object.at("/spec");
    let sail = |chart| {
        let values = merged([&json!({"profile": spec.at("/profile")}), spec.at("/values")]);
        vec![Release::new(chart, values)]
    };

    match (group, kind_of(object)) {
        (_, "IstioOperator") => {
            vec![Release::new(
                Chart::Operator,
                merged([&json!({"profile": "default"}), spec]),
            )]
        }
        (_, "ConfigMap") => config_map(object),
        ("helm.toolkit.fluxcd.io", "HelmRelease") => flux(object),
        ("argoproj.io", "Application") => argo(object),
        ("argoproj.io", "ApplicationSet") => argo(spec.at("/template")),
        ("sailoperator.io", "Istio" | "IstioRevision") => sail(Chart::ControlPlane),
        ("sailoperator.io", "IstioCNI") => sail(Chart::Cni),
        ("sailoperator.io", "ZTunnel") => sail(Chart::Ztunnel),
        (_, "" | "Kustomization") if object.get("helmCharts").is_some() => object
            .list("/helmCharts")
            .iter()
            .flat_map(kustomize)
            .collect(),
        // Istio's chart for gateways has a value `kind`.
        ("", "" | "Deployment" | "DaemonSet") => {
            of_values(object, source.file.as_deref().unwrap_or_default())
        }
        _ => Vec::new(),
    }
}

/// Whether it configures Istio, and cannot be meant as values of Isthmus.
pub(super) fn is_unambiguous(source: &Source) -> bool {
    let object = &source.object;
    (object.get("kind").is_some()
        || object.get("meshConfig").is_some()
        || values::has_typical_mesh_field(object))
        && !find(source).is_empty()
}

fn of_values(values: &Value, origin: &str) -> Vec<Release> {
    values::recognize(values, origin)
        .into_iter()
        .map(|(chart, values)| Release::new(chart, values))
        .collect()
}

fn config_map(object: &Value) -> Vec<Release> {
    let name = decode_lossy::<Object>(object).metadata.name;
    let is_of_istio = name.starts_with("istio");
    let data = |key: &str| {
        object
            .at("/data")
            .get(key)
            .and_then(Value::as_str)
            .map(embedded)
    };

    match data("mesh") {
        Some(Some(config)) if is_of_istio || values::is_mesh_config(&config) => {
            return vec![Release::new(
                Chart::Operator,
                json!({ "meshConfig": config }),
            )];
        }
        Some(None) if is_of_istio => {
            return vec![Release {
                unread: vec!["data.mesh"],
                ..Release::new(Chart::Operator, json!({}))
            }];
        }
        _ => {}
    }

    if name.starts_with("istio-sidecar-injector")
        && let Some(Some(all)) = data("values")
    {
        let parts =
            INJECTION.map(|pointer| nested(pointer.split('/').skip(1), all.at(pointer).clone()));
        return vec![Release::new(Chart::ControlPlane, merged(&parts))];
    }

    // The default key for `valuesFrom` of Flux.
    data("values.yaml")
        .flatten()
        .map(|values| of_values(&values, &name))
        .unwrap_or_default()
}

fn flux(object: &Value) -> Vec<Release> {
    let object: Object<FluxSpec> = decode_lossy(object);
    let spec = &object.spec;
    let name = match (spec.release_name.as_str(), spec.target_namespace.as_str()) {
        ("", "") => object.name().to_owned(),
        ("", namespace) => format!("{namespace}-{}", object.name()),
        (name, _) => name.to_owned(),
    };

    let chart = spec
        .chart
        .spec
        .chart
        .as_ref()
        .unwrap_or(&spec.chart_ref.name);
    let origin = format!("{name} {}", spec.chart.spec.source_ref.name);
    let unread: &[&str] = if spec.values_from.is_some() {
        &["valuesFrom"]
    } else {
        &[]
    };
    of_chart(chart, &origin, &name, &spec.values, unread)
}

fn argo(application: &Value) -> Vec<Release> {
    let application: Object<ArgoSpec> = decode_lossy(application);
    let sources = application
        .spec
        .sources
        .iter()
        .chain(&application.spec.source);

    let releases = sources.flat_map(|source| {
        let helm: ArgoHelm = decode_lossy(&source.helm);
        let mut unread = present(&source.helm, &["valueFiles", "fileParameters"]);

        // Argo CD ignores the text if there is an object.
        let inline = source
            .helm
            .get("valuesObject")
            .cloned()
            .or_else(|| embedded(&helm.values));

        if inline.is_none() {
            unread.push("values");
        }

        let (plain, others): (Vec<_>, Vec<_>) = helm
            .parameters
            .iter()
            .partition(|it| !it.name.contains(['[', '\\']));

        if !others.is_empty() {
            unread.push("parameters");
        }

        let layers: Vec<_> = inline
            .into_iter()
            .chain(plain.into_iter().map(parameter))
            .collect();
        let name = helm
            .release_name
            .as_deref()
            .unwrap_or_else(|| application.name());

        // Without settings for Helm, a path such as `istio/base` can have plain manifests.
        let path = if source.helm.is_null() {
            ""
        } else {
            &source.path
        };

        let chart = source.chart.as_deref().unwrap_or(path);
        let origin = format!("{name} {}", source.repo_url);
        of_chart(chart, &origin, name, &merged(&layers), &unread)
    });

    releases.collect()
}

/// As `helm --set` reads it.
fn parameter(parameter: &ArgoParameter) -> Value {
    let text = parameter.value.as_str();
    let parsed = serde_json::from_str::<Value>(text)
        .ok()
        .filter(|it| it.is_boolean() || it.is_i64());
    let value = match parsed {
        Some(value) if !parameter.force_string => value,
        _ => text.into(),
    };

    // The depth of a value is bounded, as in a file.
    nested(parameter.name.splitn(MAX_DEPTH, '.'), value)
}

fn kustomize(chart: &Value) -> Vec<Release> {
    let unread = present(chart, &["valuesFile", "additionalValuesFiles"]);
    let chart: KustomizeChart = decode_lossy(chart);
    of_chart(
        &chart.name,
        &chart.repo,
        &chart.release_name,
        &chart.values_inline,
        &unread,
    )
}

/// `origin` has the names of the repository and of the release. A chart with another name can
/// include those of Istio.
fn of_chart(
    chart: &str,
    origin: &str,
    name: &str,
    values: &Value,
    unread: &[&'static str],
) -> Vec<Release> {
    let found = match Chart::from_name(chart, origin) {
        Some(chart) => vec![(chart, values.clone())],
        None => values::recognize(values, chart),
    };

    let release = |(chart, values)| Release {
        chart,
        name: name.to_owned(),
        values,
        unread: unread.to_vec(),
    };
    found.into_iter().map(release).collect()
}

fn present(object: &Value, fields: &[&'static str]) -> Vec<&'static str> {
    fields
        .iter()
        .copied()
        .filter(|field| object.get(field).is_some_and(|it| !it.is_null()))
        .collect()
}

fn nested<'a>(keys: impl Iterator<Item = &'a str>, value: Value) -> Value {
    Vec::from_iter(keys)
        .into_iter()
        .rfold(value, |value, key| json!({ key: value }))
}
