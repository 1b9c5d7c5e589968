//! Endpoints for which nothing can evaluate the AuthorizationPolicies.
//!
//! With `isthmus.dev/mtls: EndToEnd`, the east-west gateways forward TLS and do not see the client.
//! An endpoint that terminates mTLS without a proxy of the mesh follows no policy either.

use std::sync::Arc;

use agent_data_plane::client_rules::ClientRules;
use agent_exports::local::{LocalEndpoint, LocalView};
use agent_ir::{DataPlaneMode, Workloads};

use crate::Proxies;

const WARNING: &str = "east-west gateways deny all clients of the endpoints without a proxy of the \
    mesh, because AuthorizationPolicies apply, and isthmus.dev/mtls: EndToEnd hides the client from \
    the gateways; remove the annotation, or enable proxies (the chart value sidecars.enabled, or \
    local.mesh) and give one to each endpoint";

/// Takes these endpoints out of the exports whose policies can deny a client.
pub(super) fn close_endpoints(view: &mut LocalView, proxies: Proxies, workloads: &Workloads) {
    let is_unchecked = |backend: &LocalEndpoint| match proxies {
        Proxies::None => true,
        Proxies::OfPods => workloads
            .at(backend.address.ip())
            .is_some_and(|pod| pod.mode == DataPlaneMode::Outside),
        Proxies::All => false,
    };

    for (_, own) in view.exports.iter_mut() {
        if own.is_mtls_automatic || !own.gateways_forward {
            continue;
        }

        let is_open = |backend: &&LocalEndpoint| {
            own.clients
                .get(&backend.port)
                .is_none_or(ClientRules::allow_all)
                || !is_unchecked(backend)
        };
        let open: Vec<_> = own.backends.iter().filter(is_open).cloned().collect();
        if open.len() < own.backends.len() {
            Arc::make_mut(own).backends = open;
            super::warn(
                view.warnings.entry(own.source.clone()).or_default(),
                WARNING,
            );
        }
    }
}
