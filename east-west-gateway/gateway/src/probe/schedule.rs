//! Decides when one gateway is probed, and when a probe has failed.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use east_west_gateway_data_path::dial::DialError;
use east_west_gateway_data_path::health::HealthKey;
use east_west_gateway_data_path::link::{PeerPath, PeerStream};
use east_west_gateway_route::pace::{FAST_PINGS, Pace};
use federation_kit::backoff::Backoff;
use federation_kit::exit::chain;
use federation_model::TrustDomain;
use futures::FutureExt;
use futures::future::{Fuse, FusedFuture};
use tokio::time::sleep;

use super::RemoteGateway;
use super::link::ProbeResult;
use super::ping::{self, PingError};
use super::ping_recorder::PingRecorder;
use crate::proxy_state::ProxyState;

/// Delay after the first failed probe. It increases up to the normal interval.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Interval for checking whether the gateway has a certificate yet.
const CERTIFICATE_CHECK: Duration = Duration::from_millis(100);

/// Probes one gateway periodically. The connection of a probe stays until that of the next one
/// works, so lost SYNs cause no silence.
pub(super) async fn probe_periodically(
    proxy: &ProxyState,
    peer: &RemoteGateway,
    domain: &TrustDomain,
) {
    let interval = Duration::from_secs(proxy.limits.probe_seconds);
    let mut retry = Backoff::new(MIN_RETRY_DELAY, interval);
    let mut probe_requests = proxy.links.probe_requests.subscribe();
    let mut used_clusters = proxy.links.used_clusters.subscribe();
    let mut held = Box::pin(Fuse::terminated());

    // Failures since the last success.
    let mut failures: Option<u32> = None;

    loop {
        let path = proxy.peers.path(peer);
        let mut pace = current_pace(proxy, peer, &path);
        probe_requests.mark_unchanged();

        let result = tokio::select! {
            result = probe(proxy, &path, peer, domain, failures) => result,
            never = held.as_mut().then(|()| pending()) => never,
        };

        let pause = match result {
            // At startup the configuration arrives shortly before the certificate.
            Err(PingError::Dial(DialError::NoIdentity)) => {
                sleep(CERTIFICATE_CHECK).await;
                continue;
            }
            Ok((result, stream)) => {
                pace = current_pace(proxy, peer, &path);
                if pace.pings.is_some() {
                    let mut recorder = PingRecorder::new(proxy, peer, pace);
                    let on_ping = move |round_trip, loss| recorder.record(round_trip, loss);
                    held.set(ping::hold(stream, Arc::clone(&path), pace, on_ping).fuse());
                } else {
                    held.set(Fuse::terminated());
                }

                failures = Some(0);
                retry.reset();
                proxy.health.record_success(None, peer);
                record_link(proxy, peer, Ok(result));
                // With jitter, so that many gateways do not probe one at the same time.
                pace.handshakes.mul_f64(rand::random_range(0.8..1.2))
            }
            Err(error) => {
                let needs_confirmation =
                    failures == Some(0) && matches!(error, PingError::TimedOut(_));
                failures = failures.map(|count| count.saturating_add(1));
                if let Some(how) = ping::failure(&error) {
                    proxy.health.record_failure(HealthKey::all_ports(peer), how);
                }

                record_link(proxy, peer, Err(error));
                if needs_confirmation {
                    Duration::ZERO
                } else {
                    retry.next_delay()
                }
            }
        };

        let requested = async {
            while probe_requests.changed().await.is_ok()
                && probe_requests.borrow_and_update().as_ref() != Some(peer)
            {}
        };

        let has_new_pace = async {
            while used_clusters.changed().await.is_ok() && current_pace(proxy, peer, &path) == pace
            {
            }
        };
        let usual_silence = pace.pings.unwrap_or_default() + path.timing().attempt_delay();
        let is_pinged = pace.pings.is_some();

        tokio::select! {
            () = sleep(pause) => {}
            () = requested => {}
            () = has_new_pace => {}
            () = held.as_mut(), if !held.is_terminated() => {}
            () = path.wait_for_silence(usual_silence), if is_pinged && failures == Some(0) => {}
        }
    }
}

fn current_pace(proxy: &ProxyState, peer: &RemoteGateway, path: &PeerPath) -> Pace {
    let interval = Duration::from_secs(proxy.limits.probe_seconds);
    let used = proxy.links.used_clusters.borrow();
    let is_used = used
        .as_ref()
        .is_none_or(|used| used.contains(&peer.cluster));

    // Only frequent pings notice the end of a loss in time.
    if is_used
        || path.is_used()
        || proxy.peer_activities.has_connection(peer)
        || proxy.links.is_lossy(peer)
    {
        return Pace::in_use(interval);
    }

    let clusters = proxy
        .current()
        .map_or(0, |applied| applied.config.peers.len());
    Pace::idle(interval, clusters)
}

/// Fails before the timeouts of its handshakes if all other connections to the address are silent
/// too. That time doubles with each failure, because the link may only have become longer.
async fn probe(
    proxy: &ProxyState,
    path: &Arc<PeerPath>,
    peer: &RemoteGateway,
    domain: &TrustDomain,
    failures: Option<u32>,
) -> Result<(ProbeResult, PeerStream), PingError> {
    let silent = async {
        let Some(failures) = failures else {
            return pending().await;
        };
        let delay = path.timing().attempt_delay();
        let limit = delay.saturating_mul(2_u32.saturating_pow(failures));
        sleep(limit).await;
        path.wait_for_silence(FAST_PINGS + delay * 2).await;
        limit
    };

    tokio::select! {
        biased;
        result = ping::probe(proxy, path, peer, domain) => result,
        limit = silent => Err(PingError::TimedOut(limit)),
    }
}

/// Records the measurement of a link.
pub(super) fn record_link(
    proxy: &ProxyState,
    peer: &RemoteGateway,
    answer: Result<ProbeResult, PingError>,
) {
    let answer = answer.map_err(|error| chain(&error).to_string());
    let RemoteGateway { cluster, address } = peer;
    let applied = proxy.current();
    let relay_at =
        |address: &SocketAddr| applied.as_ref()?.config.paths.relay_at(cluster, *address);
    let mut addresses = applied
        .iter()
        .filter_map(|applied| applied.config.peers.get(cluster))
        .flatten();

    // The metrics describe the link between the two clusters, if they have one.
    if relay_at(address).is_none() || addresses.all(|address| relay_at(address).is_some()) {
        proxy.metrics.record_probe(cluster, answer.as_ref().ok());
    }

    proxy.links.with(|links| {
        let link = links.entry(peer.clone()).or_default();
        let answered = link.is_reachable();
        link.relay = relay_at(address).cloned();

        link.record(answer, Instant::now());

        match (answered, &link.problem) {
            (Some(false), None) => {
                tracing::info!(%cluster, %address, "remote gateway reachable again")
            }
            (None | Some(true), Some(problem)) => {
                tracing::warn!(%cluster, %address, problem, "remote gateway unreachable");
            }
            _ => {}
        }
    });
}
