//! What a valid resource does differently than in Istio, with Istio's semantics.

use serde_json::Value;

use super::mesh_config::has_telemetry_provider;
use super::{Installation, Outcome};
use crate::json::Fields;
use crate::setup::helm::with_defaults;

/// Kinds, fields at any depth of their `spec`, and how these differ.
const FIELDS: [(&str, &str, &str); 13] = [
    (
        "DestinationRule",
        "zoneAwareLbSetting",
        "clients use only their own zone while it has ready endpoints, whatever its capacity is",
    ),
    ("DestinationRule", "ringHash", "the algorithm is always Maglev"),
    ("DestinationRule", "minimumRingSize", "the algorithm is always Maglev"),
    ("DestinationRule", "tableSize", "the table always has 65,537 entries"),
    (
        "DestinationRule",
        "clientCertificate",
        "Envoy reads the file once, so restart the pods after a renewal or use credentialName",
    ),
    ("ServiceEntry", "network", "clients connect directly, and not through a gateway"),
    ("WorkloadEntry", "network", "clients connect directly, and not through a gateway"),
    ("ServiceEntry", "locality", "the endpoints of all localities get requests"),
    ("WorkloadEntry", "locality", "the endpoints of all localities get requests"),
    ("WorkloadEntry", "labels", "Services select only the entries of `isthmus machine token`"),
    ("WorkloadGroup", "template", "its machines join with `isthmus machine token`, and have no sidecar"),
    ("Gateway", "defaultScope", "has no effect"),
    (
        "BackendTLSPolicy",
        "targetRefs",
        "only gateways follow it, and only for Services; use a DestinationRule otherwise",
    ),
];
/// Endings of hosts that no DNS server is likely to know.
const PRIVATE_DOMAINS: [&str; 4] = [".internal", ".global", ".mesh", ".local"];

/// Also sets the chart values that the resource needs.
pub(super) fn find(object: &Value, installation: &mut Installation) -> Outcome {
    let (kind, spec) = (object.text("/kind"), object.at("/spec"));
    let has = |field| !fields(spec, field).is_empty();
    let listed = FIELDS.iter().filter(|(of, field, _)| *of == kind && has(field));
    let mut found: Vec<_> = listed.map(|(_, field, text)| format!("{field}: {text}")).collect();
    let mut add = |applies: bool, text: &str| found.extend(applies.then(|| text.to_owned()));
    let missing = |name: &str| {
        format!("the provider {name} is not in the chart values: also pass the meshConfig that defines it")
    };
    let hosts = || spec.list("/hosts").iter().map(|host| host.text(""));
    match kind {
        "AuthorizationPolicy" if has("provider") => {
            let name = spec.text("/provider/name");
            add(installation.values.at("/sidecars/authorizers").get(name).is_none(), &missing(name));
        }
        "Telemetry" => {
            for name in fields(spec, "providers")
                .into_iter()
                .flat_map(|all| all.list(""))
                .map(|provider| provider.text("/name"))
            {
                add(!has_telemetry_provider(installation, name), &missing(name));
            }
        }
        "DestinationRule" => {
            let is_active = fields(spec, "localityLbSetting")
                .iter()
                .any(|it| *it.at("/enabled") != false && it.get("distribute").is_none());
            add(
                is_active && !has("outlierDetection"),
                "localityLbSetting: it also applies without outlierDetection",
            );
        }
        "ServiceEntry" => add(
            (has("addresses") || has("endpoints"))
                && !is_loopback(spec)
                && hosts().any(|host| {
                    !host.contains(".svc.")
                        && host != "metadata.google.internal"
                        && PRIVATE_DOMAINS.iter().any(|end| host.ends_with(end))
                }),
            "hosts: sidecars do not answer DNS queries; if clients rely on Istio's DNS proxy, add the hosts to CoreDNS",
        ),
        "VirtualService" => {
            let gateways = spec.list("/gateways");
            let is_for_sidecars = gateways.is_empty() || gateways.contains(&"mesh".into());
            let has_service = hosts().any(|host| host.contains(".svc") || !host.contains('.'));
            add(
                is_for_sidecars && has_service && has("sniHosts"),
                "tls: for a Service, sidecars follow the first route of a port whatever the SNI is",
            );
            add(
                is_for_sidecars && hosts().any(|host| host == "*"),
                "hosts: sidecars do not follow routes for *",
            );
            add(
                !is_for_sidecars && (has("sourceLabels") || has("sourceNamespace")),
                "match: gateways skip matches with a source",
            );
        }
        "EnvoyFilter" => {
            let namespace = object.at("/metadata/namespace").as_str().unwrap_or("default");
            if namespace != agent_policy::ISTIO_ROOT {
                installation.add("sidecars/envoyFilterNamespaces", namespace.into());
            }
        }
        "TCPRoute" | "TLSRoute" => add(
            spec.list("/parentRefs").iter().any(|parent| parent.text("/kind") == "Service"),
            "parentRefs: sidecars do not follow it for a Service; use a VirtualService",
        ),
        "Gateway" if has("gatewayClassName") => found.extend(gateway(object, installation)?),
        "Gateway" => add(
            !selects_pods(spec, installation),
            "selector: matches no known gateway; also pass its Deployment, or add it to ingress.gateways",
        ),
        _ => {}
    }
    Ok(found)
}

/// A Gateway of the Gateway API.
fn gateway(object: &Value, installation: &mut Installation) -> Outcome {
    match object.text("/spec/gatewayClassName") {
        "istio" => installation.set("ingress/istioClass", true),
        class if class.starts_with("istio-") => {
            return Err(format!("the class {class} is not supported: use sidecars and ServiceExports"));
        }
        _ => {}
    }
    if object.list("/spec/addresses").iter().any(|address| !matches!(address.text("/type"), "" | "IPAddress"))
    {
        return Err("spec.addresses: only an IPAddress is supported; for a Deployment of your own, use an Istio Gateway".to_owned());
    }
    let mut annotations = agent_inject::texts(object, "annotations");
    annotations.retain(|name, value| name != "networking.istio.io/service-type" || value == "NodePort");
    let unsupported = agent_inject::istio::unsupported(&annotations)
        .into_iter()
        .map(|name| format!("{name} has no effect"));
    let parameters = object.pointer("/spec/infrastructure/parametersRef").map(|_| {
        "parametersRef: only replicas, resources, the node selector and settings of the Service are supported".to_owned()
    });
    Ok(unsupported.chain(parameters).collect())
}

/// Whether a ServiceEntry names a container of the same pod. Its client is Envoy, which needs no DNS record.
fn is_loopback(spec: &Value) -> bool {
    spec.text("/endpoints/0/address") == "127.0.0.1"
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

/// The values of all fields with a name.
fn fields<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let inner = value.as_object().into_iter().flat_map(|fields| fields.values()).chain(value.list(""));
    value.get(name).into_iter().chain(inner.flat_map(|inner| fields(inner, name))).collect()
}
