//! Flushes writes to disk. Each data directory has one worker, and one flush serves all requests
//! that wait for it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::{mpsc, oneshot};

use super::durable::{DurabilityTracker, DurabilityWatch};
use super::engine::{Engine, EngineError, Executor};
use super::error::StoreError;
use super::watermark::{Watermark, WatermarkFile};
use crate::types::Vote;

/// Requests flushes from the worker. Dropping it ends the worker.
#[derive(Debug)]
pub(super) struct Flusher {
    requests: Option<mpsc::UnboundedSender<FlushRequest>>,
    thread: Option<JoinHandle<()>>,
    tracker: Arc<DurabilityTracker>,
}

/// A request to flush all earlier writes.
#[derive(Debug)]
enum FlushRequest {
    /// Update the watermark, then send the result.
    Notify(WatermarkUpdate, oneshot::Sender<Result<(), FlushError>>),
    /// Record the log entries up to this index as durable.
    Entries(u64),
}

/// How a flush changes the watermark.
#[derive(Debug, Clone, Copy)]
pub(super) enum WatermarkUpdate {
    /// Not at all.
    Unchanged,
    /// The log ends with this entry.
    LastEntry(u64),
    /// The log ends with this entry or a later entry.
    AtLeast(u64),
    /// This is the vote.
    Vote(Vote),
}

/// Why a flush failed. Each waiting request gets a copy.
#[derive(Debug, Clone)]
pub(crate) enum FlushError {
    Engine(EngineError),
    File(PathBuf, &'static str, Arc<io::Error>),
}

impl From<FlushError> for StoreError {
    fn from(error: FlushError) -> Self {
        match error {
            FlushError::Engine(error) => Self::engine("flushing to disk")(error),
            FlushError::File(path, doing, error) => Self::File {
                path,
                doing,
                source: io::Error::new(error.kind(), error),
            },
        }
    }
}

impl Flusher {
    /// Starts the worker for the open engine in `dir`. First flushes what an earlier process wrote,
    /// because it may exist only in the kernel's cache.
    pub(super) fn start(
        engine: Arc<dyn Engine>,
        executor: Executor,
        dir: &Path,
        watermark_file: WatermarkFile,
        durations: Histogram,
    ) -> Result<Self, StoreError> {
        engine
            .flush_now()
            .map_err(StoreError::engine("flushing to disk"))?;

        let tracker = Arc::new(DurabilityTracker::new());
        let worker = Worker {
            engine,
            dir: dir.to_owned(),
            watermark_file,
            durations,
            tracker: Arc::clone(&tracker),
        };

        let (requests, received) = mpsc::unbounded_channel();

        let thread = match executor {
            Executor::Runtime => {
                tokio::spawn(worker.run(received));
                None
            }
            Executor::Threads => {
                let failed = |source| StoreError::File {
                    path: dir.to_owned(),
                    doing: "flushed, because no thread could be started",
                    source,
                };

                // The runtime only waits on the channel.
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .build()
                    .map_err(failed)?;
                let thread = std::thread::Builder::new().name("store-flush".to_owned());

                Some(
                    thread
                        .spawn(move || runtime.block_on(worker.run(received)))
                        .map_err(failed)?,
                )
            }
        };

        Ok(Self {
            requests: Some(requests),
            thread,
            tracker,
        })
    }

    /// Makes all earlier writes durable, then updates the watermark.
    pub(super) async fn flush(&self, update: WatermarkUpdate) -> Result<(), StoreError> {
        let (result, received) = oneshot::channel();
        self.send(FlushRequest::Notify(update, result))?;
        received
            .await
            .map_err(|_| StoreError::NoFlusher)?
            .map_err(StoreError::from)
    }

    /// Starts to flush log entries that were just written. [`DurabilityWatch`] reports when they
    /// are durable.
    pub(super) fn flush_entries(&self, first: u64, last: u64) -> Result<(), StoreError> {
        self.tracker.begin_flush(first, last);
        self.send(FlushRequest::Entries(last))
    }

    pub(super) fn durability(&self) -> DurabilityWatch {
        self.tracker.durability()
    }

    /// Fails only if the worker has panicked.
    fn send(&self, request: FlushRequest) -> Result<(), StoreError> {
        let sent = self
            .requests
            .as_ref()
            .is_some_and(|requests| requests.send(request).is_ok());

        if sent {
            Ok(())
        } else {
            Err(StoreError::NoFlusher)
        }
    }
}

impl Drop for Flusher {
    /// Waits for the thread, because it holds the engine and thereby the directory's lock.
    fn drop(&mut self) {
        self.requests = None;
        if let Some(thread) = self.thread.take() {
            // The panic handler has already reported a panic.
            let _ = thread.join();
        }
    }
}

/// The state of the worker.
struct Worker {
    engine: Arc<dyn Engine>,
    dir: PathBuf,
    watermark_file: WatermarkFile,
    durations: Histogram,
    tracker: Arc<DurabilityTracker>,
}

impl Worker {
    async fn run(mut self, mut received: mpsc::UnboundedReceiver<FlushRequest>) {
        while let Some(first) = received.recv().await {
            // A request that arrives during a flush may concern later writes, so it waits for the
            // next flush.
            let requests: Vec<FlushRequest> = std::iter::once(first)
                .chain(std::iter::from_fn(|| received.try_recv().ok()))
                .collect();
            let watermark = requests
                .iter()
                .fold(self.watermark_file.watermark(), updated);
            let flushed = self.flush(watermark).await;

            for request in requests {
                match request {
                    // The caller may have stopped waiting.
                    FlushRequest::Notify(_, result) => drop(result.send(flushed.clone())),
                    FlushRequest::Entries(last) => self.tracker.finish_flush(last, flushed.clone()),
                }
            }
        }
    }

    async fn flush(&mut self, watermark: Watermark) -> Result<(), FlushError> {
        let started = Instant::now();
        let flushed = self.engine.flush().await.map_err(FlushError::Engine);
        let flushed = flushed.and_then(|()| self.write_watermark(watermark));
        self.durations.observe(started.elapsed().as_secs_f64());
        flushed
    }

    /// Must follow a successful flush: the watermark never exceeds what is on disk.
    fn write_watermark(&mut self, watermark: Watermark) -> Result<(), FlushError> {
        let failed = |error| {
            FlushError::File(
                self.dir.clone(),
                "updated with the log's watermark",
                Arc::new(error),
            )
        };
        self.watermark_file.write(watermark).map_err(failed)
    }
}

/// The watermark after `request`. Requests are applied in the order in which they were made.
fn updated(watermark: Watermark, request: &FlushRequest) -> Watermark {
    match request {
        FlushRequest::Entries(last) | FlushRequest::Notify(WatermarkUpdate::LastEntry(last), _) => {
            Watermark {
                last: *last,
                ..watermark
            }
        }
        FlushRequest::Notify(WatermarkUpdate::AtLeast(index), _) => Watermark {
            last: watermark.last.max(*index),
            ..watermark
        },
        FlushRequest::Notify(WatermarkUpdate::Vote(vote), _) => Watermark {
            vote: *vote,
            ..watermark
        },
        FlushRequest::Notify(WatermarkUpdate::Unchanged, _) => watermark,
    }
}
