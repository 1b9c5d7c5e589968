//! The table `[sidecars]`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_inject::ClientAddress;
use agent_inject::ambient::DEFAULT_NODE_NAMESPACE;
use agent_inject::gateway::Exposure;
use agent_inject::resources::DefaultResources;
use agent_policy::telemetry::Providers;
use agent_policy::{Authorizer, ISTIO_ROOT, PathNormalization, Semantics, TrustDomainAliases};
use federation_model::Namespace;
use serde::Deserialize;

use super::authorizers::{self, RawAuthorizer};
use super::problems::Problems;
use super::telemetry::{self, RawTelemetry};

/// The configuration of sidecars.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SidecarConfig {
    /// The image with Envoy.
    pub proxy_image: String,
    /// The image with `nft`. `None`: a DaemonSet pod on each node redirects the connections of
    /// pods.
    pub capture_image: Option<String>,
    /// Secrets for pulling the images.
    pub pull_secrets: Vec<String>,
    /// CPU and memory of sidecars without annotations.
    pub resources: DefaultResources,
    /// What applications see as the address of their clients.
    pub client_address: ClientAddress,
    /// Whether Istio's annotations of pods mean the same as ours.
    pub istio_annotations: bool,
    /// What happens to connections to destinations that are no Services or pods of the mesh.
    pub outbound_traffic_policy: OutboundTrafficPolicy,
    /// Where the API server asks for the sidecars of new pods.
    pub webhook: SocketAddr,
    /// How clients reach the Gateways of the Gateway API. `None`: the agent ignores them.
    pub ingress: Option<Exposure>,
    /// Whether DestinationRules can name Secrets even without ingress gateways.
    pub read_secrets: bool,
    /// The root namespaces beside that of the agent.
    pub root_namespaces: Vec<Namespace>,
    /// Services that AuthorizationPolicies with the action `CUSTOM` can name.
    pub authorizers: Arc<BTreeMap<String, Authorizer>>,
    /// The providers that Telemetry resources can name. `None`: new pods get no telemetry.
    pub telemetry: Option<Arc<Providers>>,
    /// Selects lookup rules and defaults.
    pub semantics: Semantics,
    /// `None`: the default of the semantics.
    pub path_normalization: Option<PathNormalization>,
    /// Trust domains that AuthorizationPolicies treat as the local one.
    pub trust_domain_aliases: TrustDomainAliases,
    /// The namespaces beside the root namespaces that may have EnvoyFilters, or `*`.
    pub envoy_filter_namespaces: BTreeSet<String>,
    /// Whether a Service also has the endpoints that other clusters export under its name, after
    /// the local ones.
    pub cluster_local_failover: bool,
    /// The namespace of the node proxies and of the capture DaemonSet.
    pub node_namespace: Namespace,
    /// `None` disables ambient mode.
    pub ambient: Option<AmbientConfig>,
}

impl SidecarConfig {
    /// The namespace of the node proxies, if the chart runs them: in ambient mode, and beside the
    /// capture DaemonSet.
    pub(crate) fn node_proxy_namespace(&self) -> Option<&Namespace> {
        if self.ambient.is_some() || self.capture_image.is_none() {
            Some(&self.node_namespace)
        } else {
            None
        }
    }
}

/// The table `[sidecars.ambient]`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AmbientConfig {
    /// Image with `isthmus-node`, for the init container that waits for the redirection.
    pub image: String,
    /// Whether Istio's labels apply too.
    #[serde(default)]
    pub istio_label: bool,
    /// Listen address for virtual machines, to which the east-west gateways forward. Absent: none
    /// can join.
    pub machines: Option<SocketAddr>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawSidecars {
    /// Image with Envoy.
    proxy_image: String,
    /// Image with `nft`, for the init container that redirects connections. Absent: a DaemonSet
    /// redirects them.
    capture_image: Option<String>,
    /// Secrets for pulling these images, in the namespace of each pod.
    #[serde(default)]
    pull_secrets: Vec<String>,
    /// CPU and memory of sidecars without annotations.
    #[serde(default)]
    resources: DefaultResources,
    /// What the applications of new pods see as the address of their clients: `fixed` (default) or
    /// `original`.
    #[serde(default)]
    client_address: ClientAddress,
    /// Whether Istio's annotations of pods mean the same as those of Isthmus.
    #[serde(default)]
    istio_annotations: bool,
    /// `ALLOW_ANY` (default) or `REGISTRY_ONLY`.
    #[serde(default)]
    outbound_traffic_policy: OutboundTrafficPolicy,
    /// Listen address of the admission webhooks. Default: `0.0.0.0:15017`.
    webhook: Option<String>,
    /// Enables ingress gateways or waypoints.
    ingress: Option<Exposure>,
    /// Whether the agent reads the Secrets that DestinationRules name. Ingress gateways imply it.
    #[serde(default)]
    read_secrets: bool,
    /// Namespaces whose policies apply to the whole mesh, beside the system namespace.
    #[serde(default)]
    root_namespaces: Vec<Namespace>,
    /// Services that decide about requests, by their name in AuthorizationPolicies with the action
    /// `CUSTOM`.
    #[serde(default)]
    authorizers: BTreeMap<String, RawAuthorizer>,
    /// Enables the standard metrics and Telemetry resources for new pods.
    telemetry: Option<RawTelemetry>,
    /// `isthmus` (default) or `istio`: the meaning of resources where the two differ. `istio`
    /// implies `istio_annotations` and the root namespace `istio-system`.
    #[serde(default)]
    semantics: Semantics,
    /// `NONE`, `BASE`, `MERGE_SLASHES` or `DECODE_AND_MERGE_SLASHES`: how all Envoys normalize
    /// paths. Default: `BASE` at ingress gateways, and with Istio's semantics everywhere.
    path_normalization: Option<PathNormalization>,
    /// Trust domains that AuthorizationPolicies treat as the local one.
    #[serde(default)]
    trust_domain_aliases: TrustDomainAliases,
    /// The namespaces beside the root namespaces that may have EnvoyFilters, or `*`.
    #[serde(default)]
    envoy_filter_namespaces: BTreeSet<String>,
    /// Whether a Service also has the endpoints that other clusters export under its name, after
    /// the local ones.
    #[serde(default)]
    cluster_local_failover: bool,
    /// Namespace of the node proxies and of the capture DaemonSet. Default: `kube-system`.
    node_namespace: Option<Namespace>,
    /// Serves the node proxies of ambient mode.
    ambient: Option<AmbientConfig>,
}

/// Parses the table.
pub(super) fn parse(raw: RawSidecars, problems: &mut Problems) -> Option<SidecarConfig> {
    let proxy = ("sidecars.proxy_image", &raw.proxy_image);
    let capture = raw
        .capture_image
        .as_ref()
        .map(|image| ("sidecars.capture_image", image));
    let ambient = raw
        .ambient
        .as_ref()
        .map(|ambient| ("sidecars.ambient.image", &ambient.image));

    for (key, image) in std::iter::once(proxy).chain(capture).chain(ambient) {
        if image.is_empty() || image.contains(char::is_whitespace) {
            problems.add(key, format!("{image:?} is not the name of an image"));
        }
    }

    let webhook = match raw.webhook {
        None => Some((Ipv4Addr::UNSPECIFIED, 15_017).into()),
        Some(text) => problems.parse("sidecars.webhook", &text),
    };
    let authorizers = authorizers::parse(raw.authorizers, problems);
    let telemetry = raw
        .telemetry
        .map(|raw| telemetry::parse(raw, problems).into());

    Some(SidecarConfig {
        proxy_image: raw.proxy_image,
        capture_image: raw.capture_image,
        pull_secrets: raw.pull_secrets,
        resources: raw.resources,
        client_address: raw.client_address,
        istio_annotations: raw.istio_annotations || raw.semantics.is_istio(),
        outbound_traffic_policy: raw.outbound_traffic_policy,
        webhook: webhook?,
        ingress: raw.ingress,
        read_secrets: raw.read_secrets,
        root_namespaces: raw
            .root_namespaces
            .into_iter()
            .chain(if raw.semantics.is_istio() {
                ISTIO_ROOT.parse().ok()
            } else {
                None
            })
            .collect(),
        authorizers: authorizers.into(),
        semantics: raw.semantics,
        path_normalization: raw.path_normalization,
        trust_domain_aliases: raw.trust_domain_aliases,
        envoy_filter_namespaces: raw.envoy_filter_namespaces,
        cluster_local_failover: raw.cluster_local_failover,
        node_namespace: raw
            .node_namespace
            .or_else(|| DEFAULT_NODE_NAMESPACE.parse().ok())?,
        ambient: raw.ambient,
        telemetry,
    })
}
