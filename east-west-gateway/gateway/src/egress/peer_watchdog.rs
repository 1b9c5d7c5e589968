//! Detects unreachable gateways and closes the connections to them, so that waiting clients can
//! reconnect to another cluster.
//!
//! A failed handshake alone proves nothing. All sessions, single connections and probes of the
//! address must be silent too.

use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{Target, Via};
use east_west_gateway_data_path::link::PeerPath;
use east_west_gateway_route::health::Failure;
use federation_model::TrustDomain;
use tokio::time::{Instant, sleep, timeout};

use super::upstream::{peer_of, record_failure};
use crate::probe::ping;
use crate::proxy_state::ProxyState;
use crate::tracker::{PeerActivity, PeerConnection};

/// The longest pause between two pings of a probe or a session.
const PING_GAP: Duration = Duration::from_secs(1);
/// Pause after a check that the gateway has passed.
const RECHECK_DELAY: Duration = Duration::from_secs(1);

/// Watches the gateway of `target` while the connection is open. Returns `None` if the target is
/// not a gateway.
pub(crate) fn watch_peer(proxy: &Arc<ProxyState>, target: &Target) -> Option<PeerConnection> {
    let Via::Mtls { trust_domain, .. } = &target.via else {
        return None;
    };

    let applied = proxy.current()?;
    let gateways = applied.config.peers.get(&target.cluster)?;

    if gateways.contains(&target.address) {
        Some(
            proxy
                .peer_activities
                .add_connection(peer_of(target), |peer_activity| {
                    let watched = watch(
                        Arc::clone(proxy),
                        target.clone(),
                        trust_domain.clone(),
                        peer_activity,
                    );
                    proxy.connections.spawn("gateway watchdog", watched);
                }),
        )
    } else {
        None
    }
}

/// Ends when the last connection to the gateway has ended, or after closing all of them because it
/// is unreachable.
async fn watch(
    proxy: Arc<ProxyState>,
    target: Target,
    domain: TrustDomain,
    peer_activity: Arc<PeerActivity>,
) {
    let peer = peer_of(&target);
    let path = proxy.peers.path(&peer);

    let watchdog = async {
        loop {
            let patience = wait_for_suspicion(&path, &peer_activity).await;
            let started = Instant::now();

            // A refusal is an answer too. The connections of a killed gateway get a reset from its
            // kernel.
            let answered = async {
                while let Err(error) = ping::connect(&proxy, &path, &peer, &domain).await
                    && ping::failure(&error) == Some(Failure::NoResponse)
                {}
            };

            if path.is_pinged()
                && timeout(patience, answered).await.is_err()
                && started.elapsed() <= path.silence()
            {
                record_failure(&proxy, &target, Failure::NoResponse);
                proxy.peers.pool(&peer).clear();
                return peer_activity.close_connections();
            }

            peer_activity.data_received();
            sleep(RECHECK_DELAY).await;
        }
    };

    tokio::select! {
        () = watchdog => {}
        () = peer_activity.unused() => {}
    }
}

/// Waits until the address is silent for longer than usual. Returns for how much longer it may be.
async fn wait_for_suspicion(path: &PeerPath, peer_activity: &PeerActivity) -> Duration {
    loop {
        let usual = path.timing().connect_time();
        let between_pings = PING_GAP + usual;

        tokio::select! {
            biased;
            () = peer_activity.wait_for_silence(usual) => {
                if path.silence() >= usual / 2 {
                    return path.timing().outage_limit().saturating_sub(usual);
                }
                // The gateway responds, and only its workloads are slow.
                peer_activity.data_received();
            }
            () = path.wait_for_silence(between_pings) => return path.timing().silence_limit().saturating_sub(between_pings),
        }
    }
}
