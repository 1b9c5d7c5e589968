//! The differences of a resource that depend on the rest of the installation.

use agent_inject::{istio, texts};
use agent_manifests::istio::CLASS;
use agent_manifests::verdict::{Comparison, Verdict};
use serde_json::{Value, json};

use super::mesh_config::has_telemetry_provider;
use super::{Installation, ambient};
use crate::json::{Fields, merged};
use crate::setup::helm::with_defaults;

/// Istio writes it to each Gateway that it deploys.
const CONTROLLER_VERSION: &str = "gateway.istio.io/controller-version";
const SERVICE_TYPE: &str = "networking.istio.io/service-type";

/// Also sets the chart values that the resource needs.
pub(super) fn add(object: &Value, comparison: &mut Comparison, installation: &mut Installation) {
    let spec = object.at("/spec");
    let applies = matches!(comparison.result, Verdict::Same | Verdict::Differs);

    match object.text("/kind") {
        "Gateway" if spec.get("gatewayClassName").is_some() => gateway(object, comparison, installation),
        _ if !applies => {}
        "Gateway" if !selects_pods(spec, installation) => installation.warn(
            comparison,
            "its selector matches no known gateway; also pass its Deployment, or add it to ingress.gateways",
        ),
        "AuthorizationPolicy" if spec.get("provider").is_some() => {
            // Unlike a missing collector, this denies requests.
            let name = spec.text("/provider/name");
            if installation.values.at("/sidecars/authorizers").get(name).is_none() {
                comparison.add(Verdict::Differs, missing_provider(name, installation));
            }
        }
        "RequestAuthentication" => ambient::request_authentication(object, comparison, installation),
        "ServiceEntry" => {
            ambient::labels(object, comparison, installation);
            for name in istio::unsupported(&texts(object, "annotations")) {
                comparison.add(Verdict::Differs, format!("{name} has no effect"));
            }
        }
        "Telemetry" => telemetry(spec, comparison, installation),
        "EnvoyFilter" => {
            let namespace = object.at("/metadata/namespace").as_str().unwrap_or("default");
            if namespace != agent_policy::ISTIO_ROOT {
                installation.add("sidecars/envoyFilterNamespaces", namespace.into());
            }
        }
        _ => {}
    }
}

fn telemetry(spec: &Value, comparison: &mut Comparison, installation: &mut Installation) {
    let uses_default = |rule: &Value| {
        !rule.list("/providers").is_empty() && rule.get("randomSamplingPercentage").is_none()
    };

    if installation.samples_all_requests && spec.list("/tracing").iter().any(uses_default) {
        let detail = "spec.tracing: 1 % of the requests are traced, and with the profile demo all; set randomSamplingPercentage";
        comparison.add(Verdict::Differs, detail);
    }

    for signal in ["/metrics", "/accessLogging", "/tracing"] {
        for provider in spec
            .list(signal)
            .iter()
            .flat_map(|rule| rule.list("/providers"))
        {
            let name = provider.text("/name");
            if has_telemetry_provider(installation, name) {
                continue;
            }

            let message = missing_provider(name, installation);
            if is_defined(name, installation) {
                comparison.add(Verdict::Differs, message);
            } else {
                installation.warn(comparison, &message);
            }
        }
    }
}

/// Whether Istio has the provider, in a `meshConfig` or built in.
fn is_defined(provider: &str, installation: &Installation) -> bool {
    let mut all = installation
        .mesh_configs
        .iter()
        .flat_map(|config| config.list("/extensionProviders"));
    provider == "stackdriver" || all.any(|defined| defined.text("/name") == provider)
}

fn missing_provider(name: &str, installation: &Installation) -> String {
    if is_defined(name, installation) {
        format!("the provider {name} has no equivalent in the chart values")
    } else {
        format!(
            "the provider {name} is not in the chart values: also pass the meshConfig that defines it"
        )
    }
}

/// A Gateway of the Gateway API.
fn gateway(object: &Value, comparison: &mut Comparison, installation: &mut Installation) {
    let class = object.text("/spec/gatewayClassName");
    match class {
        CLASS => installation.set("ingress/istioClass", true),
        ambient::WAYPOINT_CLASS => ambient::waypoint(object, comparison, installation),
        _ if class.starts_with("isthmus") => {}
        "istio-remote" | "istio-east-west" => {
            comparison.add(
                Verdict::Unsupported,
                format!("the class {class} is not supported: use ServiceExports"),
            );
        }
        _ => comparison.add(
            Verdict::Unsupported,
            format!("the class {class} is not supported: use the class {CLASS}"),
        ),
    }

    let annotations = merged([
        object.at("/metadata/annotations"),
        object.at("/spec/infrastructure/annotations"),
    ]);
    let mut annotations = texts(
        &json!({"metadata": {"annotations": annotations}}),
        "annotations",
    );

    let types: &[&str] = if class == ambient::WAYPOINT_CLASS {
        &["ClusterIP"]
    } else {
        &["ClusterIP", "LoadBalancer"]
    };

    annotations.retain(|name, value| {
        name != CONTROLLER_VERSION && !(name == SERVICE_TYPE && types.contains(&value.as_str()))
    });
    for name in istio::unsupported(&annotations) {
        comparison.add(Verdict::Differs, format!("{name} has no effect"));
    }
}

fn selects_pods(spec: &Value, installation: &Installation) -> bool {
    let values = with_defaults(&installation.values);
    let mut all = values
        .list("/ingress/gateways")
        .iter()
        .map(|gateway| gateway.at("/labels"))
        .chain(&installation.own_gateways);

    all.any(|labels| {
        spec.at("/selector")
            .as_object()
            .into_iter()
            .flatten()
            .all(|(name, value)| labels.get(name) == Some(value))
    })
}
