//! The channel that carries the configuration from the planner to the gateways and Envoys.

use std::sync::Arc;
use std::time::Instant;

use agent_data_plane::GatewayConfig;
use agent_ir::Ir;
use tokio::sync::watch;

/// A configuration with its sequence number.
#[derive(Debug, Clone)]
pub struct PublishedConfig {
    /// 1 for the first configuration, one more after each change. Starts again with the process.
    pub sequence: u64,
    /// The configuration.
    pub config: Arc<GatewayConfig>,
    /// The time of publication.
    pub published_at: Instant,
}

/// A version of the IR.
#[derive(Debug, Clone)]
pub struct PublishedIr {
    /// 1 for the first IR, one more after each change. Starts again with the process.
    pub version: u64,
    /// The sequence number of the configuration in [`Ir::federation`].
    pub sequence: u64,
    /// The IR.
    pub ir: Arc<Ir>,
    /// When its translation began.
    pub changed_at: Instant,
}

/// The last IR. `None` until all its inputs are known.
pub type MeshReceiver = watch::Receiver<Option<PublishedIr>>;

/// The sending side for the IR.
#[derive(Debug, Default)]
pub struct MeshSender(watch::Sender<Option<PublishedIr>>);

impl MeshSender {
    /// Publishes an IR, unless it equals the current one.
    pub fn set(&self, ir: Arc<Ir>, sequence: u64, changed_at: Instant) {
        self.0.send_if_modified(|current| {
            let is_new =
                current.as_ref().is_none_or(|current| current.sequence != sequence || current.ir != ir);
            if is_new {
                let version = current.as_ref().map_or(1, |current| current.version + 1);
                *current = Some(PublishedIr { version, sequence, ir, changed_at });
            }
            is_new
        });
    }

    /// A new receiver.
    pub fn subscribe(&self) -> MeshReceiver {
        self.0.subscribe()
    }
}

/// The sending side. Streams end when it is dropped.
#[derive(Debug)]
pub struct ConfigSender(watch::Sender<Option<PublishedConfig>>);

/// The receiving side. Clones receive independently.
#[derive(Debug, Clone)]
pub struct ConfigReceiver(watch::Receiver<Option<PublishedConfig>>);

/// Creates a channel without a configuration.
pub fn channel() -> (ConfigSender, ConfigReceiver) {
    let (sender, receiver) = watch::channel(None);
    (ConfigSender(sender), ConfigReceiver(receiver))
}

impl ConfigSender {
    /// The current configuration, if there is one.
    pub fn current(&self) -> Option<PublishedConfig> {
        self.0.borrow().clone()
    }

    /// Publishes a configuration and returns its sequence number. If it equals the current one, nothing changes.
    pub fn set(&self, config: GatewayConfig) -> u64 {
        let mut sequence = 1;
        self.0.send_if_modified(|current| {
            if let Some(current) = current {
                sequence = current.sequence;
                if *current.config == config {
                    return false;
                }
                sequence += 1;
            }
            let config = Arc::new(config);
            *current = Some(PublishedConfig { sequence, config, published_at: Instant::now() });
            true
        });
        sequence
    }
}

impl ConfigReceiver {
    /// The current configuration, if there is one.
    pub fn current(&self) -> Option<PublishedConfig> {
        self.0.borrow().clone()
    }

    /// Waits for a configuration that this receiver has not returned here yet, and skips all but the newest. `None`
    /// if the sender is gone. Cancel-safe.
    pub async fn next(&mut self) -> Option<PublishedConfig> {
        self.0.changed().await.ok()?;
        self.0.borrow_and_update().clone()
    }
}
