//! The plan of one service.

use std::sync::Arc;

use agent_data_plane::proxy_imports::ProxyPort;
use agent_data_plane::{EgressListener, IngressRoute, ServicePortId};
use agent_ir::dns::DnsService;
use federation_model::export::Protocol;
use federation_model::{ServiceId, UnixMillis};

use super::context::PlanContext;
use super::dns;
use super::service::{ServiceInputs, VisibleService};
use crate::imported_ports::RankedPort;
use crate::{exported_ports, imported_ports};

/// What one service adds to the desired state. The planner adds the listen ports of the gateways.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServicePlan {
    pub(crate) dns: Option<Arc<DnsService>>,
    pub(crate) ingress: Vec<(ServicePortId, IngressRoute)>,
    pub(crate) egress: Vec<(ServicePortId, EgressListener)>,
    pub(crate) udp_ingress: Vec<(ServicePortId, IngressRoute)>,
    pub(crate) udp_egress: Vec<(ServicePortId, EgressListener)>,
    pub(crate) proxy_ports: Vec<(ServicePortId, Arc<ProxyPort>)>,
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
        let listeners = |ports: &[RankedPort<'_>]| {
            ports.iter().map(|port| (port.id.clone(), port.for_gateways())).collect()
        };
        Self {
            dns: dns::records(&service, context).map(Arc::new),
            ingress: exported_ports::routes(&service, Protocol::Tcp, context),
            egress: listeners(&tcp),
            udp_ingress: exported_ports::routes(&service, Protocol::Udp, context),
            udp_egress: listeners(&udp),
            proxy_ports: tcp.iter().map(|port| (port.id.clone(), port.for_proxies().into())).collect(),
            next_change_at: tcp.iter().chain(&udp).filter_map(|port| port.ranking.next_change_at).min(),
        }
    }
}
