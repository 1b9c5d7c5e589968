//! Applies the messages of the watches to the index, and publishes the result at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_mcs::observed::Capabilities;
use agent_objects::source_state::{Problem, Severity, SourceState};
use agent_objects::{Kind, LocalObjects, Resource, ServiceExport};
use federation_model::Namespace;
use k8s_openapi::api::core::v1::Service;
use tokio::sync::{mpsc, watch};

use super::SourceOptions;
use super::board::{Board, Progress};
use super::discovery::Routes;
use super::feeds::FeedSenders;
use super::index::{Index, Touched};
use super::kinds::{ClusterProperties, Nodes, ServiceImports, kinds};
use super::message::{ListReason, Message, OffReason};
use super::metrics::Metrics;
use super::problems;
use super::snapshot::Snapshot;
use super::status::{SourceStatus, WatchState};
use super::watch::WatchPath;
use crate::connect::ApiServerError;

/// How long the API server may fail at the start before the snapshot is used.
const SNAPSHOT_DELAY: Duration = Duration::from_secs(5);
/// If the API server does not fail but is slow, the snapshot is used after this many times
/// [`SNAPSHOT_DELAY`].
const SLOW_TICKS: u32 = 6;
/// Maximum number of messages that go into one publication.
const MAX_BATCH: usize = 4096;

/// The state of the source. Nothing is published elsewhere.
#[derive(Debug)]
pub(super) struct Publisher {
    index: Index,
    /// `None` once all local kinds are listed.
    snapshot: Option<Snapshot>,
    board: Board,
    /// `None` until the first discovery has ended.
    served: Option<Capabilities>,
    discovery_error: Option<ApiServerError>,
    loaded: Loaded,
    problems: Vec<Problem>,
    feeds: FeedSenders,
    status: SourceStatus,
    metrics: Metrics,
}

/// Where the published objects come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loaded {
    /// Nothing is published yet.
    No,
    /// From the snapshot, and from the kinds that are listed since.
    FromSnapshot,
    /// From the API server: every local kind is settled.
    Live,
}

impl Publisher {
    pub(super) fn new(
        options: &SourceOptions,
        snapshot: Option<Snapshot>,
        feeds: FeedSenders,
        status: SourceStatus,
        metrics: Metrics,
    ) -> Self {
        let mut index = Index::new(
            options.gateway_service.clone(),
            options.sidecars,
            snapshot.as_ref().map(|snapshot| &snapshot.objects),
        );
        index.labels.inventory.settings = options.labels.clone();

        Self {
            index,
            snapshot,
            board: Board::default(),
            served: None,
            discovery_error: None,
            loaded: Loaded::No,
            problems: Vec::new(),
            feeds,
            status,
            metrics,
        }
    }

    /// Runs until every watch has ended. `routes` starts and stops the watch of Nodes; `live`
    /// receives every state for the next snapshot.
    pub(super) async fn run(
        mut self,
        mut messages: mpsc::Receiver<Message>,
        routes: Arc<Routes>,
        live: watch::Sender<Option<Arc<SourceState>>>,
    ) {
        for (kind, _) in self.board.iter() {
            self.metrics.state(kind, WatchState::Waiting);
        }

        let mut delay = tokio::time::interval(SNAPSHOT_DELAY);
        delay.tick().await;

        let mut ticks = 0;

        let mut batch = Vec::new();
        loop {
            let waiting = self.loaded == Loaded::No && self.snapshot.is_some();

            tokio::select! {
                count = messages.recv_many(&mut batch, MAX_BATCH) => if count == 0 { return },
                _ = delay.tick(), if waiting => {
                    ticks += 1;
                    let failing = self.discovery_error.is_some() || self.board.is_failing();
                    if !failing && ticks < SLOW_TICKS {
                        continue;
                    }
                    self.loaded = Loaded::FromSnapshot;
                }
            }

            let mut received = Vec::new();
            let mut touched = Touched::local(batch.is_empty());
            for message in batch.drain(..) {
                if let Message::Changed { received_at, .. } = &message {
                    received.push(*received_at);
                }
                touched = touched.and(self.apply(message));
            }

            touched = touched.and(self.update_labels());
            self.publish(touched, &routes, &live);
            for at in received {
                self.metrics.published(at.elapsed());
            }
        }
    }

    fn update_labels(&mut self) -> Touched {
        let mut touched = Touched::default();
        if self.board.is_evidence_settled() {
            let inventory = &mut self.index.labels.inventory;
            inventory.set_lacks_evidence(self.board.lacks_evidence());
            touched = self.index.update_labels();

            // The webhook needs the namespaces and the exports too.
            if self.board.is_settled() {
                let inventory = self.index.labels.inventory.clone();
                self.feeds.labels.send_replace(Some(Arc::new(inventory)));
            }
        }

        touched.and(self.index.store_label_history())
    }

    fn apply(&mut self, message: Message) -> Touched {
        match message {
            Message::Changed {
                kind,
                change,
                version,
                received_at,
            } => {
                self.metrics.event(kind.resource());
                let progress = self.board.get_mut(kind.resource());
                progress.synced = true;
                progress.version = Some(version);
                progress.last_event = Some(received_at);
                self.index.apply(kind, change)
            }
            Message::Bookmark(kind, version) => {
                let progress = self.board.get_mut(kind.resource());
                progress.version = Some(version);
                progress.last_event = Some(Instant::now());
                Touched::default()
            }
            Message::Listing(kind, reason) => {
                if reason == ListReason::Expired {
                    self.metrics.relist(kind.resource());
                    tracing::info!(
                        kind = kind.resource().kind,
                        "listing again: the last version has expired"
                    );
                }

                self.set_state(kind.resource(), WatchState::Listing);
                Touched::default()
            }
            Message::Watching(kind) => {
                self.set_state(kind.resource(), WatchState::Watching).error = None;
                Touched::problems(true)
            }
            Message::Failed(kind, error) => self.apply_failure(kind.resource(), error),
            Message::Off(kind, reason) => {
                let progress = Progress::off(reason);
                self.metrics.state(kind.resource(), progress.state);
                *self.board.get_mut(kind.resource()) = progress;
                if reason == OffReason::NotServed && kind.resource().without_crd.is_some() {
                    tracing::warn!(kind = kind.resource().kind, "the CRD is not installed");
                }
                self.index.clear(kind).and(Touched::problems(true))
            }
            Message::Capabilities(served) => {
                self.served = Some(served);
                self.discovery_error = None;
                Touched::problems(true)
            }
            Message::Release(uid) => {
                let touched = Touched::observed(self.index.observed.release_uid != uid);
                self.index.observed.release_uid = uid;
                touched
            }
            Message::DiscoveryFailed(error) => {
                self.discovery_error = Some(error);
                Touched::problems(true)
            }
        }
    }

    fn apply_failure(&mut self, kind: &'static Resource, error: ApiServerError) -> Touched {
        self.metrics.error(kind, &error);

        // If connections are refused, there is no API server to wait for.
        let use_snapshot =
            error.is_refused() && self.loaded == Loaded::No && self.snapshot.is_some();
        if use_snapshot {
            self.loaded = Loaded::FromSnapshot;
        }

        let denied = matches!(error, ApiServerError::Forbidden { .. });
        let state = if denied {
            WatchState::Denied
        } else {
            WatchState::Failing
        };

        let is_new = self.board.get_mut(kind).state != state;
        self.set_state(kind, state).error = Some(error);

        // The published namespaces depend on the permission to read them.
        let namespaces = is_new && *kind == Namespace::RESOURCE;
        Touched {
            problems: true,
            local: use_snapshot || namespaces,
            observed: namespaces,
            gateways: false,
        }
    }

    fn set_state(&mut self, kind: &'static Resource, state: WatchState) -> &mut Progress {
        let progress = self.board.get_mut(kind);
        if progress.state != state {
            progress.state = state;
            self.metrics.state(kind, state);
        }
        progress
    }

    fn publish(
        &mut self,
        mut touched: Touched,
        routes: &Routes,
        live: &watch::Sender<Option<Arc<SourceState>>>,
    ) {
        for kind in kinds() {
            let objects = kind.count(&self.index);
            self.board.get_mut(kind.resource()).objects = objects;
            self.metrics.objects(kind.resource(), objects);
        }

        self.status.set(&self.board);

        // Gateways first: a reader that sees a complete state must not miss them.
        if touched.gateways {
            self.feeds
                .gateways
                .send_replace(Arc::new(self.index.gateways.current()));
        }

        let mesh = if self.board.is_mesh_listed() {
            self.index.mesh.update(&self.index.local)
        } else {
            None
        };

        if touched.gateways || mesh.is_some() {
            let nodes = &Nodes::RESOURCE;
            let needed = self.index.gateways.needs_nodes() || self.index.mesh.has_proxies();
            let route = if needed {
                WatchPath::At(nodes.path("v1").into())
            } else {
                WatchPath::Off(OffReason::NotNeeded)
            };
            routes.set(nodes, route);
        }

        if let Some(mesh) = mesh {
            let last = self.feeds.mesh.send_replace(Some(Arc::new(mesh)));
            // The state has had the endpoints of the snapshot until now.
            touched.local |= last.is_none();
        }

        let now_live = self.loaded != Loaded::Live
            && self.board.is_settled()
            && self.board.knows_pods_and_policies();
        if now_live {
            self.loaded = Loaded::Live;
        }

        if self.loaded == Loaded::Live && self.board.is_listed() {
            self.snapshot = None;
        }

        let problems_changed = (touched.problems || touched.gateways || now_live || touched.local)
            && self.update_problems();
        let has_new_generations = touched.problems
            && self.feeds.state.borrow().generations != self.index.problems.generations;
        if touched.local || now_live || problems_changed || has_new_generations {
            let state = Arc::new(self.state());
            if self.loaded == Loaded::Live && (touched.local || now_live) {
                live.send_replace(Some(Arc::clone(&state)));
            }
            self.feeds.state.send_replace(state);
        }

        let capabilities = self.capabilities();
        let complete = self.served.is_some() && self.board.is_complete();
        let exports_by_label = self.index.labels.inventory.starts_exports()
            && !self.board.is_denied(&Namespace::RESOURCE)
            && !self.board.is_denied(&Service::RESOURCE);
        let observed = &mut self.index.observed;

        if touched.observed
            || observed.exports_by_label != exports_by_label
            || observed.capabilities != capabilities
            || observed.complete != complete
        {
            observed.capabilities = capabilities;
            observed.complete = complete;
            observed.exports_by_label = exports_by_label;
            let mut observed = observed.clone();
            if self.board.is_denied(&Namespace::RESOURCE) {
                observed.namespaces = self.used_namespaces();
            }
            self.feeds.observed.send_replace(Arc::new(observed));
        }
    }

    fn state(&self) -> SourceState {
        let loaded = self.loaded != Loaded::No;
        let mut objects = if loaded {
            self.index.local.objects().clone()
        } else {
            LocalObjects::default()
        };

        // Only the pods show whose addresses newer endpoints have.
        if self.loaded == Loaded::FromSnapshot
            && self.feeds.mesh.borrow().is_none()
            && let Some(snapshot) = &self.snapshot
        {
            objects.slices = snapshot.objects.slices.clone();
        }

        if loaded && self.board.is_denied(&Namespace::RESOURCE) && objects.namespaces.is_empty() {
            objects.namespaces = self.used_namespaces().into();
        }

        SourceState {
            objects,
            problems: self.problems.clone(),
            loaded,
            generations: Arc::clone(&self.index.problems.generations),
        }
    }

    /// Returns whether the problems changed, and logs new ones.
    fn update_problems(&mut self) -> bool {
        let used_snapshot = if self.loaded == Loaded::No {
            None
        } else {
            self.snapshot.as_ref()
        };

        let stale = used_snapshot.map(|snapshot| {
            format!(
                "not all kinds could be listed since the start; for the others a snapshot is used that was {} s old \
                 then",
                snapshot.age_at_start.as_secs()
            )
        });

        let mut problems = problems::of_watches(&self.board, self.discovery_error.as_ref(), stale);
        problems.extend(self.index.problems.report());
        problems.extend(self.index.labels.problems());
        if problems == self.problems {
            return false;
        }

        for problem in Problem::added(&problems, &self.problems) {
            match problem.severity {
                Severity::Error => tracing::error!(%problem, "problem with the API server"),
                Severity::Warning => tracing::warn!(%problem, "problem with the API server"),
            }
        }

        self.problems = problems;
        true
    }

    /// What is served and may be read.
    fn capabilities(&self) -> Capabilities {
        let readable = |kind| !self.board.is_denied(kind);

        let served = self.served.clone().unwrap_or_default();
        Capabilities {
            exports: if readable(&ServiceExport::RESOURCE) {
                served.exports
            } else {
                None
            },
            imports: if readable(&ServiceImports::RESOURCE) {
                served.imports
            } else {
                None
            },
            properties: served.properties && readable(&ClusterProperties::RESOURCE),
            ..served
        }
    }

    /// The namespaces to publish if the agent may not read them: those that have objects.
    fn used_namespaces(&self) -> BTreeSet<Namespace> {
        let imports = self.index.observed.imports.keys().map(|id| &id.namespace);
        self.index
            .local
            .used_namespaces()
            .chain(imports)
            .cloned()
            .collect()
    }
}
