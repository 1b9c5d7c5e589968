//! The plan of one service.

use std::iter::repeat;
use std::sync::Arc;

use agent_data_plane::{ExportedPort, ServicePortId};
use agent_ir::ImportedPort;
use agent_ir::dns::DnsService;
use federation_model::export::Protocol;
use federation_model::{ExportKind, ServiceId, UnixMillis};

use super::context::PlanContext;
use super::dns;
use super::service::{ServiceInputs, VisibleService};
use crate::pod_access::{self, DirectEndpoint, RemotePorts};
use crate::{CapacityUse, exported_ports, imported_ports};

/// What one service adds to the desired state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServicePlan {
    pub(crate) dns: Option<Arc<DnsService>>,
    pub(crate) direct: Option<Arc<[DirectEndpoint]>>,
    pub(crate) remote: Option<Arc<RemotePorts>>,
    pub(crate) exports: Vec<(ServicePortId, ExportedPort)>,
    pub(crate) imports: Vec<(ServicePortId, Arc<ImportedPort>)>,
    pub(crate) udp_exports: Vec<(ServicePortId, ExportedPort)>,
    pub(crate) udp_imports: Vec<(ServicePortId, Arc<ImportedPort>)>,
    pub(crate) capacity: Option<CapacityUse>,
    /// When the plan changes without new input.
    pub(crate) next_change_at: Option<UnixMillis>,
}

impl ServicePlan {
    pub(crate) fn new(
        id: &ServiceId,
        inputs: &ServiceInputs,
        context: &PlanContext,
        now: UnixMillis,
    ) -> Self {
        let Some(service) = VisibleService::new(id, inputs, &context.cluster) else {
            return Self::default();
        };

        let [tcp, udp] = [Protocol::Tcp, Protocol::Udp]
            .map(|protocol| imported_ports::ports(&service, protocol, context, now));
        let [imports, udp_imports] = [&tcp, &udp].map(|ports| {
            Vec::from_iter(
                ports
                    .iter()
                    .map(|port| (port.id.clone(), Arc::new(port.import()))),
            )
        });

        let dns = dns::records(&service, context).map(Arc::new);

        let ports = repeat(Protocol::Tcp)
            .zip(&imports)
            .chain(repeat(Protocol::Udp).zip(&udp_imports));
        let remote = pod_access::remote_ports(&context.cluster, ports.clone());

        let direct = match service.import.kind {
            ExportKind::Headless if !context.has_derived_services => None,
            ExportKind::Headless => dns.as_deref().and_then(pod_access::headless_endpoints),
            ExportKind::ClusterSetIp if !service.access.local_path.is_direct() => None,
            ExportKind::ClusterSetIp => Some(pod_access::preferred_pods(&context.cluster, ports)),
        };

        Self {
            dns,
            direct,
            remote: Some(Arc::new(remote)),
            exports: exported_ports::routes(&service, Protocol::Tcp, context),
            imports,
            udp_exports: exported_ports::routes(&service, Protocol::Udp, context),
            udp_imports,
            capacity: tcp
                .iter()
                .chain(&udp)
                .next()
                .and_then(|port| CapacityUse::new(&service, &port.ranking, &context.cluster)),
            next_change_at: tcp
                .iter()
                .chain(&udp)
                .filter_map(|port| port.ranking.next_change_at)
                .min(),
        }
    }
}
