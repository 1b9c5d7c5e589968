//! The labels of a series. They equal those that `labels.lua` of the agent writes for Envoys.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::workload_info::WorkloadInfo;
use east_west_gateway_route::RefusalReason;
use federation_model::{ClusterId, ServiceId, SpiffeId, TrustDomain};
use federation_trust::verify::VerifiedPeer;

/// The side of a connection that the proxy reports for.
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
    pub(super) service: Option<ServiceId>,
    /// Absent for an imported service.
    pub(super) host: Option<Arc<str>>,
    /// The pod that a node proxy reports for.
    pub(super) pod: Option<(Arc<WorkloadInfo>, SpiffeId)>,
    pub(super) peer: Option<SpiffeId>,
    pub(super) description: Option<Arc<str>>,
    /// Envoy's response flag, or `DENY`.
    pub(super) failure: Option<&'static str>,
}

/// The source or the destination of a connection.
struct Party<'a> {
    workload: WorkloadInfo,
    cluster: Option<ClusterId>,
    principal: Option<&'a SpiffeId>,
}

impl SeriesKey {
    /// For an established connection. A local endpoint without a sidecar is no `peer`.
    pub fn new(reporter: Reporter, service: &ServiceId, peer: Option<&VerifiedPeer>) -> Self {
        Self {
            service: Some(service.clone()),
            ..Self::with_peer(reporter, peer)
        }
    }

    /// The same for a pod of a node proxy. `service` has the requested host, if it is known.
    pub fn of_pod(
        reporter: Reporter,
        pod: (Arc<WorkloadInfo>, SpiffeId),
        service: Option<(ServiceId, Arc<str>)>,
        peer: Option<&VerifiedPeer>,
    ) -> Self {
        let (service, host) = service.unzip();
        Self {
            service,
            host,
            pod: Some(pod),
            ..Self::with_peer(reporter, peer)
        }
    }

    fn with_peer(reporter: Reporter, peer: Option<&VerifiedPeer>) -> Self {
        let description = peer.and_then(|peer| peer.description.clone());
        Self {
            reporter,
            service: None,
            host: None,
            pod: None,
            peer: peer.map(|peer| peer.id.clone()),
            description,
            failure: None,
        }
    }

    /// For a connection that reached no endpoint.
    #[must_use]
    pub fn failed(self, reason: RefusalReason) -> Self {
        let flag = match reason {
            RefusalReason::NoEndpoint => "UH",
            RefusalReason::PolicyDenied => "DENY",
            _ => "UF",
        };

        Self {
            failure: Some(flag),
            ..self
        }
    }

    fn peer_party(
        &self,
        local: &ClusterId,
        clusters: &BTreeMap<TrustDomain, ClusterId>,
    ) -> Party<'_> {
        let (workload, cluster) =
            WorkloadInfo::identify(self.description.as_deref(), self.peer.as_ref(), clusters);
        let is_local = self.peer.is_none() && self.failure.is_none() && self.service.is_some();

        Party {
            workload,
            cluster: if is_local {
                Some(local.clone())
            } else {
                cluster
            },
            principal: self.peer.as_ref(),
        }
    }

    fn local_party(&self, local: &ClusterId) -> Party<'_> {
        let (workload, id) = self
            .pod
            .as_ref()
            .map(|(workload, id)| (workload.as_ref().clone(), id))
            .unzip();

        Party {
            workload: workload.unwrap_or_default(),
            cluster: Some(local.clone()),
            principal: id,
        }
    }

    /// The types of the values allow no character that needs an escape.
    pub(super) fn labels(
        &self,
        local: &ClusterId,
        clusters: &BTreeMap<TrustDomain, ClusterId>,
    ) -> Vec<(String, String)> {
        let peer = self.peer_party(local, clusters);
        let local = self.local_party(local);
        let (reporter, security, source, mut destination) = match self.reporter {
            Reporter::Source => ("source", "", local, peer),
            Reporter::Destination if self.peer.is_none() => ("destination", "none", peer, local),
            Reporter::Destination => ("destination", "mutual_tls", peer, local),
        };

        let service = self.service.as_ref();
        if let Some(service) = service {
            destination.workload.namespace = service.namespace.to_string();
        }

        let mut labels = Vec::new();
        let mut add = |side: &str, name: &str, value: &str| {
            labels.push((
                format!("{side}{name}"),
                if value.is_empty() { "unknown" } else { value }.to_owned(),
            ));
        };

        add("", "reporter", reporter);

        for (side, party) in [("source_", source), ("destination_", destination)] {
            let workload = party.workload;
            let cluster = party
                .cluster
                .as_ref()
                .map_or("", |cluster| cluster.as_str());
            let principal = party.principal.map(ToString::to_string).unwrap_or_default();

            add(side, "workload", &workload.name);
            add(side, "workload_namespace", &workload.namespace);
            add(side, "app", &workload.app);
            add(side, "version", &workload.version);
            add(side, "canonical_service", &workload.canonical_service);
            add(side, "canonical_revision", &workload.canonical_revision);
            add(side, "cluster", cluster);
            add(side, "principal", &principal);
        }

        let imported = service.map(ServiceId::host).unwrap_or_default();
        let host = self.host.as_deref().unwrap_or(&imported);
        let name = service.map_or("", |service| service.name.as_str());
        let namespace = service.map_or("", |service| service.namespace.as_str());
        add("destination_", "service", host);
        add("destination_", "service_name", name);
        add("destination_", "service_namespace", namespace);

        add("", "request_protocol", "tcp");
        add("", "response_flags", self.failure.unwrap_or("-"));
        add("", "connection_security_policy", security);
        labels
    }
}
