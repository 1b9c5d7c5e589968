//! The differences of a resource that depend on the rest of the installation.

use agent_inject::{istio, texts};
use agent_manifests::istio::CLASS;
use agent_manifests::verdict::{Comparison, Verdict};
use serde_json::{Value, json};

use super::mesh_config::has_telemetry_provider;
use super::pointer::Fields;
use super::specs::{
    GatewayApiSpec, IstioGatewaySpec, PolicySpec, TelemetryRule, TelemetrySpec, metadata_of,
    spec_of,
};
use super::{Installation, ambient};
use crate::json::{decode_lossy, merged};
use crate::kubernetes::{Object, kind_of};
use crate::setup::helm::defaults;
use crate::values::Values;

/// Istio writes it to each Gateway that it deploys.
const CONTROLLER_VERSION: &str = "gateway.istio.io/controller-version";
const SERVICE_TYPE: &str = "networking.istio.io/service-type";

/// Also sets the chart values that the resource needs.
pub(super) fn add(object: &Value, comparison: &mut Comparison, installation: &mut Installation) {
    let has_class = spec_of::<GatewayApiSpec>(object)
        .gateway_class_name
        .is_some();
    let applies = matches!(comparison.result, Verdict::Same | Verdict::Differs);

    match kind_of(object) {
        "Gateway" if has_class => gateway(object, comparison, installation),
        _ if !applies => {}
        "Gateway" if !selects_pods(&spec_of(object), installation) => {
            let message = "its selector matches no known gateway; also pass its Deployment, or add it to ingress.gateways";
            installation.warn(comparison, message);
        }
        "AuthorizationPolicy" => {
            // Unlike a missing collector, this denies requests.
            let authorizers = installation.chart_values().sidecars.authorizers;
            if let Some(provider) = spec_of::<PolicySpec>(object).provider
                && !authorizers.contains_key(&provider.name)
            {
                comparison.add(
                    Verdict::Differs,
                    missing_provider(&provider.name, installation),
                );
            }
        }
        "RequestAuthentication" => {
            ambient::request_authentication(object, comparison, installation)
        }
        "ServiceEntry" => {
            ambient::labels(object, comparison, installation);
            for name in istio::unsupported(&texts(object, "annotations")) {
                comparison.add(Verdict::Differs, format!("{name} has no effect"));
            }
        }
        "Telemetry" => telemetry(&spec_of(object), comparison, installation),
        "EnvoyFilter" => {
            let filter: Object = decode_lossy(object);
            let namespace = match filter.namespace() {
                "" => "default",
                namespace => namespace,
            };
            if namespace != agent_policy::ISTIO_ROOT {
                installation.add("sidecars/envoyFilterNamespaces", namespace.into());
            }
        }
        _ => {}
    }
}

fn telemetry(spec: &TelemetrySpec, comparison: &mut Comparison, installation: &mut Installation) {
    let uses_default = |rule: &TelemetryRule| {
        !rule.providers.is_empty() && rule.random_sampling_percentage.is_none()
    };

    if installation.samples_all_requests && spec.tracing.iter().any(uses_default) {
        let detail = "spec.tracing: 1 % of the requests are traced, and with the profile demo all; set randomSamplingPercentage";
        comparison.add(Verdict::Differs, detail);
    }

    for rules in [&spec.metrics, &spec.access_logging, &spec.tracing] {
        for provider in rules.iter().flat_map(|rule| &rule.providers) {
            let name = &provider.name;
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
    let gateway: Object<GatewayApiSpec> = decode_lossy(object);
    let class = gateway
        .spec
        .gateway_class_name
        .as_deref()
        .unwrap_or_default();
    match class {
        CLASS => installation.set("ingress/istioClass", true),
        ambient::WAYPOINT_CLASS => ambient::waypoint(&gateway, comparison, installation),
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
        &metadata_of(object).annotations.into(),
        &gateway.spec.infrastructure.annotations,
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

fn selects_pods(spec: &IstioGatewaySpec, installation: &Installation) -> bool {
    let values: Values = decode_lossy(&merged([&defaults(), &installation.values]));
    let mut all = values
        .ingress
        .gateways
        .iter()
        .map(|gateway| gateway.at("/labels"))
        .chain(&installation.own_gateways);

    all.any(|labels| {
        spec.selector
            .iter()
            .all(|(name, value)| labels.get(name) == Some(value))
    })
}
