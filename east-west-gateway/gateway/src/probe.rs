//! Active health checks: probes the gateways of other clusters and measures the round-trip time.
//!
//! Each probe opens a new connection to a gateway, like a call, but reaches no workload. The connection stays open until
//! the next probe, with two messages per second. After a failure the next probe follows quickly, with increasing delays.

pub mod link;
pub mod ping;
pub mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use east_west_gateway_data_path::dial::DialError;
use east_west_gateway_data_path::health::HealthKey;
use federation_kit::backoff::Backoff;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_model::{ClusterId, TrustDomain};
use futures::future::join_all;
use tokio::sync::{Semaphore, watch};

pub use self::link::Link;
use self::link::ProbeResult;
use self::ping::{HeldProbe, HoldEnd, PingError};
use crate::proxy_state::ProxyState;

/// Maximum number of concurrent probes.
const MAX_CONCURRENT: usize = 8;
/// Delay after the first failed probe. It increases up to the normal interval.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Interval for checking whether the gateway has a certificate yet.
const CERTIFICATE_CHECK: Duration = Duration::from_millis(100);
/// Minimum and maximum time before another target is tried in parallel to a slow connection attempt.
pub const ATTEMPT_DELAY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));
/// The same time for a gateway without a successful probe.
const DEFAULT_ATTEMPT_DELAY: Duration = Duration::from_secs(1);
/// Estimated computing time of a TLS handshake on busy machines.
const HANDSHAKE_WORK: Duration = Duration::from_millis(50);
/// Minimum retransmission timeout of TCP.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// A gateway of another cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its address.
    pub address: SocketAddr,
}

/// Probe results for all remote gateways. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct PeerLinks {
    all: Arc<watch::Sender<BTreeMap<Peer, Link>>>,
    /// Address of the last gateway that a connection found unreachable.
    probe_requests: watch::Sender<Option<SocketAddr>>,
}

impl PeerLinks {
    /// The current results.
    pub fn all(&self) -> BTreeMap<Peer, Link> {
        self.all.borrow().clone()
    }

    /// Notifies after each probe.
    pub fn subscribe(&self) -> watch::Receiver<BTreeMap<Peer, Link>> {
        self.all.subscribe()
    }

    /// How long to wait for a connection before another target is tried in parallel: twice the usual time, plus the
    /// retransmission of one packet.
    pub fn attempt_delay(&self, peer: &Peer) -> Duration {
        let expected = self.all.borrow().get(peer).and_then(|link| {
            // The last probe may have been slow. A connection needs two round trips and some computing time.
            Some(link.connected?.min(link.round_trip?[0] * 2 + HANDSHAKE_WORK))
        });
        expected.map_or(DEFAULT_ATTEMPT_DELAY, |expected| {
            (expected * 2 + RETRANSMISSION).clamp(ATTEMPT_DELAY.0, ATTEMPT_DELAY.1)
        })
    }

    /// Requests an immediate probe of a gateway, because a connection to it failed.
    pub fn probe_now(&self, address: SocketAddr) {
        self.probe_requests.send_replace(Some(address));
    }

    fn with(&self, change: impl FnOnce(&mut BTreeMap<Peer, Link>)) {
        self.all.send_modify(change);
    }
}

/// Probes all gateways of other clusters periodically until the drain begins.
pub async fn run(proxy: Arc<ProxyState>, drain: DrainWatcher) {
    let mut current = proxy.subscribe();
    loop {
        current.mark_unchanged();
        let peers = peers(&proxy);
        remove_old_peers(&proxy, &peers);
        let permits = Semaphore::new(MAX_CONCURRENT);
        let all =
            join_all(peers.iter().map(|(peer, domain)| probe_periodically(&proxy, peer, domain, &permits)));
        let peers_changed =
            async { while current.changed().await.is_ok() && self::peers(&proxy) == peers {} };
        tokio::select! {
            // The probes never end, but there may be none.
            () = async { drop(all.await); std::future::pending().await } => {}
            () = peers_changed => {}
            () = drain.wait() => return,
        }
    }
}

/// Probes one gateway periodically.
async fn probe_periodically(proxy: &ProxyState, peer: &Peer, domain: &TrustDomain, permits: &Semaphore) {
    let interval = Duration::from_secs(proxy.limits.probe_seconds);
    let mut retry = Backoff::new(MIN_RETRY_DELAY, interval);
    let mut probe_requests = proxy.links.probe_requests.subscribe();
    loop {
        if proxy.identity.get().is_none() {
            // At startup the configuration arrives shortly before the certificate.
            tokio::time::sleep(CERTIFICATE_CHECK).await;
            continue;
        }
        probe_requests.mark_unchanged();
        let outcome = {
            // Cannot fail: the semaphore is never closed.
            let _permit = permits.acquire().await;
            probe(proxy, peer, domain).await
        };
        let requested = async {
            while probe_requests.changed().await.is_ok() {
                if *probe_requests.borrow_and_update() == Some(peer.address) {
                    return;
                }
            }
            std::future::pending().await
        };
        let until_next = async {
            // With jitter, so that many gateways do not probe one at the same time.
            let pause = interval.mul_f64(rand::random_range(0.8..1.2));
            match outcome {
                ProbeOutcome::Answered(mut held) => {
                    retry.reset();
                    let limit = response_limit(proxy, peer);
                    if held.hold(pause, limit).await == HoldEnd::NoResponse {
                        // The next probe decides whether connections avoid the gateway.
                        record_link(proxy, peer, Err(PingError::TimedOut(limit)));
                    }
                }
                ProbeOutcome::Skipped => tokio::time::sleep(pause).await,
                ProbeOutcome::Failed => tokio::time::sleep(retry.next_delay()).await,
            }
        };
        tokio::select! {
            () = until_next => {}
            () = requested => {}
        }
    }
}

fn peers(proxy: &ProxyState) -> BTreeMap<Peer, TrustDomain> {
    let Some(applied) = proxy.current() else { return BTreeMap::new() };
    let config = &applied.config;
    let of = |(domain, cluster): (&TrustDomain, &ClusterId)| {
        let gateways = config.peers.get(cluster).into_iter().flatten();
        let peer =
            |address: &SocketAddr| (Peer { cluster: cluster.clone(), address: *address }, domain.clone());
        gateways.map(peer).collect::<Vec<_>>()
    };
    config.cluster_domains.iter().flat_map(of).collect()
}

/// Removes the results and metrics of clusters and gateways that are no longer peers.
fn remove_old_peers(proxy: &ProxyState, peers: &BTreeMap<Peer, TrustDomain>) {
    let clusters: BTreeSet<&ClusterId> = peers.keys().map(|peer| &peer.cluster).collect();
    proxy.links.with(|links| {
        for removed in links.keys().filter(|peer| !clusters.contains(&peer.cluster)) {
            proxy.metrics.forget_cluster(&removed.cluster);
        }
        links.retain(|peer, _| peers.contains_key(peer));
    });
}

/// The outcome of one probe.
enum ProbeOutcome {
    /// The gateway responded. The connection stays open.
    Answered(Box<HeldProbe>),
    /// The gateway is unreachable.
    Failed,
    /// This gateway has no certificate.
    Skipped,
}

/// How long a gateway may take to respond.
fn response_limit(proxy: &ProxyState, peer: &Peer) -> Duration {
    (proxy.links.attempt_delay(peer) * 2).min(proxy.limits.dial())
}

/// Probes a gateway once.
async fn probe(proxy: &ProxyState, peer: &Peer, domain: &TrustDomain) -> ProbeOutcome {
    let limit = response_limit(proxy, peer);
    match ping::probe(proxy, peer.address, domain, limit).await {
        // The cause is in this gateway.
        Err(PingError::Dial(DialError::NoIdentity)) => ProbeOutcome::Skipped,
        Ok((result, held)) => {
            proxy.health.record_success(None, peer.address);
            record_link(proxy, peer, Ok(result));
            ProbeOutcome::Answered(Box::new(held))
        }
        Err(error) => {
            if let Some(how) = ping::failure(&error) {
                proxy.health.record_failure(HealthKey::all_ports(peer.address), how);
            }
            record_link(proxy, peer, Err(error));
            ProbeOutcome::Failed
        }
    }
}

/// Records the measurement of a link.
fn record_link(proxy: &ProxyState, peer: &Peer, answer: Result<ProbeResult, PingError>) {
    let answer = answer.map_err(|error| chain(&error).to_string());
    proxy.metrics.record_probe(&peer.cluster, answer.as_ref().ok());
    let Peer { cluster, address } = peer;
    proxy.links.with(|links| {
        let link = links.entry(peer.clone()).or_default();
        let answered = link.is_reachable();
        link.record(answer, Instant::now());
        match (answered, &link.problem) {
            (Some(false), None) => tracing::info!(%cluster, %address, "remote gateway reachable again"),
            (None | Some(true), Some(problem)) => {
                tracing::warn!(%cluster, %address, problem, "remote gateway unreachable");
            }
            _ => {}
        }
    });
}
