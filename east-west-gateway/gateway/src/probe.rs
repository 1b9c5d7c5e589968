//! Active health checks: probes the gateways of other clusters and measures the round-trip time.
//!
//! Each probe opens a new connection to a gateway, like a call, but reaches no workload. The
//! connection stays open until the next probe, with pings. Their
//! [pace](east_west_gateway_route::pace) depends on whether the cluster is in use. After a failure
//! the next probe follows quickly, with increasing delays.

pub mod link;
pub(crate) mod metrics;
pub mod ping;
mod ping_recorder;
pub mod records;
pub mod round_trips;
mod schedule;
pub mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use east_west_gateway_data_path::health::TargetAddress;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::{ClusterId, TrustDomain};
use futures::StreamExt;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use tokio::sync::watch;

use self::schedule::probe_periodically;
use crate::proxy_state::ProxyState;

pub use self::link::Link;

/// An address that leads to the gateways of another cluster. That of a relay leads to several
/// clusters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RemoteGateway {
    pub cluster: ClusterId,
    pub address: SocketAddr,
}

impl<'a> From<&'a RemoteGateway> for TargetAddress<'a> {
    fn from(peer: &'a RemoteGateway) -> Self {
        Self {
            cluster: Some(&peer.cluster),
            address: peer.address,
        }
    }
}

/// Probe results for all remote gateways. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct PeerLinks {
    all: Arc<watch::Sender<BTreeMap<RemoteGateway, Link>>>,
    /// The last gateway that a connection found unreachable.
    probe_requests: watch::Sender<Option<RemoteGateway>>,
    /// The clusters that the proxies of this cluster use, according to the agent. `None`: all.
    used_clusters: watch::Sender<Option<BTreeSet<ClusterId>>>,
}

impl PeerLinks {
    /// The current results.
    pub fn all(&self) -> BTreeMap<RemoteGateway, Link> {
        self.all.borrow().clone()
    }

    /// Notifies after each probe.
    pub fn subscribe(&self) -> watch::Receiver<BTreeMap<RemoteGateway, Link>> {
        self.all.subscribe()
    }

    /// Whether a probe has ever met a gateway of the cluster at this address. A cluster can publish
    /// any address.
    pub fn is_verified(&self, peer: &RemoteGateway) -> bool {
        self.all
            .borrow()
            .get(peer)
            .is_some_and(|link| link.round_trip.is_some())
    }

    /// Requests an immediate probe of a gateway, because a connection to it failed.
    pub fn probe_now(&self, peer: RemoteGateway) {
        self.probe_requests.send_replace(Some(peer));
    }

    /// Sets the clusters that get traffic or are next in the order of failover. `None`: unknown.
    pub fn set_used_clusters(&self, clusters: Option<BTreeSet<ClusterId>>) {
        send_if_changed(&self.used_clusters, clusters);
    }

    /// Makes each probe check whether its cluster is in use now.
    pub fn review_paces(&self) {
        self.used_clusters.send_modify(|_| {});
    }

    fn is_lossy(&self, peer: &RemoteGateway) -> bool {
        self.all
            .borrow()
            .get(peer)
            .is_some_and(|link| link.is_lossy)
    }

    fn median(&self, peer: &RemoteGateway) -> Option<Duration> {
        self.all.borrow().get(peer)?.recent.percentile(50)
    }

    /// Notifies only if the link begins or ceases to be lossy.
    fn record_ping(&self, peer: &RemoteGateway, round_trip: Duration, is_lossy: bool) {
        let has_changed = self.all.send_if_modified(|links| {
            let Some(link) = links.get_mut(peer) else {
                return false;
            };

            link.record_ping(round_trip, Instant::now());
            std::mem::replace(&mut link.is_lossy, is_lossy) != is_lossy
        });

        if has_changed {
            self.review_paces();
        }
    }

    fn with(&self, change: impl FnOnce(&mut BTreeMap<RemoteGateway, Link>)) {
        self.all.send_modify(change);
    }
}

/// Probes all gateways of other clusters periodically until the drain begins. A change of one
/// gateway interrupts no other probe.
pub async fn run(proxy: Arc<ProxyState>, drain: DrainWatcher) {
    let proxy = &*proxy;
    let mut current = proxy.subscribe();
    let mut running: BTreeMap<(RemoteGateway, TrustDomain), AbortHandle> = BTreeMap::new();
    let mut probes = FuturesUnordered::new();

    loop {
        current.mark_unchanged();
        let peers = peers(proxy);
        for (_, probe) in
            running.extract_if(.., |(peer, domain), _| peers.get(peer) != Some(domain))
        {
            probe.abort();
        }

        remove_old_peers(proxy, &peers);

        for (peer, domain) in peers.clone() {
            running
                .entry((peer.clone(), domain.clone()))
                .or_insert_with(|| {
                    let (probe, handle) =
                        abortable(async move { probe_periodically(proxy, &peer, &domain).await });
                    probes.push(probe);
                    handle
                });
        }

        let peers_changed =
            async { while current.changed().await.is_ok() && self::peers(proxy) == peers {} };

        let probing = async {
            // Only aborted probes end.
            while probes.next().await.is_some() {}
            std::future::pending().await
        };

        tokio::select! {
            () = probing => {}
            () = peers_changed => {}
            () = drain.wait() => return,
        }
    }
}

fn peers(proxy: &ProxyState) -> BTreeMap<RemoteGateway, TrustDomain> {
    let Some(applied) = proxy.current() else {
        return BTreeMap::new();
    };

    let config = &applied.config;
    let of = |(domain, cluster): (&TrustDomain, &ClusterId)| {
        let gateways = config.peers.get(cluster).into_iter().flatten();

        let peer = |address: &SocketAddr| {
            (
                RemoteGateway {
                    cluster: cluster.clone(),
                    address: *address,
                },
                domain.clone(),
            )
        };

        gateways.map(peer).collect::<Vec<_>>()
    };

    config.trust.cluster_domains.iter().flat_map(of).collect()
}

/// Removes the results and metrics of clusters and gateways that are no longer peers.
fn remove_old_peers(proxy: &ProxyState, peers: &BTreeMap<RemoteGateway, TrustDomain>) {
    let clusters: BTreeSet<&ClusterId> = peers.keys().map(|peer| &peer.cluster).collect();
    proxy.links.with(|links| {
        for removed in links
            .keys()
            .filter(|peer| !clusters.contains(&peer.cluster))
        {
            proxy.metrics.forget_cluster(&removed.cluster);
        }
        links.retain(|peer, _| peers.contains_key(peer));
    });
}
