//! Authorizes connections to an ambient pod.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_ir::{ForwardedExports, Ir, TargetPorts, Workload};
use agent_policy::{Call, Connection, ConnectionChecks, Domain, PolicyStage, Sent, Verdict};
use federation_model::{AppProtocol, ServiceId, SpiffeId};
use serde::{Deserialize, Serialize};

use crate::{ConnectionPolicy, Federation, Hop, PodWaypoint};

/// A pod in ambient mode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its identity.
    pub id: SpiffeId,
    /// Its workload, for metrics.
    pub workload: Arc<WorkloadInfo>,
    /// Its policies.
    pub policy: ConnectionPolicy,
    pub waypoint: Option<PodWaypoint>,
    /// The service ports of which it is an endpoint, ready or not.
    pub services: BTreeSet<ServicePortId>,
    /// The ports to which its exports lead.
    #[serde(default, skip_serializing_if = "TargetPorts::is_empty")]
    pub exported_ports: TargetPorts,
    /// The exports that it accepts from the local east-west gateways.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded_exports: Option<Arc<ForwardedExports>>,
    /// The first Service for each of its ports, with its DNS name.
    pub port_services: BTreeMap<u16, (ServiceId, Arc<str>)>,
    /// Whether it may connect only to Services and pods of the mesh.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_registry_only: bool,
}

/// A connection to a pod.
#[derive(Debug, Clone)]
pub struct Inbound {
    /// The verified identity of the client. `None` without mTLS.
    pub client: Option<SpiffeId>,
    /// If the client is the waypoint of other pods: the client whose requests it has routed.
    pub routed_for: Option<SpiffeId>,
    /// The address of the client, or of its east-west gateway.
    pub source: IpAddr,
    /// The address of the application.
    pub destination: SocketAddr,
    /// The SNI; empty without one.
    pub server_name: String,
    /// The service port in the SNI, if the pod [served](Member::serves) it when the connection
    /// began.
    pub service: Option<ServicePortId>,
    /// Decided when the connection began.
    pub hop: Hop,
}

impl Member {
    /// `None` for a pod outside of ambient mode.
    pub fn new(ir: &Ir, pod: &Workload) -> Option<Self> {
        if !pod.mode.is_ambient() {
            return None;
        }

        let mtls_required = pod.mtls_required.clone();
        let policies = ir.policies.get(&pod.class());

        let tcp_ports = pod
            .protocols
            .iter()
            .filter(|(_, app)| **app == AppProtocol::Tcp)
            .map(|(port, _)| *port);

        let with_host = |id: &ServiceId| {
            (
                id.clone(),
                Domain::Cluster.host(id, ir.cluster_domain()).into(),
            )
        };

        Some(Self {
            id: pod.id.clone(),
            workload: Arc::clone(&pod.info),
            policy: ConnectionPolicy::new(&policies, mtls_required, tcp_ports.collect()),
            waypoint: PodWaypoint::new(ir, pod, &policies),
            services: ir.services_of(pod).cloned().collect(),
            exported_ports: ir.exported_ports(pod),
            forwarded_exports: ir.forwarded_exports.get(&pod.namespace).cloned(),
            port_services: pod
                .port_services
                .iter()
                .map(|(port, id)| (*port, with_host(id)))
                .collect(),
            is_registry_only: ir.confines_ambient_pod(pod),
        })
    }

    /// Whether a connection counts as a connection to `service`, which its SNI names. A client with
    /// a route to the pod chooses the SNI and the port.
    pub fn serves(
        &self,
        service: &ServicePortId,
        inbound: &Inbound,
        federation: &Federation,
    ) -> bool {
        let is_forwarded = self.forwarded_exports.as_ref().is_some_and(|forwarded| {
            forwarded.includes(
                service,
                inbound.source,
                &inbound.server_name,
                &federation.trust.cluster,
            )
        });
        is_forwarded || self.is_endpoint(service, inbound.destination.port())
    }

    /// Whether the connections to a port belong to its waypoint. `None`: what the client sends
    /// decides.
    pub fn is_http(&self, port: u16) -> Option<bool> {
        if self.policy.accepts_only_http(port) {
            return Some(true);
        }
        self.waypoint.as_ref()?.is_http(port)
    }

    fn is_endpoint(&self, service: &ServicePortId, port: u16) -> bool {
        self.services.contains(service)
            && self
                .exported_ports
                .get(service)
                .is_none_or(|ports| ports.contains(&port))
    }

    /// The checks of the node proxy for connections that take `hop`.
    pub fn checks(&self, federation: &Federation, hop: Hop) -> ConnectionChecks<impl PolicyStage> {
        let hop = if self.waypoint.is_some() {
            hop
        } else {
            Hop::Direct
        };

        ConnectionChecks {
            trust: Arc::clone(&federation.trust),
            exports: Arc::clone(&federation.exports),
            mtls_required: self.policy.required.clone(),
            // The last stage knows the hop, and so whether a proxy reads HTTP.
            http_required: PortSet::default(),
            policies: crate::policy::AtHop(&self.policy, hop),
        }
    }

    /// Decides about a new or open connection.
    ///
    /// # Errors
    /// With the reason for the denial.
    pub fn authorize(&self, federation: &Federation, inbound: &Inbound) -> Result<(), String> {
        if inbound.hop == Hop::FromWaypoint {
            if inbound.is_from(self.waypoint.as_ref()) {
                return Ok(());
            }
            return Err("the client is not the waypoint of the pod".to_owned());
        }

        let decision = self
            .checks(federation, inbound.hop)
            .decide(inbound.service.as_ref(), inbound.call());
        if decision.verdict != Verdict::Allowed {
            return Err(decision.reason);
        }

        self.authorize_routed(federation, inbound)
    }

    /// A client must not gain access by the identity of a waypoint, unless a policy names that
    /// waypoint.
    fn authorize_routed(&self, federation: &Federation, inbound: &Inbound) -> Result<(), String> {
        let (Some(waypoint), Some(client)) = (&inbound.client, &inbound.routed_for) else {
            return Ok(());
        };

        let (rules, sent) = match &self.waypoint {
            Some(own) if inbound.hop == Hop::ToWaypoint => (&own.rules, Sent::Any),
            _ => (&self.policy.rules, Sent::Tcp),
        };

        let mut call = Call {
            client: Some(client),
            sent,
            ..inbound.call()
        };

        call.connection.source = None;
        let own = &federation.trust.trust_domain;
        if rules.favors(own, waypoint, Some(client))
            && rules.decide(own, call).verdict != Verdict::Allowed
        {
            return Err(format!(
                "the policies treat {client} worse than the waypoint that has routed its requests"
            ));
        }

        Ok(())
    }

    /// Whether the waypoint denies all new requests on a connection.
    pub fn denies_all_requests(&self, federation: &Federation, inbound: &Inbound) -> bool {
        inbound.hop == Hop::ToWaypoint
            && self.waypoint.as_ref().is_some_and(|waypoint| {
                waypoint
                    .rules
                    .decide(&federation.trust.trust_domain, inbound.call())
                    .verdict
                    == Verdict::Denied
            })
    }
}

impl Inbound {
    fn call(&self) -> Call<'_> {
        Call {
            client: self.client.as_ref(),
            port: NonZeroU16::new(self.destination.port()).unwrap_or(NonZeroU16::MAX),
            sent: Sent::Any,
            connection: Connection {
                source: Some(self.source),
                destination: Some(self.destination.ip()),
                server_name: Some(&self.server_name),
                serial: None,
            },
        }
    }
}
