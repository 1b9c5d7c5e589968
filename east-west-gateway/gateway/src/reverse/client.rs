//! The exporter's side of reverse sessions: it keeps one with each gateway replica of some other
//! clusters.

mod forwarder;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use agent_data_plane::GatewayConfig;
use federation_kit::drain::DrainWatcher;
use federation_model::{ClusterId, TrustDomain};
use futures::StreamExt;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;

use self::forwarder::Forwarder;
use super::registry::lock;
use crate::proxy_state::ProxyState;

/// The number of open reverse sessions with each other cluster.
#[derive(Debug, Default)]
pub struct OutboundSessions(Mutex<BTreeMap<ClusterId, usize>>);

impl OutboundSessions {
    /// Has an entry for each cluster that should have sessions.
    pub fn counts(&self) -> BTreeMap<ClusterId, usize> {
        lock(&self.0).clone()
    }
}

/// Keeps the sessions that the configuration names, until the drain begins.
pub(crate) async fn run(proxy: Arc<ProxyState>, drain: DrainWatcher) {
    let mut changes = proxy.subscribe();
    let mut handles = BTreeMap::<_, AbortHandle>::new();
    let mut running = FuturesUnordered::new();

    loop {
        let wanted = changes
            .borrow_and_update()
            .as_ref()
            .map(|applied| forwarders(&applied.config))
            .unwrap_or_default();

        handles
            .extract_if(.., |key, _| !wanted.contains(key))
            .for_each(|(_, handle)| handle.abort());

        for (cluster, domain) in wanted {
            handles
                .entry((cluster.clone(), domain.clone()))
                .or_insert_with(|| {
                    let (sessions, handle) =
                        abortable(Forwarder::new(&proxy, cluster, domain).keep_sessions());
                    running.push(sessions);
                    handle
                });
        }

        tokio::select! {
            Ok(()) = changes.changed() => {}
            Some(_aborted) = running.next() => {}
            () = drain.wait() => return,
        }
    }
}

fn forwarders(config: &GatewayConfig) -> BTreeSet<(ClusterId, TrustDomain)> {
    let domains = config
        .trust
        .cluster_domains
        .iter()
        .filter(|(_, cluster)| config.paths.reverse_to.contains_key(*cluster));
    domains
        .map(|(domain, cluster)| (cluster.clone(), domain.clone()))
        .collect()
}
