//! The plan of one service.

use std::sync::Arc;

use federation_model::data_plane::{EgressListener, IngressRoute, ServicePortId};
use federation_model::export::Protocol;
use federation_model::proxy_imports::ProxyPort;
use federation_model::{ServiceId, UnixMillis};

use super::context::PlanContext;
use super::egress::RankedPort;
use super::service::{ServiceInputs, VisibleService};
use super::{dns, egress, ingress};
use crate::desired::DnsService;

/// What one service adds to the desired state. The planner adds the listen ports of the gateways.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ServicePlan {
    pub(super) dns: Option<Arc<DnsService>>,
    pub(super) ingress: Vec<(ServicePortId, IngressRoute)>,
    pub(super) egress: Vec<(ServicePortId, EgressListener)>,
    pub(super) udp_ingress: Vec<(ServicePortId, IngressRoute)>,
    pub(super) udp_egress: Vec<(ServicePortId, EgressListener)>,
    pub(super) proxy_ports: Vec<(ServicePortId, Arc<ProxyPort>)>,
    /// When the plan changes without new input.
    pub(super) next_change_at: Option<UnixMillis>,
}

impl ServicePlan {
    pub(super) fn new(
        id: &ServiceId,
        inputs: &ServiceInputs,
        context: &PlanContext,
        now: UnixMillis,
    ) -> Self {
        let Some(service) = VisibleService::new(id, inputs, &context.cluster) else { return Self::default() };
        let [tcp, udp] =
            [Protocol::Tcp, Protocol::Udp].map(|protocol| egress::ports(&service, protocol, context, now));
        let listeners = |ports: &[RankedPort<'_>]| {
            ports.iter().map(|port| (port.id.clone(), port.for_gateways())).collect()
        };
        Self {
            dns: dns::records(&service, context).map(Arc::new),
            ingress: ingress::routes(&service, Protocol::Tcp, context),
            egress: listeners(&tcp),
            udp_ingress: ingress::routes(&service, Protocol::Udp, context),
            udp_egress: listeners(&udp),
            proxy_ports: tcp.iter().map(|port| (port.id.clone(), port.for_proxies().into())).collect(),
            next_change_at: tcp.iter().chain(&udp).filter_map(|port| port.ranking.next_change_at).min(),
        }
    }
}
