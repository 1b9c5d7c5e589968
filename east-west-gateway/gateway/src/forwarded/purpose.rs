//! The limits for each kind of forwarded connection.

use std::net::SocketAddr;

use agent_data_plane::ServicePortId;
use east_west_gateway_route::RefusalReason;
use federation_model::ClusterId;

use crate::admission::Admitted;
use crate::permits::Permit;
use crate::proxy_state::ProxyState;
use crate::unverified::{Source, Step};

/// Where a forwarded connection leads.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// To a local endpoint of this service port.
    Passthrough(ServicePortId),
    /// From any client to this cluster, for which the gateway is a relay.
    Relay(ClusterId),
    /// From a local client to another cluster.
    Outbound,
    /// To the replica that serves this reverse session.
    SessionHandover,
    /// To the replica whose client waits for this callback.
    CallbackHandover,
}

impl Purpose {
    pub(crate) fn handshake_step(&self) -> Step {
        match self {
            Self::Passthrough(_) => Step::Passthrough,
            Self::Relay(_) | Self::SessionHandover | Self::CallbackHandover => Step::Relayed,
            Self::Outbound => Step::Internal,
        }
    }

    /// Fails if a limit is reached already. Before its handshake, a client can still try another
    /// gateway.
    pub(crate) fn check_limits(
        &self,
        proxy: &ProxyState,
        client: SocketAddr,
    ) -> Result<(), RefusalReason> {
        match self {
            Self::Passthrough(service) => proxy.admission.check_passthrough(service)?,
            Self::Relay(cluster) => proxy.admission.begin_relayed(client.into(), cluster)?,
            Self::Outbound | Self::SessionHandover | Self::CallbackHandover => {}
        }

        let has_room = match self {
            Self::Passthrough(_) => proxy.passthrough_permits.has_room(Source::from(client)),
            Self::Relay(cluster) => proxy.forward_permits.has_room(cluster),
            Self::Outbound => proxy.egress_permits.has_room(client.ip()),
            Self::SessionHandover | Self::CallbackHandover => {
                proxy.forward_permits.has_room(Source::from(client))
            }
        };
        if has_room {
            Ok(())
        } else {
            Err(RefusalReason::TooManyConnections)
        }
    }

    /// The limit of a service protects its endpoints, so it applies before they get a request.
    pub(super) fn admit_to_service(
        &self,
        proxy: &ProxyState,
    ) -> Result<Option<Admitted>, RefusalReason> {
        let Self::Passthrough(service) = self else {
            return Ok(None);
        };
        proxy.admission.admit_passthrough(service).map(Some)
    }

    /// For a client that its server has accepted.
    pub(super) fn acquire(
        &self,
        proxy: &ProxyState,
        client: SocketAddr,
    ) -> Result<Permit, RefusalReason> {
        let permit = match self {
            Self::Passthrough(_) => proxy.passthrough_permits.try_acquire(Source::from(client)),
            Self::Relay(cluster) => proxy.forward_permits.try_acquire(cluster),
            Self::Outbound => proxy.egress_permits.try_acquire(client.ip()),
            Self::SessionHandover | Self::CallbackHandover => {
                proxy.forward_permits.try_acquire(Source::from(client))
            }
        };
        permit.ok_or(RefusalReason::TooManyConnections)
    }
}
