//! Where an east-west gateway or a node proxy connects to for a service port.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU16, NonZeroU32};
use std::sync::Arc;
use std::time::Duration;

use federation_model::AppProtocol;
use federation_model::ids::{ClusterId, Namespace};
use federation_model::spiffe_id::SpiffeId;
use federation_model::trust_domain::TrustDomain;
use serde::{Deserialize, Serialize};

use crate::ClusterTag;

/// A port of an imported service that local clients may call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EgressListener {
    /// The VIP of the service as seen in this cluster: one address per IP family in use.
    pub vip: Vec<IpAddr>,
    /// The port on the gateway's own addresses, if Kubernetes translates VIPs to them. `None` if
    /// the VIPs are addresses of the gateway's machine; it then listens there, on the port of the
    /// service.
    #[serde(default)]
    pub listen_port: Option<NonZeroU16>,
    /// The application protocol.
    pub app: AppProtocol,
    /// How long an Envoy waits for a connection to a target ([`crate::proxy_timing`]). Gateways
    /// have a limit of their own.
    #[serde(default = "default_connect_timeout")]
    pub connect_timeout: Duration,
    /// Whether connections of one client IP go to the same target while it is available (core/v1
    /// `sessionAffinity: ClientIP`).
    #[serde(default)]
    pub sticky: bool,
    /// With `sticky`: how long a proxy remembers the target of an idle client. `None`: not at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity_seconds: Option<NonZeroU32>,
    /// Set if the service fails over manually. Connections to all other clusters are closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_cluster: Option<ClusterId>,
    /// Targets by priority. A group is used only if no target of an earlier group is reachable.
    /// Shared between configurations; the `Vec` makes comparison of equal pointers cheap.
    pub groups: Arc<Vec<TargetGroup>>,
}

impl EgressListener {
    /// A port without addresses whose targets have one priority.
    pub fn new(app: AppProtocol, targets: Vec<Target>) -> Self {
        let groups =
            Vec::from_iter((!targets.is_empty()).then_some(TargetGroup { targets })).into();
        Self {
            vip: Vec::new(),
            listen_port: None,
            app,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            sticky: false,
            affinity_seconds: None,
            active_cluster: None,
            groups,
        }
    }

    /// The targets of all priorities.
    pub fn targets(&self) -> impl Iterator<Item = &Target> {
        self.groups.iter().flat_map(|group| &group.targets)
    }
}

/// The connect timeout for near targets. TCP repeats a lost SYN after 1 s, and the kernel's timer
/// can be 64 ms late.
pub const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_millis(1_080);

fn default_connect_timeout() -> Duration {
    DEFAULT_CONNECT_TIMEOUT
}

/// Targets with the same priority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetGroup {
    /// At least one target.
    pub targets: Vec<Target>,
}

/// An address to dial.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// IP address and port.
    pub address: SocketAddr,
    /// Its share of the group's traffic, at least 1.
    pub weight: u32,
    /// The cluster of the target.
    pub cluster: ClusterId,
    /// How to connect to it.
    pub via: Via,
}

impl Target {
    /// A target with weight 1.
    pub fn new(address: SocketAddr, cluster: ClusterId, via: Via) -> Self {
        Self {
            address,
            weight: 1,
            cluster,
            via,
        }
    }
}

/// How to connect to a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Via {
    /// Plain TCP or UDP, to an endpoint of this cluster.
    Plain,
    /// mTLS, to the gateway of another cluster or to a pod with its own proxy.
    Mtls {
        /// The server name to send.
        sni: String,
        /// The trust domain of the server. Only its bundle can verify the certificate.
        trust_domain: TrustDomain,
        /// The accepted identities.
        expect: ExpectedPeer,
    },
}

impl Via {
    /// mTLS to a sidecar with one of these identities; plaintext if there are none.
    pub fn sidecar(
        port: u16,
        host: impl fmt::Display,
        ids: impl IntoIterator<Item = SpiffeId>,
    ) -> Self {
        let ids: BTreeSet<_> = ids.into_iter().collect();
        let Some(trust_domain) = ids.first().map(|id| id.trust_domain().clone()) else {
            return Self::Plain;
        };

        Self::Mtls {
            sni: crate::sni(port, "", host),
            trust_domain,
            expect: ExpectedPeer::OneOf(ids),
        }
    }

    /// The cluster that the server name asks a gateway to forward to.
    pub fn cluster_tag(&self) -> Option<ClusterTag> {
        match self {
            Self::Plain => None,
            Self::Mtls { sni, .. } => ClusterTag::in_server_name(sni),
        }
    }

    /// Whether the proxy of a workload can terminate mTLS, and not only a gateway.
    pub fn reaches_workload(&self) -> bool {
        match self {
            Self::Plain => false,
            Self::Mtls {
                expect: ExpectedPeer::OneOf(ids),
                ..
            } => !ids.iter().all(SpiffeId::is_gateway),
            Self::Mtls {
                expect: ExpectedPeer::AnyOfNamespace(_),
                ..
            } => true,
        }
    }
}

/// Accepted identities of an mTLS server, in addition to its trust domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpectedPeer {
    /// One of these SPIFFE ids.
    OneOf(BTreeSet<SpiffeId>),
    /// Any workload of this namespace.
    AnyOfNamespace(Namespace),
}

impl ExpectedPeer {
    /// Whether to accept the server `id` in the trust domain `domain`.
    pub fn accepts(&self, domain: &TrustDomain, id: &SpiffeId) -> bool {
        id.trust_domain() == domain
            && match self {
                Self::OneOf(ids) => ids.contains(id),
                Self::AnyOfNamespace(namespace) => id.namespace() == Some(namespace.as_str()),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_peer_checks_trust_domain_and_identity() {
        let domain: TrustDomain = "east.lab".parse().unwrap();
        let one_of = ExpectedPeer::OneOf(BTreeSet::from(["spiffe://east.lab/ns/demo/sa/echo"
            .parse()
            .unwrap()]));
        let any = ExpectedPeer::AnyOfNamespace("demo".parse().unwrap());

        // SPIFFE id, accepted by the list, accepted by the namespace.
        let cases = [
            ("spiffe://east.lab/ns/demo/sa/echo", true, true),
            ("spiffe://east.lab/ns/demo/sa/other", false, true),
            ("spiffe://east.lab/ns/prod/sa/echo", false, false),
            ("spiffe://east.lab/isthmus/gateway", false, false),
            ("spiffe://west.lab/ns/demo/sa/echo", false, false),
        ];

        for (id, exact, namespace) in cases {
            let id = id.parse().unwrap();
            assert_eq!(
                (one_of.accepts(&domain, &id), any.accepts(&domain, &id)),
                (exact, namespace),
                "{id}"
            );
        }
    }
}
