//! Converts the values of Istio's charts. Most of them are a part of an IstioOperator.

use agent_inject::{istio, texts};
use agent_manifests::verdict::{Comparison, Verdict};
use serde_json::{Value, json};

use super::pointer::Fields;
use super::releases::{self, Release};
use super::values::Chart;
use super::{Installation, Source, gateways, operator};
use crate::json::{merged, without};

/// `None` if the object does not configure Istio.
pub(super) fn compare(source: &Source, installation: &mut Installation) -> Option<Comparison> {
    let object = &source.object;
    let mut comparison = Comparison::same(object);
    if comparison.kind == "ServiceMeshControlPlane" {
        let detail = "is not converted: pass the ConfigMap with its meshConfig, and the Deployments of its gateways";
        return Some(comparison.with(Verdict::Unsupported, detail));
    }

    let releases = releases::find(source);
    let first = releases.first()?;

    if object.get("apiVersion").is_none() && comparison.kind != "IstioOperator" {
        comparison.kind = if first.values.get("meshConfig").is_some() {
            "meshConfig"
        } else {
            "values"
        }
        .to_owned();
    }

    for release in &releases {
        for field in &release.unread {
            comparison.add(
                Verdict::Differs,
                format!("{field} is not read: also pass its values as a file"),
            );
        }

        for detail in convert(release, installation) {
            comparison.add(Verdict::Differs, detail);
        }
    }

    Some(comparison)
}

/// Returns what has no equivalent.
fn convert(
    Release {
        chart,
        name,
        values,
        ..
    }: &Release,
    installation: &mut Installation,
) -> Vec<String> {
    let spec = match chart {
        Chart::Gateway => return gateway(name, values, installation),
        Chart::Operator => values.clone(),
        Chart::ControlPlane => json!({ "values": values }),
        Chart::Cni => component("cni", values),
        Chart::Ztunnel => component("ztunnel", values),
        Chart::OldGateway => {
            let list = |name: &str| json!([{"name": name, "enabled": values.at("/gateways").get(name).is_some()}]);
            let components = json!({"ingressGateways": list("istio-ingressgateway"), "egressGateways": list("istio-egressgateway")});
            json!({"profile": "empty", "components": components, "values": values})
        }
    };

    operator::convert(spec, installation)
}

/// The chart has the values of its component at the top, or under the name of the component.
fn component(name: &str, values: &Value) -> Value {
    let own = merged([
        &without(values, &["global", "profile", name]),
        values.get(name).unwrap_or(&Value::Null),
    ]);
    json!({
        "components": { name: {"enabled": true} },
        "values": { name: own, "global": values.at("/global"), "profile": values.at("/profile") },
    })
}

/// The release stays, and the injection completes its pods.
fn gateway(release: &str, values: &Value, installation: &mut Installation) -> Vec<String> {
    if !values.text("/networkGateway").is_empty() {
        return vec![
            "networkGateway: Isthmus has its own east-west gateway, so create a ServiceExport for each shared Service".to_owned(),
        ];
    }

    let name = [values.text("/name"), release]
        .into_iter()
        .find(|name| !name.is_empty());
    let name = name.unwrap_or("istio-ingressgateway");
    let labels = json!({"app": name, "app.kubernetes.io/name": name, "istio": name.strip_prefix("istio-").unwrap_or(name)});
    gateways::remove_defaults(installation);
    installation
        .own_gateways
        .push(merged([&labels, values.at("/labels")]));

    let pod = json!({"metadata": {"annotations": values.at("/podAnnotations")}});
    let annotations = istio::unsupported(&texts(&pod, "annotations")).into_iter();

    let variables = values
        .at("/env")
        .as_object()
        .into_iter()
        .flat_map(|all| all.keys());

    let variables = variables
        .filter(|name| name.starts_with("ISTIO_"))
        .map(|name| format!("env.{name}"));
    annotations
        .chain(variables)
        .map(|name| format!("{name} has no effect"))
        .collect()
}
