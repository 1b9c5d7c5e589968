//! Terminates the mTLS of a client, and moves its connection from the limit of handshakes to a
//! permit.

use std::sync::Arc;
use std::time::Duration;

use east_west_gateway_route::RefusalReason;
use federation_trust::verify::VerifiedPeer;

use crate::applied_config::AppliedConfig;
use crate::proxy_state::ProxyState;
use crate::tls::{self, ClientAuthorizer, ClientTlsStream, InboundConnection, RequestedAccess};
use crate::transport::Transport;
use crate::unverified::{Source, Step};

/// Like [`verify`], and counts the traffic for the cluster of the client.
pub(crate) async fn accept(
    proxy: &ProxyState,
    applied: Arc<AppliedConfig>,
    access: RequestedAccess,
    inbound: InboundConnection,
) -> Result<(ClientTlsStream, VerifiedPeer), RefusalReason> {
    let (mut client, caller) = verify(proxy, Arc::clone(&applied), access, inbound).await?;
    if let Some(cluster) = applied
        .config
        .trust
        .cluster_domains
        .get(caller.id.trust_domain())
    {
        client
            .get_mut()
            .0
            .get_mut()
            .count_in(proxy.metrics.peer_traffic.counters(cluster));
    }

    Ok((client, caller))
}

/// Completes the handshake, and takes a permit.
pub(crate) async fn verify(
    proxy: &ProxyState,
    applied: Arc<AppliedConfig>,
    access: RequestedAccess,
    inbound: InboundConnection,
) -> Result<(ClientTlsStream, VerifiedPeer), RefusalReason> {
    let source = Source::from(inbound.client);
    let is_session = matches!(
        access,
        RequestedAccess::Session | RequestedAccess::ReverseSession
    );
    // Before its handshake, a client can still try another gateway.
    if !is_session && !proxy.ingress_permits.has_room(source) {
        return Err(RefusalReason::TooManyConnections);
    }

    let reservation = inbound.reservation.clone();
    reservation.enter(&proxy.unverified, Step::Terminated, inbound.client);
    let limit = Duration::from_secs(proxy.limits.handshake_seconds);
    let log = inbound.log.clone();
    let authorizer = Arc::new(ClientAuthorizer::new(Arc::clone(&applied), access));
    let accepted = tls::accept(inbound, &authorizer, proxy.credentials(), limit).await;

    if let Some(caller) = authorizer.verified_client() {
        log.set_identity(&applied.config, &caller.id);
        if let Err(RefusalReason::PolicyDenied) = accepted
            && let RequestedAccess::Service(target) = authorizer.access()
        {
            let port = (Transport::Tcp, target);
            proxy
                .denials
                .record(&applied.config, port, &caller.id, &log);
        }
    }

    let (client, caller) = accepted?;

    let session_permit = if is_session && caller.id.is_gateway() {
        proxy.session_permits.try_acquire(caller.id.trust_domain())
    } else {
        None
    };
    let permit = session_permit.or_else(|| proxy.ingress_permits.try_acquire(source));
    reservation.confirm(permit.ok_or(RefusalReason::TooManyConnections)?);
    Ok((client, caller))
}
