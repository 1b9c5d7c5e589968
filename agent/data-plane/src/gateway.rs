//! The configuration of the east-west gateways of one cluster. It is complete: a gateway keeps
//! serving without the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::sync::Arc;

use federation_model::SharedMap;
use federation_model::SpiffeId;
use federation_model::drain::DrainScope;
use federation_model::export::ExportScope;
use federation_model::ids::ClusterId;
use serde::{Deserialize, Serialize};

use crate::ActiveExports;
use crate::client_filter::ClientAccess;
use crate::client_rules::ClientRules;
use crate::endpoint_selector::TraitsByAddress;
use crate::{
    Admission, CompletedDrain, Denial, EgressListener, GatewayPaths, ServicePortId, Trust,
};

/// The configuration of a gateway.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayConfig {
    /// The local cluster, and the trust domains of all clusters.
    #[serde(flatten)]
    pub trust: Trust,
    /// The addresses at which the gateway reaches other clusters, for health checks.
    #[serde(default)]
    pub peers: BTreeMap<ClusterId, BTreeSet<SocketAddr>>,
    /// Reverse sessions, relays and the HTTP proxy.
    #[serde(default)]
    pub paths: GatewayPaths,
    /// Services that other clusters may call.
    pub ingress: SharedMap<ServicePortId, ExportedPort>,
    /// Imported services that local clients may call.
    pub egress: SharedMap<ServicePortId, EgressListener>,
    /// Like `ingress`, for UDP.
    #[serde(default)]
    pub udp_ingress: SharedMap<ServicePortId, ExportedPort>,
    /// Like `egress`, for UDP. The application protocol and the connect timeout have no meaning.
    #[serde(default)]
    pub udp_egress: SharedMap<ServicePortId, EgressListener>,
    /// The drains of the local cluster that have reached 0 %.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub drains: BTreeMap<DrainScope, CompletedDrain>,
    /// Ready endpoints that the drain of a zone has removed from the UDP ports, also before it
    /// reaches 0 %. Their flows continue.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub withheld_endpoints: BTreeSet<IpAddr>,
    #[serde(default, skip_serializing_if = "ActiveExports::is_empty")]
    pub active_exports: ActiveExports,
    /// Which local clients may use `egress` and `udp_egress`.
    #[serde(default, skip_serializing_if = "ClientAccess::is_empty")]
    pub clients: ClientAccess,
}

/// A port of a local service that other clusters may call through the gateway.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedPort {
    /// The clusters that may call it.
    pub scope: ExportScope,
    /// Whether all endpoints terminate mTLS themselves, so that the gateway forwards by SNI.
    pub end_to_end: bool,
    /// Ready endpoints in this cluster. Shared between configurations.
    pub endpoints: Arc<BTreeSet<SocketAddr>>,
    /// What clients select these endpoints by, and the mTLS mode of each.
    #[serde(default)]
    pub traits: Arc<TraitsByAddress>,
    /// See [`EgressListener::sticky`].
    #[serde(default)]
    pub sticky: bool,
    /// See [`EgressListener::affinity_seconds`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity_seconds: Option<NonZeroU32>,
    /// Parts of the endpoints, by lower-case name. Clients name one in the SNI.
    #[serde(default)]
    pub subsets: BTreeMap<String, BTreeSet<SocketAddr>>,
    /// The authorization rules, if the gateway terminates mTLS. Otherwise, the endpoints decide.
    #[serde(default)]
    pub clients: ClientRules,
    /// Whether endpoints get a PROXY protocol header, which names the client.
    #[serde(default)]
    pub proxy_protocol: bool,
}

impl ExportedPort {
    /// Authorizes a client whose mTLS the gateway terminates.
    ///
    /// # Errors
    /// With the first check that fails.
    pub fn authorize(&self, trust: &Trust, client: &SpiffeId) -> Result<(), Denial> {
        trust.admit(Admission {
            client: Some(client),
            scope: Some(&self.scope),
            ..Admission::default()
        })?;

        if self.clients.allow(client, &trust.trust_domain) {
            Ok(())
        } else {
            Err(Denial::GatewayPolicy)
        }
    }

    /// Whether the gateway forwards TLS to this endpoint, instead of terminating mTLS.
    pub fn is_end_to_end(&self, endpoint: &SocketAddr) -> bool {
        self.traits
            .get(endpoint)
            .map_or(self.end_to_end, |traits| traits.end_to_end)
    }

    /// The endpoints of a subset; `None` if there is no such subset. An empty name stands for all
    /// endpoints.
    pub fn endpoints_of(&self, subset: &str) -> Option<&BTreeSet<SocketAddr>> {
        if subset.is_empty() {
            Some(&self.endpoints)
        } else {
            self.subsets.get(subset)
        }
    }
}
