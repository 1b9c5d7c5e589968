//! Checks the client certificate and its role before a request body is read. tonic reads a whole
//! message before it calls a method.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use federation_api::{CATALOG_AGE, DATA_LOST};
use federation_kit::grpc::TlsPeer;
use federation_trust::infra::{Role, role};
use federation_trust::svid::Svid;
use tonic::Extensions;

use crate::authz::{self, Method};
use crate::services::Context;

/// The only method that needs no certificate.
pub(super) const JOIN: &str = "/isthmus.federation.v1.Federation/Join";
/// The only method that accepts an expired certificate.
pub(super) const RENEW: &str = "/isthmus.federation.v1.Federation/Renew";
/// Prefix of the methods for agents.
const FEDERATION: &str = "/isthmus.federation.v1.Federation/";
/// Prefix of the methods for users.
const ADMIN: &str = "/isthmus.federation.v1.Admin/";

/// Denies a call by its headers, with the status that its method would return. Tells operators
/// if the response comes from an outdated catalog.
pub(super) async fn check_caller(
    State(context): State<Arc<Context>>,
    request: Request,
    next: Next,
) -> Response {
    let extensions = request.extensions();
    let denial = match request.uri().path() {
        JOIN => None,
        RENEW => authz::require_renewing_agent(&context, extensions).err(),
        path if path.starts_with(FEDERATION) => authz::require_agent(&context, extensions).err(),
        path => {
            let method = Method::find(path.strip_prefix(ADMIN).unwrap_or_default());
            authz::require_role(&context, extensions, method).err()
        }
    };

    if let Some(status) = denial {
        return status.into_http();
    }

    let is_operator = !request.uri().path().starts_with(FEDERATION);
    let mut response = next.run(request).await;
    if is_operator && !context.node.status().has_quorum() {
        response
            .headers_mut()
            .insert(CATALOG_AGE, context.catalog_age_millis().into());
    }
    if is_operator && context.has_lost_data() {
        response.headers_mut().insert(DATA_LOST, 1.into());
    }
    response
}

/// Whether a new connection may call more than `Join`. The holder of a revoked certificate is a
/// stranger.
pub(super) fn is_member(context: &Context, peer: &TlsPeer) -> bool {
    let Some(Ok(leaf)) = peer.chain.first().map(Svid::parse) else {
        return false;
    };
    let mut extensions = Extensions::new();
    extensions.insert(peer.clone());

    match role(&leaf.id, Some(context.trust.clusterset())) {
        Role::Agent(_) => authz::require_renewing_agent(context, &extensions).is_ok(),
        Role::User(..) => authz::require_user(context, &extensions).is_ok(),
        _ => false,
    }
}
