//! How the node proxy of a pod works with its waypoint.

use std::collections::BTreeMap;
use std::net::IpAddr;

use std::sync::Arc;

use agent_ir::waypoint::{CLIENT_ALPN, OWN_IDENTITY_ALPN, pod_name};
use agent_ir::{Ir, Workload};
use agent_policy::{Authorization, EffectivePolicies, USE_WAYPOINT};
use federation_model::{AppProtocol, SpiffeId};
use serde::{Deserialize, Serialize};

use crate::{Inbound, Route};

/// The waypoint that a pod names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodWaypoint {
    /// The name of its Gateway.
    pub name: String,
    /// `None` if it does not exist.
    pub id: Option<SpiffeId>,
    /// Its ready Envoys.
    pub route: Route,
    /// The SNI for this pod, in both directions.
    pub server_name: String,
    /// The protocols that Services declare for the ports of the pod.
    protocols: BTreeMap<u16, AppProtocol>,
    /// The addresses of the pod.
    addresses: Vec<IpAddr>,
    /// The rules that it enforces.
    pub(crate) rules: Arc<Authorization>,
    /// The same waypoint in other clusters. Each can name the clients of its trust domain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) equals: Vec<SpiffeId>,
}

/// Where a connection to a pod goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hop {
    /// To the application. The pod had no waypoint, so the protocol is unknown.
    Direct,
    /// To the application, because it is not HTTP.
    NotHttp,
    ToWaypoint,
    /// To the application, with requests that the waypoint has allowed.
    FromWaypoint,
}

impl PodWaypoint {
    pub(crate) fn new(ir: &Ir, pod: &Workload, policies: &EffectivePolicies) -> Option<Self> {
        let name = pod.labels.get(USE_WAYPOINT)?.clone();
        let waypoint = ir.waypoint(pod);
        let server_name = pod_name(&pod.network.as_ref()?.uid);
        let envoys = waypoint
            .iter()
            .flat_map(|waypoint| waypoint.envoys(server_name.clone(), &ir.trust().cluster));

        Some(Self {
            name,
            id: waypoint.map(|waypoint| waypoint.id.clone()),
            route: Route::to(envoys.map(|envoy| (&envoy).into()).collect()),
            server_name,
            protocols: pod.protocols.clone(),
            addresses: pod.addresses.clone(),
            rules: policies.http.clone(),
            equals: waypoint
                .map(|waypoint| waypoint.equals.clone())
                .unwrap_or_default(),
        })
    }

    /// Whether a port is declared as HTTP. `None`: what the client sends decides.
    pub(crate) fn is_http(&self, port: u16) -> Option<bool> {
        self.protocols
            .get(&port)
            .filter(|app| **app != AppProtocol::Undeclared)
            .map(|app| *app != AppProtocol::Tcp)
    }
}

impl Inbound {
    /// Replaces the waypoint of the pod by the client that it names in its ALPN protocols. Another
    /// one of Istio's waypoints stays the client, and what it names can only deny the connection.
    ///
    /// # Errors
    /// If another peer names a client. It can be the previous waypoint, whose identity must not
    /// decide.
    pub fn resolve_client(
        &mut self,
        waypoint: Option<&PodWaypoint>,
        protocols: &[Box<[u8]>],
    ) -> Result<(), &'static str> {
        let Some(named) = protocols
            .iter()
            .find_map(|name| name.strip_prefix(CLIENT_ALPN.as_bytes()))
        else {
            return Ok(());
        };

        let (source, client) =
            parse_client(named).ok_or("the waypoint has named an invalid client")?;

        if !self.is_from(waypoint) {
            let peer = self
                .client
                .as_ref()
                .filter(|peer| peer.trust_domain() == client.trust_domain());

            let peer = peer.ok_or("a waypoint can name only the clients of its trust domain")?;
            if waypoint.is_some_and(|waypoint| waypoint.equals.contains(peer)) {
                self.client = Some(client);
            } else if protocols
                .iter()
                .any(|name| **name == *OWN_IDENTITY_ALPN.as_bytes())
            {
                self.routed_for = Some(client);
            } else {
                return Err("only the waypoint of the pod can name a client");
            }

            return Ok(());
        }

        self.source = source.to_canonical();
        self.client = Some(client);

        // The waypoint can have used another IP family than the client.
        let mut addresses = waypoint.iter().flat_map(|waypoint| &waypoint.addresses);
        let own = addresses.find(|own| own.is_ipv4() == self.source.is_ipv4());
        self.destination
            .set_ip(*own.ok_or("the pod has no address in the IP family of the client")?);
        Ok(())
    }

    pub(crate) fn is_from(&self, waypoint: Option<&PodWaypoint>) -> bool {
        self.client.is_some() && waypoint.is_some_and(|waypoint| waypoint.id == self.client)
    }
}

fn parse_client(named: &[u8]) -> Option<(IpAddr, SpiffeId)> {
    let (address, id) = str::from_utf8(named).ok()?.split_once(' ')?;
    Some((address.parse().ok()?, id.parse().ok()?))
}

#[cfg(test)]
mod previous_release;
