//! The agent's client: runs the publish, watch and report streams, renews the certificate and saves
//! the view.

use std::sync::{Arc, Mutex, PoisonError};

use federation_health::measurements::Measurements;
use federation_kit::channel::run_while;
use federation_kit::channel::wait_until;
use federation_kit::drain::DrainWatcher;
use federation_model::ServiceId;
use federation_model::{
    FailoverInputs, FederationView, Revision, SignedOperatorState, TrustDomain,
};
use federation_trust::{CertificateIssuer, SharedBundles, SharedIdentity};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::connect::{ChannelFactory, Connector, mutual_tls};
use crate::counts::{CountExchange, RequestCounts};
use crate::error::ClientError;
use crate::last_known_good::Store;
use crate::login::LoginClient;
use crate::measure::{Measurer, ReceivedRooms};
use crate::notices::{NoticeFollower, StateVerifier};
use crate::publish::{Publication, PublishStatus, Publisher};
use crate::renew::{RenewedIdentity, Renewer};
use crate::report::{LeaseStatus, Reporter};
use crate::servers::Servers;
use crate::timing::Timing;
use crate::watch::{WatchStatus, Watcher};

/// Further notices are dropped. Other clusters repeat them.
const MAX_WAITING_NOTICES: usize = 16;

/// Configuration of an [`AgentClient`].
#[derive(Debug)]
pub struct AgentConfig {
    /// Addresses of the federation servers.
    pub servers: Servers,
    /// The agent's certificate and key; replaced by renewals.
    pub identity: SharedIdentity,
    /// The clusterset's trust bundle; replaced by renewals.
    pub bundles: SharedBundles,
    /// Trust domain of the clusterset.
    pub clusterset: TrustDomain,
    /// Where to save the last known good view, if anywhere.
    pub store: Option<Store>,
    /// The initial view: the last known good one, or an empty one.
    pub view: FederationView,
    /// Version of the agent, shown on the servers' status pages.
    pub version: String,
    /// The cluster's link measurements and failover policies.
    pub failover_inputs: watch::Receiver<Arc<FailoverInputs>>,
    /// Timeouts and intervals.
    pub timing: Timing,
}

/// The revisions that the cluster has applied.
#[derive(Debug, Clone)]
pub struct AppliedRevisions {
    /// Revision of the last view that the agent applied.
    pub view: watch::Receiver<Revision>,
    /// Revision whose trust bundles the cluster's gateways and proxies have applied as well.
    pub trust: watch::Receiver<Revision>,
}

impl AppliedRevisions {
    /// For a cluster without gateways and proxies.
    pub fn without_proxies(view: watch::Receiver<Revision>) -> Self {
        Self {
            trust: view.clone(),
            view,
        }
    }
}

/// State of a running [`AgentClient`]. Receivers keep their last value after the client has
/// stopped.
#[derive(Debug, Clone)]
pub struct AgentHandle {
    /// The part of the catalog that the cluster may see. Replaced when its content changes.
    pub view: watch::Receiver<Arc<FederationView>>,
    /// Status of the watch stream.
    pub watch: watch::Receiver<WatchStatus>,
    /// Status of the publish stream and of each published item.
    pub publish: watch::Receiver<PublishStatus>,
    /// Status of the report stream, which renews the lease.
    pub lease: watch::Receiver<LeaseStatus>,
    /// The last renewed certificate, for saving it to disk.
    pub renewed: watch::Receiver<Option<Arc<RenewedIdentity>>>,
    /// The last rooms for spill-over. They arrive only while this replica sends the measurements.
    pub rooms: watch::Receiver<Option<Arc<ReceivedRooms>>>,
    /// The exports to which connections fail, according to the servers.
    pub failing_exports: watch::Receiver<Vec<ServiceId>>,
    /// Takes the signed states of other clusters, which can name new servers. They are verified.
    pub notices: mpsc::Sender<Arc<SignedOperatorState>>,
    pub verifier: StateVerifier,
    /// Requests the certificates of users.
    pub logins: LoginClient,
}

/// The agent's connection to the federation.
#[derive(Debug)]
pub struct AgentClient {
    publisher: Publisher,
    watcher: Watcher,
    reporter: Reporter,
    renewer: Renewer,
    measurer: Option<Measurer>,
    notices: NoticeFollower,
    rooms: watch::Sender<Option<Arc<ReceivedRooms>>>,
    failing_exports: watch::Sender<Vec<ServiceId>>,
    counts: Option<CountExchange>,
    saver: Option<Saver>,
    is_leader: watch::Receiver<bool>,
}

/// A task of the client panicked.
#[derive(Debug, thiserror::Error)]
#[error("a task of the federation client failed")]
pub struct TaskPanicked(#[source] tokio::task::JoinError);

impl AgentClient {
    /// Creates a client that connects with mTLS over TCP once [`AgentClient::run`] is called.
    pub fn new(
        config: AgentConfig,
        publication: watch::Receiver<Arc<Publication>>,
        applied: AppliedRevisions,
    ) -> Result<(Self, AgentHandle), ClientError> {
        let tls = mutual_tls(
            config.identity.clone(),
            config.bundles.clone(),
            &config.clusterset,
        )?;
        let channels = ChannelFactory::tls(tls, config.servers.proxy());
        Ok(Self::with_channels(channels, config, publication, applied))
    }

    /// Same as [`AgentClient::new`], with other connections.
    pub fn with_channels(
        channels: ChannelFactory,
        config: AgentConfig,
        publication: watch::Receiver<Arc<Publication>>,
        applied: AppliedRevisions,
    ) -> (Self, AgentHandle) {
        let AgentConfig {
            servers,
            identity,
            bundles,
            clusterset,
            store,
            view,
            version,
            failover_inputs,
            timing,
        } = config;

        let connector = Connector {
            servers,
            channels,
            timing,
        };

        let initial_status = WatchStatus {
            revision: view.revision,
            ..WatchStatus::default()
        };

        let (view_sender, view) = watch::channel(Arc::new(view));
        let (watch_sender, watch) = watch::channel(initial_status);
        let (publish_sender, publish) = watch::channel(PublishStatus::default());
        let (lease_sender, lease) = watch::channel(LeaseStatus::default());
        let (renewed_sender, renewed) = watch::channel(None);
        let (rooms_sender, rooms) = watch::channel(None);
        let (failing_exports_sender, failing_exports) = watch::channel(Vec::new());
        let (notices, received_notices) = mpsc::channel(MAX_WAITING_NOTICES);

        let logins = LoginClient(connector.clone());
        let verifier = StateVerifier {
            bundles: bundles.clone(),
            clusterset: clusterset.clone(),
        };
        let client = Self {
            publisher: Publisher {
                connector: connector.clone(),
                publication: publication.clone(),
                view: view.clone(),
                version: version.clone(),
                status: publish_sender,
            },
            reporter: Reporter {
                connector: connector.clone(),
                publication,
                view: view.clone(),
                watch: watch.clone(),
                applied,
                failover_inputs,
                version,
                status: lease_sender,
            },
            saver: store.map(|store| Saver {
                store,
                view: view.clone(),
                timing,
                lock: Arc::default(),
            }),
            watcher: Watcher {
                connector: connector.clone(),
                view: view_sender,
                status: watch_sender,
            },
            notices: NoticeFollower {
                connector: connector.clone(),
                verifier: verifier.clone(),
                view: view.clone(),
                notices: received_notices,
            },
            renewer: Renewer {
                connector,
                identity,
                bundles,
                clusterset,
                cluster_ca: None,
                lease: lease.clone(),
                renewed: renewed_sender,
            },
            measurer: None,
            rooms: rooms_sender,
            failing_exports: failing_exports_sender,
            counts: None,
            is_leader: watch::channel(true).1,
        };

        (
            client,
            AgentHandle {
                view,
                watch,
                publish,
                lease,
                renewed,
                rooms,
                failing_exports,
                notices,
                verifier,
                logins,
            },
        )
    }

    /// Also sends the cluster's measurements to the servers.
    #[must_use]
    pub fn with_measurements(mut self, measurements: mpsc::Receiver<Measurements>) -> Self {
        let Reporter {
            connector,
            publication,
            ..
        } = &self.reporter;

        let connector = connector.clone();
        let publication = publication.clone();

        self.measurer = Some(Measurer {
            connector,
            publication,
            measurements,
            rooms: self.rooms.clone(),
            failing_exports: self.failing_exports.clone(),
        });
        self
    }

    /// Also counts requests together with the other clusters.
    #[must_use]
    pub fn with_counts(mut self, counts: RequestCounts) -> Self {
        let Reporter {
            connector,
            publication,
            ..
        } = &self.reporter;

        let connector = connector.clone();
        let publication = publication.clone();

        self.counts = Some(CountExchange {
            connector,
            publication,
            counts,
        });
        self
    }

    /// Signs each renewal with the CA of the cluster, so that it can continue with another CA of the
    /// servers.
    #[must_use]
    pub fn with_cluster_ca(mut self, cluster_ca: Arc<dyn CertificateIssuer>) -> Self {
        self.renewer.cluster_ca = Some(cluster_ca);
        self
    }

    /// Only watches while `is_leader` is false, because another replica speaks for the cluster.
    #[must_use]
    pub fn with_leadership(self, is_leader: watch::Receiver<bool>) -> Self {
        Self { is_leader, ..self }
    }

    /// Runs until `drain` starts, then saves the last view.
    ///
    /// # Errors
    /// When a task panicked. The process should exit then.
    pub async fn run(self, drain: DrainWatcher) -> Result<(), TaskPanicked> {
        // Dropping the set aborts all tasks.
        let mut tasks = JoinSet::new();

        // Starts the task again in each term as the leader. A macro, because a closure cannot lend
        // `$task` to a `Send` future.
        macro_rules! spawn_for_leader {
            ($task:ident $(, $after_term:expr)?) => {
                let mut is_leader = self.is_leader.clone();
                tasks.spawn(async move {
                    while run_while(&mut is_leader, |leads| *leads, $task.run()).await.is_none() {
                        $($after_term;)?
                    }
                });
            };
        }

        let mut publisher = self.publisher;
        let mut reporter = self.reporter;
        let mut renewer = self.renewer;
        spawn_for_leader!(
            publisher,
            publisher.status.send_replace(PublishStatus::default())
        );

        tasks.spawn(self.watcher.run());
        tasks.spawn(self.notices.run());
        spawn_for_leader!(
            reporter,
            reporter.status.send_replace(LeaseStatus::default())
        );
        spawn_for_leader!(renewer);

        if let Some(mut measurer) = self.measurer {
            spawn_for_leader!(measurer);
        }

        if let Some(counts) = self.counts {
            spawn_for_leader!(counts);
        }

        if let Some(saver) = self.saver.clone() {
            tasks.spawn(saver.run());
        }

        loop {
            tokio::select! {
                () = drain.wait() => break,
                ended = tasks.join_next() => match ended {
                    Some(Err(error)) => return Err(TaskPanicked(error)),
                    Some(Ok(())) => {}
                    None => break,
                },
            }
        }

        tasks.shutdown().await;
        if let Some(saver) = self.saver {
            saver.save().await;
        }

        Ok(())
    }
}

/// How many bytes of the view are saved in each `save_interval` while only its services change.
const BYTES_PER_INTERVAL: usize = 256 * 1024;

/// The most intervals between two saves of a large view.
const MAX_INTERVALS: usize = 60;

/// Saves each new view, at most once per `save_interval`, and a large one less often.
#[derive(Debug, Clone)]
struct Saver {
    store: Store,
    view: watch::Receiver<Arc<FederationView>>,
    timing: Timing,
    /// Held while a view is read and written, so that an older view never replaces a newer one.
    lock: Arc<Mutex<()>>,
}

impl Saver {
    async fn run(mut self) {
        while self.view.changed().await.is_ok() {
            let started = Instant::now();
            let saved = Arc::clone(&self.view.borrow());
            let bytes = self.save().await;
            sleep_until(started + self.timing.save_interval).await;

            // A restart must not forget a new CA or the decision of an operator.
            let mut view = self.view.clone();
            let is_urgent = wait_until(&mut view, |view| {
                view.bundles != saved.bundles || view.operator_state != saved.operator_state
            });
            let intervals =
                u32::try_from((bytes / BYTES_PER_INTERVAL).min(MAX_INTERVALS)).unwrap_or(1);
            let _elapsed =
                timeout_at(started + self.timing.save_interval * intervals, is_urgent).await;
        }
    }

    /// Saves the current view, and returns its size. A failure is only logged: the agent works
    /// without the file.
    async fn save(&self) -> usize {
        let this = self.clone();
        let result = tokio::task::spawn_blocking(move || {
            let _lock = this.lock.lock().unwrap_or_else(PoisonError::into_inner);
            let view = Arc::clone(&this.view.borrow());
            // Revision zero means that no view was received yet. It must not replace the file.
            if view.revision == Revision(0) {
                Ok(0)
            } else {
                this.store.save(&view)
            }
        })
        .await;

        match result {
            Ok(Ok(bytes)) => return bytes,
            Ok(Err(error)) => {
                let error: &dyn std::error::Error = &error;
                tracing::warn!(error, "cannot save the last known good view");
            }
            Err(error) => tracing::warn!(%error, "cannot save the last known good view"),
        }
        0
    }
}
