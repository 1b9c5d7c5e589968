//! Types of tracked connections and the rules for closing them.

use std::net::{IpAddr, SocketAddr};

use agent_data_plane::{GatewayConfig, ServicePortId};
use east_west_gateway_route::decide::check_relayed;
use east_west_gateway_route::{RefusalReason, authorize, authorize_datagrams};
use federation_model::ClusterId;
use federation_trust::BundleSet;
use federation_trust::verify::VerifiedPeer;

use crate::applied_config::AppliedConfig;
use crate::egress::policies::ImportClient;
use crate::metrics::Direction;
use crate::transport::Transport;

/// Type of a connection. Peers are boxed, because relayed connections have none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectionKind {
    /// mTLS from another cluster that the gateway terminates.
    Terminated {
        /// The called service port.
        target: ServicePortId,
        /// The verified client.
        caller: Box<VerifiedPeer>,
    },
    /// TLS from another cluster that the gateway forwards by SNI.
    Relayed {
        /// The called service port.
        target: ServicePortId,
    },
    /// TLS that the gateway forwards to another cluster or replica. It names the destination if
    /// this cluster is its relay.
    Forwarded(Option<ClusterId>),
    /// A connection of a local client to an imported service.
    Outbound {
        /// The called service port.
        port: ServicePortId,
        client: IpAddr,
        /// Whether the target is in this cluster.
        is_target_local: bool,
        /// The verified server; `None` for an endpoint in the same cluster.
        server: Option<Box<VerifiedPeer>>,
    },
    /// The tunnel of a virtual machine.
    Machine(Box<VerifiedPeer>),
    /// Datagrams, in either direction.
    Datagrams(Box<DatagramSession>),
}

/// A session of datagrams. Clients do not notice when it is replaced, so it ends as soon as its
/// address is no longer in use, unless the reason is a drain of the local cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatagramSession {
    pub direction: Direction,
    /// The called service port.
    pub port: ServicePortId,
    /// Set for a local client.
    pub client: Option<IpAddr>,
    /// The verified gateway or workload on the other side; `None` for a local endpoint of a local
    /// client.
    pub peer: Option<VerifiedPeer>,
    /// The endpoint or target.
    pub to: SocketAddr,
}

/// Why the gateway closes a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// The new configuration does not allow it.
    NoLongerAllowed(RefusalReason),
    /// The peer is no longer trusted: it was revoked, or its CA was removed without a rotation.
    /// Relayed connections are also closed if another peer lost trust, because their peers are
    /// unknown.
    TrustWithdrawn,
    /// The endpoint or target is no longer in use.
    TargetGone,
    /// The service is no longer imported.
    NoLongerImported,
    /// The remote gateway sends no data and does not respond to probes.
    Silent,
    /// The gateway shuts down, and the drain deadline has passed.
    Draining,
    /// An operator has drained the local endpoint, with the option to close the remaining
    /// connections, or has promoted another cluster.
    Drained,
}

impl CloseReason {
    /// Value for metrics and logs.
    pub fn label(self) -> &'static str {
        match self {
            Self::NoLongerAllowed(reason) => match reason {
                RefusalReason::UnknownName => "unexported",
                RefusalReason::UnknownCallerDomain => "caller_left",
                _ => "no_longer_allowed",
            },
            Self::TrustWithdrawn => "trust_withdrawn",
            Self::TargetGone => "target_gone",
            Self::NoLongerImported => "no_longer_imported",
            Self::Silent => "silent",
            Self::Draining => "draining",
            Self::Drained => "drained",
        }
    }
}

impl ConnectionKind {
    /// Direction of the connection.
    pub fn direction(&self) -> Direction {
        match self {
            Self::Terminated { .. }
            | Self::Relayed { .. }
            | Self::Forwarded(_)
            | Self::Machine(_) => Direction::Ingress,
            Self::Outbound { .. } => Direction::Egress,
            Self::Datagrams(session) => session.direction,
        }
    }

    /// Checks whether the configuration still allows the connection. Connections to endpoints that
    /// are no longer preferred or ready stay open.
    pub fn check(&self, applied: &AppliedConfig, bundles: &BundleSet) -> Result<(), CloseReason> {
        let check_peer = |peer: &VerifiedPeer| {
            if bundles.still_trusts(peer) {
                Ok(())
            } else {
                Err(CloseReason::TrustWithdrawn)
            }
        };

        match self {
            Self::Terminated { target, caller } => {
                check_peer(caller)?;
                authorize(&applied.config, target, &caller.id)
                    .map(drop)
                    .map_err(CloseReason::NoLongerAllowed)
            }
            Self::Forwarded(Some(cluster))
                if !applied
                    .config
                    .paths
                    .reverse_cluster(cluster)
                    .is_some_and(|it| it.is_relayed) =>
            {
                Err(CloseReason::NoLongerAllowed(RefusalReason::WrongCluster))
            }
            Self::Forwarded(_) => Ok(()),
            Self::Machine(caller) => check_peer(caller),
            Self::Relayed { target } => {
                check_relayed(&applied.config, target).map_err(CloseReason::NoLongerAllowed)
            }
            Self::Outbound {
                port,
                client,
                is_target_local,
                server,
            } => {
                let Some(import) = applied.config.egress.get(port) else {
                    return Err(CloseReason::NoLongerImported);
                };

                let client = ImportClient {
                    transport: Transport::Tcp,
                    port,
                    address: *client,
                };
                if !client.is_admitted(&applied.config, *is_target_local) {
                    return Err(CloseReason::NoLongerAllowed(RefusalReason::PolicyDenied));
                }

                let server = server.as_deref();
                server.map_or(Ok(()), check_peer)?;

                // The old primary may not have learned of the promotion.
                let cluster = applied.config.trust.cluster_of(server.map(|it| &it.id));
                match &import.active_cluster {
                    Some(active) if Some(active) != cluster => Err(CloseReason::Drained),
                    _ => Ok(()),
                }
            }
            Self::Datagrams(session) => {
                session.peer.as_ref().map_or(Ok(()), check_peer)?;
                if !session.is_client_admitted(&applied.config) {
                    return Err(CloseReason::NoLongerAllowed(RefusalReason::PolicyDenied));
                }

                if session.is_target_used(&applied.config)? {
                    Ok(())
                } else {
                    Err(CloseReason::TargetGone)
                }
            }
        }
    }
}

impl DatagramSession {
    fn is_client_admitted(&self, config: &GatewayConfig) -> bool {
        self.client.is_none_or(|address| {
            let client = ImportClient {
                transport: Transport::Udp,
                port: &self.port,
                address,
            };
            client.is_admitted(config, self.peer.is_none())
        })
    }

    /// Whether the local endpoint is ready, and only a drain keeps new clients from it.
    fn is_withheld(&self, config: &GatewayConfig) -> bool {
        let is_ready = config
            .udp_ingress
            .get(&self.port)
            .is_some_and(|port| port.endpoints.contains(&self.to));

        config.withheld_endpoints.contains(&self.to.ip())
            || (is_ready
                && config
                    .drains_covering(&self.port.service, None)
                    .next()
                    .is_some())
    }

    fn is_target_used(&self, config: &GatewayConfig) -> Result<bool, CloseReason> {
        match (self.direction, &self.peer) {
            (Direction::Ingress, Some(caller)) => {
                let route = authorize_datagrams(config, &self.port, &caller.id);
                let route = route.map_err(CloseReason::NoLongerAllowed)?;
                Ok(route.service.endpoints.contains(&self.to) || self.is_withheld(config))
            }
            _ => {
                let import = config
                    .udp_egress
                    .get(&self.port)
                    .ok_or(CloseReason::NoLongerImported)?;

                if self.peer.is_none() && self.is_withheld(config) {
                    return Ok(true);
                }

                // The address of a relay leads to several clusters.
                let domain = self.peer.as_ref().map(|peer| peer.id.trust_domain());
                let cluster = domain.and_then(|domain| config.trust.cluster_domains.get(domain));
                Ok(import
                    .targets()
                    .any(|it| it.address == self.to && cluster.is_none_or(|id| *id == it.cluster)))
            }
        }
    }
}
