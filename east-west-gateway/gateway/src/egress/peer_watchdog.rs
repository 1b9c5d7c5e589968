//! Detects unreachable gateways and closes the connections to them, so that waiting clients can reconnect to another
//! cluster.

use std::sync::Arc;
use std::time::Duration;

use east_west_gateway_route::health::Failure;
use federation_model::TrustDomain;
use federation_model::data_plane::{Target, Via};
use tokio::time::{sleep, timeout};

use super::upstream::{peer_of, record_failure};
use crate::probe::ping;
use crate::proxy_state::ProxyState;
use crate::tracker::{PeerActivity, PeerConnection};

/// Time without received data after which a gateway is probed.
const SILENCE_LIMIT: Duration = Duration::from_millis(250);
/// Minimum timeout of such a probe, because the remote machine may be busy.
const MIN_PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause after a successful probe. The gateway is reachable, and only its workloads are slow.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// Watches the gateway of `target` while the connection is open. Returns `None` if the target is not a gateway.
pub(crate) fn watch_peer(proxy: &Arc<ProxyState>, target: &Target) -> Option<PeerConnection> {
    let Via::Mtls { trust_domain, .. } = &target.via else { return None };
    let applied = proxy.current()?;
    let gateways = applied.config.peers.get(&target.cluster)?;
    gateways.contains(&target.address).then(|| {
        proxy.peer_activities.add_connection(target.address, |peer_activity| {
            let watched = watch(Arc::clone(proxy), target.clone(), trust_domain.clone(), peer_activity);
            proxy.connections.spawn("gateway watchdog", watched);
        })
    })
}

/// Ends when the last connection to the gateway has ended, or after closing all of them because it is unreachable.
async fn watch(
    proxy: Arc<ProxyState>,
    target: Target,
    domain: TrustDomain,
    peer_activity: Arc<PeerActivity>,
) {
    let watchdog = async {
        loop {
            let silence = peer_activity.wait_for_silence(SILENCE_LIMIT).await;
            let limit = proxy.links.attempt_delay(&peer_of(&target)).max(MIN_PROBE_TIMEOUT);
            let failure = match timeout(limit, ping::check_reachable(&proxy, target.address, &domain)).await {
                Err(_elapsed) => Some(Failure::NoResponse),
                Ok(result) => result.err().and_then(|error| ping::failure(&error)),
            };
            match failure {
                // A draining gateway refuses new connections and still serves the open ones. Those of a killed one get a reset.
                Some(failure @ Failure::NoResponse) if peer_activity.is_still_silent(&silence) => {
                    record_failure(&proxy, &target, failure);
                    proxy.sessions.close(target.address);
                    return peer_activity.close_connections();
                }
                _ => sleep(RECHECK_DELAY).await,
            }
        }
    };
    tokio::select! {
        () = watchdog => {}
        () = peer_activity.unused() => {}
    }
}
