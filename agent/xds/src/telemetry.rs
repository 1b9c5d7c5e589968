//! Adds metrics, access logs and traces to finished listeners.
//!
//! Envoy closes the connections of a filter chain that changes. So new settings get new chains, and
//! the earlier chains stay in the listener, where no new connection selects them. Discovering the
//! whole connection manager (ECDS) would be simpler, but Envoy 1.40 crashes if that is updated
//! after its listener was.
//!
//! Reading order: [`instrument`] → [`selection`] → [`metrics`] → [`filters`] → [`logs`] →
//! [`tracing`] → [`collector`].

pub(crate) mod collector;
pub(crate) mod filters;
pub(crate) mod history;
mod logs;
mod metrics;
pub(crate) mod proxy;
pub(crate) mod selection;
mod tracing;

use std::collections::BTreeMap;
use std::time::Duration;

use agent_data_plane::workload_info::WorkloadInfo;
use agent_envoy_api::envoy::config::core::v3::Metadata;
use agent_envoy_api::envoy::config::listener::v3::{self as lds, FilterChain, Listener};
use agent_envoy_api::envoy::data::accesslog::v3::AccessLogType;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use agent_policy::ClusterDomain;
use agent_policy::telemetry::{Mode, Signals};
use federation_model::ClusterId;
use prost::{Message, Name};
use serde::{Deserialize, Serialize};

use self::metrics::Destination;
use super::waypoint;
use crate::common::access_log::{both, not_at};
use crate::common::listener::REFUSED;
use crate::common::messages::{any, duration, struct_of};
use crate::outbound::external;
use crate::resource::Resource;
use crate::{inbound, security};

/// Precedes the hash in the name of a filter chain with telemetry.
const HASH_SEPARATOR: char = '#';
/// Istio's names of the service for unknown destinations that are allowed, and for those that are
/// blocked.
pub(crate) const PASSTHROUGH: &str = "PassthroughCluster";
pub(crate) const BLOCKED: &str = "BlackHoleCluster";
/// How often the bytes of an open outbound connection are reported.
const TCP_INTERVAL: Duration = Duration::from_secs(15);

/// What the filter chains of an Envoy report. It must hold all that they depend on: an earlier
/// version is encoded again from it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Settings {
    client: Signals,
    server: Signals,
    /// The workload and its cluster. Only collectors need them, so other Envoys share their
    /// listeners.
    origin: Option<(WorkloadInfo, ClusterId)>,
}

impl Settings {
    pub(crate) fn new(
        client: Signals,
        server: Signals,
        workload: &WorkloadInfo,
        cluster: &ClusterId,
    ) -> Self {
        let settings = Self {
            client,
            server,
            origin: None,
        };

        let origin = settings
            .collectors()
            .next()
            .map(|_| (workload.clone(), cluster.clone()));
        Self { origin, ..settings }
    }

    pub(crate) fn collectors(&self) -> impl Iterator<Item = &agent_policy::telemetry::Collector> {
        self.client.collectors().chain(self.server.collectors())
    }

    /// `service.name` in OpenTelemetry, as in Istio.
    fn service_name(&self) -> String {
        let name = |(workload, _): &(WorkloadInfo, _)| {
            format!("{}.{}", workload.canonical_service, workload.namespace)
        };
        self.origin.as_ref().map(name).unwrap_or_default()
    }

    /// Istio's tags of spans.
    fn tags(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.origin.iter().flat_map(|(workload, cluster)| {
            [
                (
                    "istio.canonical_service",
                    workload.canonical_service.as_str(),
                ),
                ("istio.canonical_revision", &workload.canonical_revision),
                ("istio.namespace", &workload.namespace),
                ("istio.cluster_id", cluster.as_str()),
            ]
        })
    }
}

/// Names the service of a cluster or virtual host.
pub(crate) fn service_metadata(service: &str) -> Metadata {
    metadata("service", service)
}

/// Names the workload of an endpoint, for when no certificate does: it has no sidecar, or the
/// connection failed. The text equals the subject of its certificate.
pub(crate) fn peer_metadata(workload: Option<&WorkloadInfo>, cluster: &ClusterId) -> Metadata {
    let unknown = WorkloadInfo::default();
    metadata(
        "peer",
        &format!(
            "description={}",
            workload.unwrap_or(&unknown).description(cluster)
        ),
    )
}

fn metadata(key: &str, value: &str) -> Metadata {
    Metadata {
        filter_metadata: [("isthmus".to_owned(), struct_of(key, value))].into(),
        ..Metadata::default()
    }
}

/// Gives a listener the filter chains of all `versions`. New connections use those of the last one.
pub(crate) fn instrument(
    listener: &Resource,
    versions: &[&Settings],
    cluster_domain: &ClusterDomain,
) -> Resource {
    let decoded = Listener::decode(listener.body.value.as_slice()).ok();

    // The inbound listener has already counted the connections of the late detection.
    let counts = |listener: &Listener| {
        !listener.filter_chains.is_empty() && listener.name != inbound::late_detection::NAME
    };
    let Some(mut listener) = decoded.filter(counts) else {
        return listener.clone();
    };

    selection::use_matcher(&mut listener);
    let mode = if listener.name == inbound::LISTENER || listener.name.starts_with(waypoint::POD) {
        Mode::Server
    } else {
        Mode::Client
    };

    let mut chains = BTreeMap::new();
    let mut selected = BTreeMap::new();

    for settings in versions {
        for chain in &listener.filter_chains {
            let instrumented = instrument_chain(chain.clone(), settings, mode, cluster_domain);
            selected.insert(chain.name.clone(), instrumented.name.clone());
            chains.insert(instrumented.name.clone(), instrumented);
        }
    }

    listener.filter_chains = chains.into_values().collect();
    listener
        .filter_chain_matcher
        .iter_mut()
        .for_each(|matcher| selection::rename(matcher, &selected));
    Resource::new(&listener)
}

/// The name that a filter chain has without telemetry, if [`instrument`] has changed it.
pub(crate) fn original_name(chain: &str) -> Option<&str> {
    chain.rsplit_once(HASH_SEPARATOR).map(|(name, _)| name)
}

/// The new name contains the hash of the proxy, so settings that do not affect a chain share it.
fn instrument_chain(
    mut chain: FilterChain,
    settings: &Settings,
    mode: Mode,
    cluster_domain: &ClusterDomain,
) -> FilterChain {
    let (signals, destination) = match (mode, chain.name.as_str()) {
        // These connections pass through a second listener, which knows their destination.
        (_, external::TLS) => return chain,
        (_, name) if name.starts_with(waypoint::TUNNEL) => return chain,
        (Mode::Client, REFUSED) => (&settings.client, Destination::Blocked),
        (Mode::Client, _) => (&settings.client, Destination::Upstream),
        (Mode::Server, _) => (&settings.server, Destination::Application),
    };

    let is_forwarded = chain.name == waypoint::POD;
    let client = if is_forwarded {
        security::forwarded::CLIENT
    } else {
        security::PEER
    };

    let last = chain
        .filters
        .last_mut()
        .and_then(|filter| filter.config_type.as_mut());
    let Some(lds::filter::ConfigType::TypedConfig(proxy)) = last else {
        return chain;
    };

    edit(proxy, |manager: &mut HttpConnectionManager| {
        manager
            .access_log
            .extend(metrics::http(&signals.metrics, destination));

        manager.access_log.extend(logs::loggers(
            signals,
            settings,
            client,
            AccessLogType::DownstreamEnd,
            cluster_domain,
        ));

        manager.tracing = signals
            .tracing
            .as_ref()
            .map(|tracing| tracing::config(tracing, settings, cluster_domain));
    });

    edit(proxy, |proxy: &mut TcpProxy| {
        for log in &mut proxy.access_log {
            log.filter = log
                .filter
                .take()
                .map(|filter| both(not_at(&[AccessLogType::TcpUpstreamConnected]), filter));
        }

        let options = proxy.access_log_options.get_or_insert_default();
        options.flush_access_log_on_connected = true;

        let interval = options
            .access_log_flush_interval
            .get_or_insert_with(|| duration(TCP_INTERVAL));
        let interval = Duration::try_from(*interval).unwrap_or_default();
        proxy
            .access_log
            .extend(metrics::tcp(&signals.metrics, destination, interval));

        proxy.access_log.extend(logs::loggers(
            signals,
            settings,
            client,
            AccessLogType::TcpConnectionEnd,
            cluster_domain,
        ));
    });

    let hash = Resource::new(&proxy.value).version;
    chain.name = format!("{}{HASH_SEPARATOR}{hash:.8}", chain.name);
    if mode == Mode::Server && !is_forwarded {
        chain.filters.insert(0, filters::describe_connection());
    }

    chain
}

/// Changes a packed message if it has the type `M`.
pub(crate) fn edit<M: Message + Name + Default>(
    packed: &mut prost_types::Any,
    change: impl FnOnce(&mut M),
) {
    if let Ok(mut message) = packed.to_msg::<M>() {
        change(&mut message);
        *packed = any(&message);
    }
}
