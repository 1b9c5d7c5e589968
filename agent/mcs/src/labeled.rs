//! The Services of users that are exported by a label, or fail over under their own name.

use std::collections::{BTreeMap, BTreeSet};

use agent_exports::derive::cluster_ip_ports;
use agent_objects::service_labels::{Decision, ExportDecision, Obstacle, metrics_ports};
use federation_model::{IpFamily, ServicePort};
use k8s_openapi::api::core::v1::Service;

/// A Service to which one of the two labels applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabeledService {
    pub uid: String,
    pub export: ExportDecision,
    /// The annotations of a new generated export.
    pub export_annotations: BTreeMap<String, String>,
    /// `None` if no label asks for failover.
    pub failover: Option<Result<FailoverService, Obstacle>>,
}

/// A Service that can fail over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverService {
    /// Without the ports for metrics.
    pub ports: Vec<ServicePort>,
    pub families: BTreeSet<IpFamily>,
    pub has_selector: bool,
    /// Whether one of its own EndpointSlices has a ready endpoint.
    pub has_ready_pod: bool,
}

impl LabeledService {
    /// `None` if no label applies.
    pub fn new(service: &Service, decision: &Decision, has_ready_pod: bool) -> Option<Self> {
        if decision.export == ExportDecision::Absent && decision.failover.is_none() {
            return None;
        }

        let spec = service.spec.as_ref()?;
        let names = spec.ip_families.as_deref().unwrap_or_default();
        let families = [IpFamily::IPv4, IpFamily::IPv6]
            .into_iter()
            .filter(|family| names.iter().any(|name| name == family.as_str()));

        let metrics = metrics_ports(service);
        let mut ports = cluster_ip_ports(spec).unwrap_or_default();
        ports.retain(|port| !metrics.contains(&port.port));

        let failover = FailoverService {
            ports,
            families: families.collect(),
            has_selector: spec.selector.as_ref().is_some_and(|it| !it.is_empty()),
            has_ready_pod,
        };

        Some(Self {
            uid: service.metadata.uid.clone().unwrap_or_default(),
            export: decision.export,
            export_annotations: BTreeMap::new(),
            failover: decision.failover.map(|result| result.map(|()| failover)),
        })
    }

    /// Whether its EndpointSlice may list the gateways.
    pub(crate) fn needs_other_clusters(&self) -> bool {
        matches!(&self.failover, Some(Ok(service)) if !service.has_ready_pod)
    }
}
