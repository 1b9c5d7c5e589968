//! A simulated server: consensus and the agents' services run with the real code. It can crash and
//! start again with the data on its disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use federation_api::MAX_MESSAGE_BYTES;
use federation_api::federation::federation_server::FederationServer;
use federation_kit::drain::{self, DrainTrigger};
use federation_model::command::COMMAND_SET;
use federation_model::{Command, ServerId, UnixMillis};
use federation_raft::dependencies::{ApplyHooks, NodeDependencies};
use federation_raft::{Clock, Leadership, Member, Metrics, Node, StartError, Timing};
use federation_server::limits::Limits;
use federation_server::metrics::Metrics as ServerMetrics;
use federation_server::services::{Context, FederationService};
use federation_server::trust::Trust;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Server as GrpcServer;

use super::connection::Accepted;
use super::disk::SimulatedDisk;
use super::network::Network;
use crate::defects::Defect;
use crate::determinism::START_UNIX_SECONDS;

/// Concurrent calls per connection, as in `isthmus-server`.
const MAX_CALLS: u32 = 64;

/// A server with its disk. It may be running or not.
#[derive(Debug)]
pub struct Server {
    /// The server's id.
    pub id: u64,
    /// The server's disk.
    pub disk: SimulatedDisk,
    trust: Arc<Trust>,
    /// Milliseconds by which the server's clock is ahead of the virtual time.
    ahead: Arc<AtomicI64>,
    members: BTreeMap<ServerId, Member>,
    settings: Settings,
    /// Number of starts so far.
    starts: u64,
    /// Number of disks that were replaced.
    replaced_disks: u64,
    running: Option<RunningServer>,
}

/// Settings of a server.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Log entries between snapshots.
    pub snapshot_every: u64,
    /// Changes kept for watchers.
    pub changes: usize,
    /// Whether it waits to be added to an existing group.
    pub join: bool,
    /// A planted defect.
    pub defect: Option<Defect>,
}

#[derive(Debug)]
pub struct RunningServer {
    /// The server's Raft node.
    pub node: Node,
    /// False once the server has crashed.
    pub alive: watch::Receiver<bool>,
    /// Receives new connections of agents.
    pub accept: mpsc::UnboundedSender<Accepted>,
    crashed: watch::Sender<bool>,
    _drain: DrainTrigger,
}

impl Server {
    /// Creates a server that is not running.
    #[must_use]
    pub fn new(
        id: u64,
        disk: SimulatedDisk,
        trust: Arc<Trust>,
        members: BTreeMap<ServerId, Member>,
        settings: Settings,
    ) -> Self {
        Self {
            id,
            disk,
            trust,
            ahead: Arc::default(),
            members,
            settings,
            starts: 0,
            replaced_disks: 0,
            running: None,
        }
    }

    /// The running server; `None` while it is down.
    #[must_use]
    pub fn running(&self) -> Option<&RunningServer> {
        self.running.as_ref()
    }

    /// The number of the next start.
    #[must_use]
    pub const fn next_start(&self) -> u64 {
        self.starts + 1
    }

    /// Changes the server's clock by `millis`.
    pub fn jump_clock(&self, millis: i64) {
        self.ahead.fetch_add(millis, Ordering::SeqCst);
    }

    /// Starts the server with the data on its disk.
    pub async fn start(
        &mut self,
        network: &Network,
        hooks: Arc<dyn ApplyHooks>,
    ) -> Result<(), StartError> {
        self.starts += 1;
        let (crashed, alive) = watch::channel(true);
        let Settings {
            snapshot_every,
            changes,
            join,
            defect,
        } = self.settings.clone();
        // A replaced disk gets a new id, unless the defect gives it that of the lost one.
        let disk_number = if defect == Some(Defect::LostDataTakesPart) {
            0
        } else {
            self.replaced_disks
        };
        let (node, handler) = Node::start_with(NodeDependencies {
            id: ServerId(self.id),
            clusterset: self.trust.clusterset().clone(),
            members: self.members.clone(),
            join,
            new_store_id: self.id | disk_number << 32,
            disk: self.disk.handle(),
            transport: network.transport(self.id, alive.clone()),
            timing: Timing {
                snapshot_every,
                ..Timing::default()
            },
            clock: self.clock(),
            disk_space: self.disk.space(),
            changes,
            metrics: Metrics::default(),
            hooks: Some(hooks),
        })
        .await?;
        network.listen(self.id, handler);

        let (drain, watcher) = drain::channel();
        let observer = watcher.into_observer();
        let servers = self
            .members
            .values()
            .map(|member| member.api.clone())
            .collect();
        let context = Context::new(
            node.clone(),
            Arc::clone(&self.trust),
            ServerMetrics::default(),
            Some(servers),
            Limits::default(),
            observer,
        );
        let service = FederationServer::new(FederationService(Arc::new(context)))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let (accept, accepted) = mpsc::unbounded_channel();
        let mut stopped = alive.clone();
        let served = GrpcServer::builder()
            .http2_keepalive_interval(Some(Duration::from_secs(10)))
            .http2_keepalive_timeout(Some(Duration::from_secs(5)))
            .max_concurrent_streams(Some(MAX_CALLS))
            .add_service(service)
            .serve_with_incoming(
                UnboundedReceiverStream::new(accepted).map(Ok::<_, std::io::Error>),
            );
        let raising = raise_command_set(node.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|alive| !alive) => {}
                _ = served => {}
                () = raising => {}
            }
        });
        self.running = Some(RunningServer {
            node,
            alive,
            accept,
            crashed,
            _drain: drain,
        });
        Ok(())
    }

    /// The server's clock: the virtual time of the run, plus the server's deviation.
    fn clock(&self) -> Clock {
        let ahead = Arc::clone(&self.ahead);
        let run_started = *RUN_STARTED.get_or_init(Instant::now);
        Clock::of(move || {
            let elapsed = i64::try_from(run_started.elapsed().as_millis()).unwrap_or(i64::MAX);
            let time = (START_UNIX_SECONDS * 1_000).saturating_add(elapsed);
            let shown = time.saturating_add(ahead.load(Ordering::SeqCst));
            UnixMillis(u64::try_from(shown).unwrap_or_default())
        })
    }

    /// Replaces the disk by an empty one. The server must be down.
    pub fn replace_disk(&mut self) {
        self.disk.replace();
        self.replaced_disks += 1;
    }

    /// Crashes the server: it stops communicating at once, and its disk loses unflushed writes.
    pub fn crash(&mut self, network: &Network) {
        let Some(running) = self.running.take() else {
            return;
        };
        network.close(self.id);
        self.disk.crash();
        running.crashed.send_replace(false);
        // This only ends its tasks, which can no longer reach the disk or the network.
        tokio::spawn(async move { running.node.shutdown().await });
    }
}

/// The services refuse writes until a leader has raised the set. Unlike a real leader, this one
/// does not ask the members, because all simulated servers have this release. Runs forever.
async fn raise_command_set(node: Node) {
    let mut leadership = node.leadership();
    while leadership.wait_for(Leadership::is_leader).await.is_ok()
        && node.read(|state, _| state.command_set()) < COMMAND_SET
    {
        // After an error, the next turn proposes it again.
        let command = Command::RaiseCommandSet { to: COMMAND_SET };
        let _ = node.propose(vec![command]).await;
        sleep(Duration::from_secs(1)).await;
    }

    std::future::pending().await
}

/// The start of the run. A process runs one seed.
static RUN_STARTED: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
