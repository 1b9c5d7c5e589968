//! Recognizes Istio's charts by their names, and documents without a kind by their keys.

use serde_json::{Value, json};

use super::pointer::Fields;
use crate::json::{merged, without_nulls};

/// The fields of `meshConfig` that only it is likely to have.
const TYPICAL_MESH_FIELDS: [&str; 4] = [
    "accessLogFile",
    "defaultConfig",
    "extensionProviders",
    "outboundTrafficPolicy",
];
/// Its other fields.
const MESH_FIELDS: &str = "accessLogEncoding accessLogFormat ca caCertificates certificates configSources connectTimeout \
    defaultDestinationRuleExportTo defaultHttpRetryPolicy defaultProviders defaultServiceExportTo defaultVirtualServiceExportTo \
    disableEnvoyListenerLog discoverySelectors dnsRefreshRate enableAutoMtls enableEnvoyAccessLogService enablePrometheusMerge enableTracing \
    h2UpgradePolicy hboneIdleTimeout inboundClusterStatName inboundTrafficPolicy ingressClass ingressControllerMode ingressSelector \
    ingressService localityLbSetting meshMTLS outboundClusterStatName pathNormalization protocolDetectionTimeout proxyHttpPort \
    proxyInboundListenPort proxyListenPort rootNamespace serviceScopeConfigs serviceSettings tcpKeepalive tlsDefaults trustDomain \
    trustDomainAliases verifyCertificateAtClient zoneAwareLbSetting";

/// Values that identify a chart. The first match applies.
const MARKERS: [(Chart, &str); 4] = [
    (
        Chart::OldGateway,
        "/gateways/istio-ingressgateway /gateways/istio-egressgateway",
    ),
    (
        Chart::Cni,
        "/cniBinDir /cniConfDir /cni/cniBinDir /cni/cniConfDir /ambient/dnsCapture",
    ),
    (Chart::Gateway, "/labels/istio /networkGateway"),
    (
        Chart::ControlPlane,
        "/traceSampling /sidecarInjectorWebhook /istiodRemote /istio_cni /defaultRevision /revisionTags /telemetry/v2 \
        /global/istioNamespace /global/meshID /global/meshNetworks /global/multiCluster/clusterName /global/proxy_init /global/waypoint \
        /global/proxy/autoInject /global/proxy/clusterDomain /global/proxy/excludeIPRanges /global/proxy/includeIPRanges \
        /global/proxy/excludeInboundPorts /global/proxy/excludeOutboundPorts /global/proxy/holdApplicationUntilProxyStarts \
        /global/proxy/logLevel /global/proxy/resources /global/proxy/tracer",
    ),
];
/// The key under which the files of Istio's charts have their defaults.
const DEFAULTS: &str = "_internal_defaults_do_not_set";

/// The schema of a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Chart {
    /// The `spec` of an IstioOperator.
    Operator,
    /// `istiod` or `base`.
    ControlPlane,
    Cni,
    Ztunnel,
    Gateway,
    /// `istio-ingress` or `istio-egress`, whose pods have Istio's image.
    OldGateway,
}

impl Chart {
    /// `chart` can be a path. Names that other projects use too count only if `origin` mentions
    /// Istio.
    pub(super) fn from_name(chart: &str, origin: &str) -> Option<Self> {
        let is_of_istio = chart.contains("istio") || origin.contains("istio");

        match chart
            .trim_end_matches('/')
            .rsplit('/')
            .next()?
            .trim_start_matches("istio-")
        {
            "istiod" | "istiod-remote" => Some(Self::ControlPlane),
            "ztunnel" => Some(Self::Ztunnel),
            "base" | "discovery" if is_of_istio => Some(Self::ControlPlane),
            "cni" if is_of_istio => Some(Self::Cni),
            "gateway" if is_of_istio => Some(Self::Gateway),
            _ => None,
        }
    }
}

/// The charts that a document configures, each with its values. `origin` is the path of the file,
/// or a name.
pub(super) fn recognize(document: &Value, origin: &str) -> Vec<(Chart, Value)> {
    let values = document.get(DEFAULTS).unwrap_or(document);
    if is_mesh_config(values) {
        return vec![(Chart::Operator, json!({ "meshConfig": values }))];
    }

    // A chart has the values of its dependencies under their names, and shares `global` with them.
    let includes_istiod = values.at("/istiod").is_object() && values.get("meshConfig").is_none();
    if !includes_istiod && let Some(chart) = by_keys(values, origin) {
        return vec![(chart, values.clone())];
    }

    let context = if includes_istiod { "istio" } else { "" };
    let global = without_nulls(json!({"global": values.at("/global")}));
    let of_dependency = |(key, inner): (&String, &Value)| {
        let chart = Chart::from_name(key, context)
            .or_else(|| inner.get("meshConfig").map(|_| Chart::ControlPlane))?;
        Some((chart, merged([inner, &global])))
    };

    values
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, inner)| inner.is_object())
        .filter_map(of_dependency)
        .collect()
}

fn by_keys(values: &Value, origin: &str) -> Option<Chart> {
    // The name of a file or of its directory, as in `istio-cni/values.yaml`.
    let names = Vec::from_iter(origin.rsplit('/').take(2)).join("/");

    let has_any = |pointers: &str| {
        pointers
            .split_whitespace()
            .any(|pointer| values.pointer(pointer).is_some())
    };

    let is_named =
        |parts: &[&str]| names.contains("istio") && parts.iter().any(|part| names.contains(part));
    let has_status_port = values
        .list("/service/ports")
        .iter()
        .any(|port| port.number("/port") == 15_021);

    // Unlike most charts, that for gateways has no image.
    let is_gateway = is_named(&["gateway", "ingress", "egress"])
        && has_any("/service /autoscaling")
        && !has_any("/image");

    if names.contains("ztunnel")
        && has_any("/resources /env /hub /tag /variant /profile /network /multiCluster")
    {
        Some(Chart::Ztunnel)
    } else if is_named(&["cni"])
        && has_any("/profile /cni /ambient /excludeNamespaces /global/platform")
    {
        Some(Chart::Cni)
    } else if has_any("/meshConfig /pilot") {
        Some(Chart::ControlPlane)
    } else if has_status_port || is_gateway {
        Some(Chart::Gateway)
    } else {
        let marked = MARKERS
            .iter()
            .find(|(_, pointers)| has_any(pointers))
            .map(|(chart, _)| *chart);
        let is_control_plane = values.text("/profile") == "ambient"
            || (is_named(&["istiod"])
                && has_any("/global /resources /env /autoscaleMin /replicaCount /profile"));
        marked.or_else(|| is_control_plane.then_some(Chart::ControlPlane))
    }
}

pub(super) fn has_typical_mesh_field(document: &Value) -> bool {
    TYPICAL_MESH_FIELDS
        .iter()
        .any(|field| document.get(field).is_some())
}

/// Otherwise, most keys must be fields of `meshConfig`. Istio also accepts them in snake case.
pub(super) fn is_mesh_config(document: &Value) -> bool {
    let Some(entries) = document.as_object() else {
        return false;
    };

    let is_field = |key: &&String| {
        let key = key.replace('_', "");
        MESH_FIELDS
            .split_whitespace()
            .chain(TYPICAL_MESH_FIELDS)
            .any(|field| field.eq_ignore_ascii_case(&key))
    };

    document.get("meshConfig").is_none()
        && (has_typical_mesh_field(document)
            || 2 * entries.keys().filter(is_field).count() > entries.len())
}
