//! The channels that carry the IR from the planner to all proxies.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use agent_ir::{Clusterset, ImportBackends, Ir};
use tokio::sync::watch;

/// A version of the IR.
#[derive(Debug, Clone)]
pub struct PublishedIr {
    /// 1 for the first IR, one more after each change. Starts again with the process.
    pub version: u64,
    /// Counts the changes of [`Ir::clusterset`] in the same way. A CA rotation waits until all
    /// proxies have one of these numbers.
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
            let is_new = current
                .as_ref()
                .is_none_or(|current| current.sequence != sequence || current.ir != ir);

            if is_new {
                let version = current.as_ref().map_or(1, |current| current.version + 1);
                *current = Some(PublishedIr {
                    version,
                    sequence,
                    ir,
                    changed_at,
                });
            }

            is_new
        });
    }

    /// A new receiver.
    pub fn subscribe(&self) -> MeshReceiver {
        self.0.subscribe()
    }
}

/// Publishes the IR [without the mesh](Ir::without_mesh). Streams end when it is dropped.
#[derive(Debug, Default)]
pub struct ConfigSender {
    sender: MeshSender,
    backends: Mutex<ImportBackends>,
}

/// Creates a channel without an IR.
pub fn channel() -> (ConfigSender, MeshReceiver) {
    let config = ConfigSender::default();
    let receiver = config.sender.subscribe();
    (config, receiver)
}

impl ConfigSender {
    /// The last IR, if there is one.
    pub fn current(&self) -> Option<PublishedIr> {
        self.sender.0.borrow().clone()
    }

    /// Publishes a clusterset, unless it equals the current one. Returns its sequence number.
    pub fn set(&self, clusterset: Clusterset) -> u64 {
        let mut backends = self.backends.lock().unwrap_or_else(PoisonError::into_inner);
        let sequence = match self.current() {
            Some(current) if *current.ir.clusterset == clusterset => return current.sequence,
            Some(current) => current.sequence + 1,
            None => 1,
        };

        self.sender.set(
            Ir::without_mesh(clusterset.into(), &mut backends).into(),
            sequence,
            Instant::now(),
        );
        sequence
    }
}
