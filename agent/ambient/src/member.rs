//! Authorizes connections to an ambient pod.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_ir::{Ir, NodePod, WorkloadClass};
use agent_policy::{Call, Connection, Domain, Sent, Verdict};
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
    /// Its waypoint.
    pub waypoint: Option<PodWaypoint>,
    /// The service ports of which it is an endpoint, ready or not.
    pub services: BTreeSet<ServicePortId>,
    /// The first Service for each of its ports, with its DNS name.
    pub port_services: BTreeMap<u16, (ServiceId, Arc<str>)>,
}

/// A connection to a pod.
#[derive(Debug, Clone)]
pub struct Inbound {
    /// The verified identity of the client. `None` without mTLS.
    pub client: Option<SpiffeId>,
    /// The address of the client, or of its east-west gateway.
    pub source: IpAddr,
    /// The address of the application.
    pub destination: SocketAddr,
    /// The SNI; empty without one.
    pub server_name: String,
    /// The service port in the SNI, if the pod was one of its endpoints when the connection began.
    pub service: Option<ServicePortId>,
    /// Decided when the connection began.
    pub hop: Hop,
}

impl Member {
    /// `None` for a pod outside of ambient mode.
    pub fn new(ir: &Ir, of_node @ NodePod { namespace, member, .. }: &NodePod) -> Option<Self> {
        let pod = member.as_ref()?;
        let policies =
            ir.policies.get(&WorkloadClass::Pods(namespace.clone(), Some(Arc::clone(&pod.labels))));
        let tcp_ports =
            pod.protocols.iter().filter(|(_, app)| **app == AppProtocol::Tcp).map(|(port, _)| *port);
        let with_host = |id: &ServiceId| (id.clone(), Domain::Cluster.host(id).into());
        Some(Self {
            id: SpiffeId::workload(&ir.federation.trust_domain, namespace, &pod.service_account).ok()?,
            workload: Arc::clone(&pod.workload),
            policy: ConnectionPolicy::new(&policies, pod.required.clone(), tcp_ports.collect()),
            waypoint: PodWaypoint::new(ir, of_node, &policies),
            services: pod.services.clone(),
            port_services: pod.port_services.iter().map(|(port, id)| (*port, with_host(id))).collect(),
        })
    }

    /// Checks the scope of the export, and then the policies.
    ///
    /// # Errors
    /// With the reason for the denial.
    pub fn authorize(&self, federation: &Federation, inbound: &Inbound) -> Result<(), String> {
        let own = &federation.trust_domain;
        if inbound.hop == Hop::FromWaypoint {
            return inbound
                .is_from(self.waypoint.as_ref())
                .then_some(())
                .ok_or_else(|| "the client is not the waypoint of the pod".to_owned());
        }
        // The node proxy has no certificate of a client that a waypoint names.
        if inbound.client.as_ref().is_some_and(|client| federation.revokes(client)) {
            return Err("the identity of the client is revoked".to_owned());
        }
        if let Some(domain) =
            inbound.client.as_ref().map(SpiffeId::trust_domain).filter(|domain| *domain != own)
        {
            let cluster = federation
                .clusters
                .get(domain)
                .ok_or_else(|| format!("no cluster has the trust domain {domain}"))?;
            let scope = inbound.service.as_ref().and_then(|port| federation.exports.get(port));
            if !scope.is_some_and(|scope| scope.includes(&federation.cluster, cluster)) {
                return Err(format!("the service is not exported to {cluster}"));
            }
        }
        let hop = if self.waypoint.is_some() { inbound.hop } else { Hop::Direct };
        let decision = self.policy.decide(own, inbound.call(), hop);
        if decision.verdict == Verdict::Allowed { Ok(()) } else { Err(decision.reason) }
    }

    /// Whether the waypoint denies all new requests on a connection.
    pub fn denies_all_requests(&self, federation: &Federation, inbound: &Inbound) -> bool {
        let waypoint = self.waypoint.as_ref().filter(|_| inbound.hop == Hop::ToWaypoint);
        waypoint.is_some_and(|waypoint| {
            waypoint.rules.decide(&federation.trust_domain, inbound.call(), true).verdict == Verdict::Denied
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
            },
        }
    }
}
