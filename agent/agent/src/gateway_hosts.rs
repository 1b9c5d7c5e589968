//! Resolves the host names of the east-west gateways of all clusters, with the DNS of the local
//! cluster.
//!
//! It needs no federation server. The last answers are saved, so that they survive a restart during
//! a DNS outage.

mod lookup;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_imports::FailoverContext;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::keyed_semaphore::KeyedSemaphore;
use federation_kit::state_file::{Format, StateFile};
use federation_model::ids::GatewayHost;
use federation_model::named_gateway::{HostAddresses, MAX_NAMED_GATEWAYS};
use federation_model::{ClusterId, FederationView, NamedGateway};
use tokio::sync::watch;
use tokio_stream::{StreamExt, StreamMap};

use self::lookup::{Answers, Lookup};
use crate::storage::data_dir::MAX_FILE_BYTES;

/// Maximum number of running lookups for the names of one cluster. The lookup of a withdrawn name
/// cannot be canceled.
const MAX_LOOKUPS: usize = 2 * MAX_NAMED_GATEWAYS;

/// The cluster whose limit a lookup counts against; `None` for the local cluster.
type Owner = Option<ClusterId>;

/// The addresses of the hosts that the planner asks for.
#[derive(Debug)]
pub(crate) struct GatewayHosts {
    wanted: watch::Sender<BTreeMap<GatewayHost, Owner>>,
    answers: watch::Receiver<Arc<HostAddresses>>,
}

/// The task that resolves the hosts.
#[derive(Debug)]
pub(crate) struct HostResolver {
    wanted: watch::Receiver<BTreeMap<GatewayHost, Owner>>,
    answers: watch::Sender<Arc<HostAddresses>>,
    permits: KeyedSemaphore<Owner>,
    file: PathBuf,
}

fn state_file(path: PathBuf) -> StateFile<HostAddresses> {
    StateFile::new(path, MAX_FILE_BYTES, Format::json_value())
}

impl GatewayHosts {
    /// Starts with the answers in `file`. Blocking.
    pub(crate) fn load(file: PathBuf) -> (Self, HostResolver) {
        let saved = state_file(file.clone()).load_or_log();
        let (wanted, wanted_seen) = watch::channel(BTreeMap::new());
        let (answers, answers_seen) = watch::channel(Arc::new(saved.unwrap_or_default()));

        let resolver = HostResolver {
            wanted: wanted_seen,
            answers,
            permits: KeyedSemaphore::new(MAX_LOOKUPS),
            file,
        };

        (
            Self {
                wanted,
                answers: answers_seen,
            },
            resolver,
        )
    }

    /// Resolves the local names and the names in `view` from now on, and no others.
    pub(crate) fn follow(&self, local: &[NamedGateway], view: &FederationView) {
        let published = view.clusters.values().flat_map(|cluster| {
            cluster
                .named_gateways
                .iter()
                .map(|named| (named.host.clone(), Some(cluster.id.clone())))
        });
        let local = local.iter().map(|named| (named.host.clone(), None));
        send_if_changed(&self.wanted, published.chain(local).collect());
    }

    /// The present answers. The pointer stays the same until an answer changes.
    pub(crate) fn answers(&self) -> Arc<HostAddresses> {
        Arc::clone(&self.answers.borrow())
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<HostAddresses>> {
        self.answers.clone()
    }

    /// Waits until an answer has changed.
    pub(crate) async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        self.answers.changed().await
    }
}

/// The view with the gateway addresses that the local cluster dials.
pub(crate) fn resolve_view(
    view: &Arc<FederationView>,
    answers: &HostAddresses,
    failover: &FailoverContext,
) -> Arc<FederationView> {
    let mut resolved = Arc::clone(view);
    for cluster in view
        .clusters
        .values()
        .filter(|cluster| !cluster.named_gateways.is_empty())
    {
        // `unreachable` has only gateways of reachable clusters.
        let is_down = failover
            .inputs
            .links
            .get(&cluster.id)
            .is_some_and(|link| !link.is_reachable());

        let dialed = cluster.resolve_gateways(answers, |address| {
            is_down
                || failover
                    .unreachable
                    .contains(&(cluster.id.clone(), address))
        });

        if dialed != *cluster {
            Arc::make_mut(&mut resolved)
                .clusters
                .insert(cluster.id.clone(), dialed);
        }
    }

    resolved
}

impl HostResolver {
    /// Runs until the drain. While a name cannot be resolved, its last answer stays in use.
    pub(crate) async fn run(self, drain: DrainWatcher) {
        self.run_with(Arc::new(lookup::ask_system), drain).await;
    }

    async fn run_with(self, lookup: Lookup, drain: DrainWatcher) {
        let saving = state_file(self.file.clone()).save_changes(
            self.answers.subscribe(),
            |answers| Some(Arc::unwrap_or_clone(answers)),
            Duration::ZERO,
            drain.clone(),
        );
        tokio::join!(saving, self.resolve(lookup, drain));
    }

    async fn resolve(mut self, lookup: Lookup, drain: DrainWatcher) {
        let mut streams = StreamMap::new();
        loop {
            let mut answers = HostAddresses::clone(&self.answers.borrow());
            tokio::select! {
                Ok(()) = self.wanted.changed() => {
                    self.update_streams(&mut streams, &lookup);
                    answers.retain(|host, _| streams.contains_key(host));
                }
                Some((host, addresses)) = streams.next() => {
                    if answers.get(&host) != Some(&addresses) {
                        tracing::info!(%host, ?addresses, "resolved the host name of a gateway");
                        answers.insert(host, addresses);
                    }
                }
                () = drain.wait() => return,
            }

            send_if_changed(&self.answers, Arc::new(answers));
        }
    }

    /// Keeps one stream of answers for each wanted host.
    fn update_streams(&mut self, streams: &mut StreamMap<GatewayHost, Answers>, lookup: &Lookup) {
        let wanted = self.wanted.borrow_and_update().clone();
        let running: BTreeSet<GatewayHost> = streams.keys().cloned().collect();
        for withdrawn in running.iter().filter(|host| !wanted.contains_key(host)) {
            streams.remove(withdrawn);
        }

        for (host, owner) in wanted
            .into_iter()
            .filter(|(host, _)| !running.contains(host))
        {
            let permits = self.permits.get(owner);
            streams.insert(
                host.clone(),
                lookup::repeat(host, Arc::clone(lookup), permits),
            );
        }
    }
}

#[cfg(test)]
mod tests;
