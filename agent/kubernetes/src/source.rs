//! The `kubernetes` source: watches the API server, and publishes the objects that the plan uses,
//! the objects that the controller writes, and the addresses of the gateways.
//!
//! Every change is published at once, together with those that arrived meanwhile. Known objects
//! stay in use whatever fails: only a complete list, a deletion or a removed CRD takes them away.
//!
//! Reading order: [`kinds`] (how objects are decoded) → `watch` (one watch per kind) → `discovery`
//! (which CRDs there are) → `message` → `index` (all known objects) and `board` (the progress of
//! the watches) → `publisher` → `snapshot` (objects on disk) → `heartbeat` → `release` →
//! [`status`].
//!
//! Tests: tables and properties beside each module; faults of the API server in `tests/it`.

mod board;
mod discovery;
mod feeds;
mod heartbeat;
mod index;
mod kinds;
mod message;
mod metrics;
mod problems;
mod publisher;
mod release;
mod snapshot;
mod status;
mod warnings;
mod watch;

use std::path::PathBuf;
use std::sync::Arc;

use agent_objects::ClusterDomain;
use agent_objects::service_labels::LabelSettings;
use agent_translate::RootNamespaces;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::state_file::StateFileError;
use federation_model::ServiceId;
use kube::Client;
use prometheus_client::registry::Registry;
use tokio::sync::{Notify, mpsc, watch as channel};
use tokio::task::JoinSet;

pub use feeds::{Feeds, LocalGateways};
pub use status::{SourceStatus, WatchState, WatchStatus};

use self::discovery::{Discovery, Routes};
use self::feeds::FeedSenders;
use self::kinds::{Nodes, kinds};
use self::message::OffReason;
use self::metrics::Metrics;
use self::publisher::Publisher;
use self::snapshot::EndpointOwners;
use self::watch::{WatchPath, Watcher};

/// Messages that may wait for the publisher. If there are more, the watches wait.
const QUEUE: usize = 1024;

/// Settings of the source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceOptions {
    /// The Service of this cluster's gateways.
    pub gateway_service: Option<ServiceId>,
    /// Whether the agent configures proxies in pods. Services and pods are watched in any case.
    pub sidecars: bool,
    /// The namespaces whose Services may list the pods of all namespaces.
    pub root: RootNamespaces,
    pub cluster_domain: ClusterDomain,
    pub labels: LabelSettings,
    /// The file of the snapshot.
    pub snapshot: PathBuf,
}

/// Why the source cannot start.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The snapshot exists but cannot be read. A damaged one is renamed instead.
    #[error("cannot read the snapshot of the cluster's objects")]
    Snapshot(#[source] federation_kit::files::FileError),
}

/// The source, before [`run`](Self::run).
pub struct KubernetesSource {
    client: Client,
    options: SourceOptions,
    publisher: Publisher,
    owners: EndpointOwners,
    status: SourceStatus,
}

impl std::fmt::Debug for KubernetesSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KubernetesSource")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

impl KubernetesSource {
    /// Reads the snapshot. Sends no requests yet.
    ///
    /// # Errors
    /// When there is a snapshot that cannot be read.
    pub fn open(
        client: Client,
        options: SourceOptions,
        registry: &mut Registry,
    ) -> Result<(Self, Feeds), SourceError> {
        let snapshot = match snapshot::file(options.snapshot.clone()).load() {
            Ok(snapshot) => snapshot,
            Err(StateFileError::File(error)) => return Err(SourceError::Snapshot(error)),
            Err(damaged) => {
                let renamed = options.snapshot.with_extension("damaged");
                tracing::error!(error = %chain(&damaged), renamed = %renamed.display(), "starting without a snapshot of objects");
                if let Err(error) = std::fs::rename(&options.snapshot, &renamed) {
                    tracing::error!(%error, "cannot rename the damaged snapshot");
                }
                None
            }
        };

        let (senders, feeds) = FeedSenders::new();
        let status = SourceStatus::default();
        let metrics = Metrics::register(registry);
        let publisher = Publisher::new(&options, snapshot, senders, status.clone(), metrics);
        let owners = EndpointOwners::new(options.root.clone(), feeds.mesh.clone());

        Ok((
            Self {
                client,
                options,
                publisher,
                owners,
                status,
            },
            feeds,
        ))
    }

    /// The present state of the watches.
    pub fn status(&self) -> SourceStatus {
        self.status.clone()
    }

    /// Watches and publishes until the drain.
    pub async fn run(self, drain: DrainWatcher) {
        let (out, messages) = mpsc::channel(QUEUE);
        let rediscover = Arc::new(Notify::new());
        let mut tasks = JoinSet::new();
        let mut routes = Routes::default();

        for kind in kinds() {
            let resource = kind.resource();
            let (sender, route) = channel::channel(match resource {
                resource if *resource == Nodes::RESOURCE => WatchPath::Off(OffReason::NotNeeded),
                resource if resource.is_built_in() => WatchPath::At(resource.path("v1").into()),
                _ => WatchPath::Unknown,
            });

            routes.0.insert(resource, sender);
            let client = self.client.clone();
            let out = out.clone();
            let rediscover = Arc::clone(&rediscover);

            tasks.spawn(
                Watcher {
                    kind,
                    client,
                    route,
                    out,
                    rediscover,
                    streaming: true,
                    cluster_domain: self.options.cluster_domain.clone(),
                }
                .run(),
            );
        }

        tasks.spawn(heartbeat::run(self.client.clone(), self.status));
        tasks.spawn(release::follow(self.client.clone(), out.clone()));
        let routes = Arc::new(routes);
        tasks.spawn(Discovery::new(self.client, Arc::clone(&routes), out, rediscover).run());

        let (live, live_states) = channel::channel(None);
        let keeping = snapshot::keep(
            self.options.snapshot,
            live_states,
            self.owners,
            drain.clone(),
        );
        let publishing = self.publisher.run(messages, routes, live);
        tokio::pin!(publishing);
        tokio::pin!(keeping);

        tokio::select! {
            () = &mut publishing => {}
            // Ends at the drain, after the last write.
            () = &mut keeping => {}
            Some(ended) = tasks.join_next() => {
                if let Err(failed) = ended && failed.is_panic() {
                    std::panic::resume_unwind(failed.into_panic());
                }
            }
        }

        tasks.shutdown().await;
    }
}
