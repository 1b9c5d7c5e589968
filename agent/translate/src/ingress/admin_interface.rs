//! Keeps routes away from the admin interface of a gateway's Envoy, which listens on a loopback
//! port.
//!
//! Each backend of a gateway passes this check, whichever resources define its endpoints. A
//! waypoint needs none: it connects only to the addresses of pods and east-west gateways.

use agent_ir::{Backend, Discovery, Endpoint};
use agent_policy::ENVOY_ADMIN_PORT;

/// Removes the endpoints that can be the admin interface. `None` if Envoy finds such an address
/// itself.
pub(crate) fn exclude(mut backend: Backend) -> Option<Backend> {
    let has_port = |endpoint: &Endpoint| endpoint.address.port() == ENVOY_ADMIN_PORT;
    let is_admin = |endpoint: &Endpoint| {
        let address = endpoint.address.ip().to_canonical();
        has_port(endpoint) && (address.is_loopback() || address.is_unspecified())
    };

    match &backend.discovery {
        // Any name can resolve to a loopback address.
        Discovery::Dns { .. } if backend.port.endpoints().any(has_port) => return None,
        // The original destination is a loopback address if another route leads back to the
        // gateway.
        Discovery::OriginalDestination(port) if port.get() == ENVOY_ADMIN_PORT => return None,
        Discovery::Socket(_) => return None,
        Discovery::Static if backend.port.endpoints().any(is_admin) => {
            backend
                .port
                .filter_map(|endpoint| (!is_admin(&endpoint)).then_some(endpoint));
        }
        Discovery::Static | Discovery::Dns { .. } | Discovery::OriginalDestination(_) => {}
    }

    Some(backend)
}
