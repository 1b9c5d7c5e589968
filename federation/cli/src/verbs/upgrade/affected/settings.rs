//! From the values of the chart to the settings of a translation, as the chart's `agent.toml` has
//! them. Pure.

use agent_inject::gateway::Exposure;
use agent_policy::{ISTIO_ROOT, Semantics};
use agent_translate::MeshSettings;
use serde::Deserialize;
use serde_json::Value;

use crate::json::Fields;

/// The settings of the chart's agent that decide what it rejects. `None`: it reads no mesh
/// resources. They can belong to Istio then.
pub(super) fn from_values(values: &Value, system: &str) -> Result<Option<MeshSettings>, String> {
    let is_any = |pointers: &[&str]| pointers.iter().any(|pointer| values.is_true(pointer));
    let has_envoys = is_any(&["/ingress/enabled", "/ambient/waypoints"]);

    let has_proxies = is_any(&[
        "/sidecars/enabled",
        "/sidecars/readSecrets",
        "/ambient/enabled",
        "/ambient/machines",
    ]);
    if !values.is_true("/agent/enabled") || !(has_envoys || has_proxies) {
        return Ok(None);
    }

    let is_istio = values.text("/semantics") == "istio";
    let names = |pointer| values.list(pointer).iter().filter_map(Value::as_str);
    let root = [system]
        .into_iter()
        .chain(names("/sidecars/rootNamespaces"))
        .chain(is_istio.then_some(ISTIO_ROOT));

    let declared = if is_istio {
        values.list("/ingress/gateways")
    } else {
        &[]
    };

    // The other fields have other names in the chart, and change no finding.
    let declared = declared.iter().map(|gateway| {
        let fields = ["name", "namespace", "labels"].into_iter();
        let fields = fields.filter_map(|name| Some((name.to_owned(), gateway.get(name)?.clone())));
        Deserialize::deserialize(Value::Object(fields.collect()))
    });

    let ingress = Exposure {
        enabled: values.is_true("/ingress/enabled"),
        istio_class: values.is_true("/ingress/istioClass"),
        gateways: declared
            .collect::<Result<_, _>>()
            .map_err(|error| format!("ingress.gateways: {error}"))?,
        shared_selectors: Deserialize::deserialize(Value::from(
            values.list("/ingress/sharedSelectors"),
        ))
        .map_err(|error| format!("ingress.sharedSelectors: {error}"))?,
        ..Exposure::default()
    };

    Ok(Some(MeshSettings {
        cluster_domain: values.text("/clusterDomain").parse().unwrap_or_default(),
        root: root.flat_map(str::parse).collect(),
        ingress_namespace: if has_envoys {
            system.parse().ok()
        } else {
            None
        },
        ingress,
        read_secrets: values.is_true("/sidecars/readSecrets"),
        semantics: if is_istio {
            Semantics::Istio
        } else {
            Semantics::Isthmus
        },
        envoy_filter_namespaces: names("/sidecars/envoyFilterNamespaces")
            .map(str::to_owned)
            .collect(),
        ..MeshSettings::default()
    }))
}
