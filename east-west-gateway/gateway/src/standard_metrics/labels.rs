//! The labels of a series. They equal those that `labels.lua` of the agent writes for Envoys.

use std::sync::Arc;

use east_west_gateway_route::RefusalReason;
use federation_model::data_plane::GatewayConfig;
use federation_model::workload_info::WorkloadInfo;
use federation_model::{ServiceId, SpiffeId};
use federation_trust::verify::VerifiedPeer;

/// The side of a connection that the gateway reports for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reporter {
    /// A local client.
    Source,
    /// A local endpoint.
    Destination,
}

/// What the labels of a connection depend on.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeriesKey {
    pub(super) reporter: Reporter,
    pub(super) service: ServiceId,
    pub(super) peer: Option<SpiffeId>,
    pub(super) description: Option<Arc<str>>,
    /// Envoy's response flag.
    pub(super) failure: Option<&'static str>,
}

impl SeriesKey {
    /// For an established connection. A local endpoint without a sidecar is no `peer`.
    pub fn new(reporter: Reporter, service: &ServiceId, peer: Option<&VerifiedPeer>) -> Self {
        let description = peer.and_then(|peer| peer.description.clone());
        Self {
            reporter,
            service: service.clone(),
            peer: peer.map(|peer| peer.id.clone()),
            description,
            failure: None,
        }
    }

    /// For a connection that reached no endpoint.
    #[must_use]
    pub fn failed(self, reason: RefusalReason) -> Self {
        Self { failure: Some(if reason == RefusalReason::NoEndpoint { "UH" } else { "UF" }), ..self }
    }

    /// The types of the values allow no character that needs an escape.
    pub(super) fn labels(&self, config: &GatewayConfig) -> Vec<(String, String)> {
        let (workload, cluster) =
            WorkloadInfo::identify(self.description.as_deref(), self.peer.as_ref(), &config.cluster_domains);
        let is_local = self.peer.is_none() && self.failure.is_none();
        let peer =
            (workload, if is_local { Some(config.cluster.clone()) } else { cluster }, self.peer.as_ref());
        let local = (WorkloadInfo::default(), Some(config.cluster.clone()), None);
        let (reporter, security, source, mut destination) = match self.reporter {
            Reporter::Source => ("source", "", local, peer),
            Reporter::Destination => ("destination", "mutual_tls", peer, local),
        };
        destination.0.namespace = self.service.namespace.to_string();
        let mut labels = Vec::new();
        let mut add = |side: &str, name: &str, value: &str| {
            labels
                .push((format!("{side}{name}"), if value.is_empty() { "unknown" } else { value }.to_owned()));
        };
        add("", "reporter", reporter);
        for (side, (workload, cluster, principal)) in [("source_", source), ("destination_", destination)] {
            add(side, "workload", &workload.name);
            add(side, "workload_namespace", &workload.namespace);
            add(side, "app", &workload.app);
            add(side, "version", &workload.version);
            add(side, "canonical_service", &workload.canonical_service);
            add(side, "canonical_revision", &workload.canonical_revision);
            add(side, "cluster", cluster.as_ref().map_or("", |cluster| cluster.as_str()));
            add(side, "principal", &principal.map(ToString::to_string).unwrap_or_default());
        }
        add("destination_", "service", &self.service.host());
        add("destination_", "service_name", self.service.name.as_str());
        add("destination_", "service_namespace", self.service.namespace.as_str());
        add("", "request_protocol", "tcp");
        add("", "response_flags", self.failure.unwrap_or("-"));
        add("", "connection_security_policy", security);
        labels
    }
}
