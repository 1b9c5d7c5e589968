//! The filters that know the pod: one describes its inbound connections, and one expands its series
//! at a scrape. Envoy discovers them (ECDS), so pods share their listeners.

use std::collections::{BTreeMap, BTreeSet};

use agent_envoy_api::envoy::config::listener::v3::Filter;
use agent_envoy_api::envoy::extensions::filters::http::lua::v3::Lua;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use agent_policy::{ClusterDomain, Domain};
use federation_model::{ClusterId, ServiceId, SpiffeId, TrustDomain};

use crate::common::filter_state::non_empty_string;
use crate::common::listener::discovered;
use crate::common::messages::{extension, inline};
use crate::resource::{Resource, ResourceSet};

/// The filter state with the service that an inbound connection is for.
pub(crate) const SERVICE: &str = "isthmus.service";
/// The same with the SPIFFE id and the subject of the client. They are set only after a successful
/// handshake.
pub(crate) const PRINCIPAL: &str = "isthmus.principal";
pub(crate) const SUBJECT: &str = "isthmus.subject";

const CONNECTION_FILTER: &str = "telemetry_connection";
/// The bootstrap of pods has this name too.
const SCRAPE_FILTER: &str = "telemetry_labels";
/// Maximum number of Services that the SNI can name. Each costs time for each connection.
const MAX_SERVICES: usize = 16;

pub(super) fn describe_connection() -> Filter {
    discovered::<Config>(CONNECTION_FILTER)
}

/// What the filters depend on.
#[derive(Debug, PartialEq)]
pub(crate) struct Pod {
    /// `None` for an ingress gateway.
    pub(crate) port_services: Option<BTreeMap<u16, ServiceId>>,
    /// The services of which the pod of a sidecar is an endpoint.
    pub(crate) services: BTreeSet<ServiceId>,
    pub(crate) cluster_domain: ClusterDomain,
    pub(crate) is_waypoint: bool,
    /// As in its certificate.
    pub(crate) description: String,
    pub(crate) id: Option<SpiffeId>,
    pub(crate) clusters: BTreeMap<TrustDomain, ClusterId>,
}

impl Pod {
    pub(crate) fn filters(&self) -> ResourceSet {
        let connection = self.port_services.as_ref().map(|ports| {
            extension(
                CONNECTION_FILTER,
                &connection_filter(ports, &self.services, &self.cluster_domain),
            )
        });
        let filters = connection
            .into_iter()
            .chain([extension(SCRAPE_FILTER, &self.script())]);

        filters
            .map(|filter| (filter.name.clone(), Resource::new(&filter)))
            .collect()
    }

    /// The types of the values allow no quotes or backslashes.
    fn script(&self) -> Lua {
        let id = self
            .id
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default();

        let clusters: String = self
            .clusters
            .iter()
            .map(|(domain, cluster)| format!("['{domain}']='{cluster}',"))
            .collect();

        let constants = format!(
            "local OWN, OWN_ID, CLUSTERS, IS_WAYPOINT = 'description={}', '{id}', {{{clusters}}}, {}",
            self.description, self.is_waypoint
        );

        Lua {
            default_source_code: Some(inline(format!(
                "{constants} {}",
                include_str!("labels.lua")
            ))),
            ..Lua::default()
        }
    }
}

/// The port decides the service, unless the SNI names another one of the pod.
fn connection_filter(
    port_services: &BTreeMap<u16, ServiceId>,
    services: &BTreeSet<ServiceId>,
    cluster_domain: &ClusterDomain,
) -> Config {
    let ports = port_services.iter().map(|(port, service)| {
        format!("{port}:'{}'", Domain::Cluster.host(service, cluster_domain))
    });
    let by_port = format!(
        "%CEL({{{}}}[destination.port])%",
        ports.collect::<Vec<_>>().join(",")
    );

    let hosts = services.iter().take(MAX_SERVICES).flat_map(|service| {
        [Domain::Cluster, Domain::Clusterset].map(|domain| domain.host(service, cluster_domain))
    });
    let by_sni = hosts.map(|host| {
        format!("%CEL(connection.requested_server_name.endsWith('_.{host}') ? '{host}' : '')%")
    });
    Config {
        on_new_connection: [by_port]
            .into_iter()
            .chain(by_sni)
            .map(|format| non_empty_string(SERVICE, &format))
            .collect(),
        on_downstream_tls_handshake: vec![
            non_empty_string(PRINCIPAL, "%DOWNSTREAM_PEER_URI_SAN%"),
            non_empty_string(SUBJECT, "%DOWNSTREAM_PEER_SUBJECT%"),
        ],
    }
}
