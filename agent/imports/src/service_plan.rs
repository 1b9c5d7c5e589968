//! The plan of one service.

use std::sync::Arc;

use agent_data_plane::{ExportedPort, ServicePortId};
use agent_ir::ImportedPort;
use agent_ir::dns::DnsService;
use federation_model::export::Protocol;
use federation_model::{ServiceId, UnixMillis};

use super::context::PlanContext;
use super::dns;
use super::service::{ServiceInputs, VisibleService};
use crate::imported_ports::RankedPort;
use crate::{exported_ports, imported_ports};

/// What one service adds to the desired state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServicePlan {
    pub(crate) dns: Option<Arc<DnsService>>,
    pub(crate) exports: Vec<(ServicePortId, ExportedPort)>,
    pub(crate) imports: Vec<(ServicePortId, Arc<ImportedPort>)>,
    pub(crate) udp_exports: Vec<(ServicePortId, ExportedPort)>,
    pub(crate) udp_imports: Vec<(ServicePortId, Arc<ImportedPort>)>,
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
        let Some(service) = VisibleService::new(id, inputs, &context.cluster) else { return Self::default() };
        let [tcp, udp] = [Protocol::Tcp, Protocol::Udp]
            .map(|protocol| imported_ports::ports(&service, protocol, context, now));
        let imports = |ports: &[RankedPort<'_>]| {
            ports.iter().map(|port| (port.id.clone(), port.import().into())).collect()
        };
        Self {
            dns: dns::records(&service, context).map(Arc::new),
            exports: exported_ports::routes(&service, Protocol::Tcp, context),
            imports: imports(&tcp),
            udp_exports: exported_ports::routes(&service, Protocol::Udp, context),
            udp_imports: imports(&udp),
            next_change_at: tcp.iter().chain(&udp).filter_map(|port| port.ranking.next_change_at).min(),
        }
    }
}
