//! `Watch`: streams to an agent what its cluster may import, from this server's applied state.
//!
//! The stream reads the catalog only after the transport has taken the previous messages. A slow
//! watcher therefore costs one page of entries, and several changes of one entry reach it as one.
//! The protocol is in docs/internals/catalog.md.
//!
//! Reading order: [`snapshots`] and [`feed`] (what to send) → [`batching`] (when) → [`encoder`] →
//! [`lag`] → this file.

mod batching;
mod encoder;
mod feed;
mod lag;
mod snapshots;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;
use federation_api::federation::watch_response::Message;
use federation_model::{ClusterId, Incarnation, PatchSupport, Revision};
use futures::{TryStreamExt, stream};
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Code, Status};

use self::batching::BatchDelay;
use self::encoder::Encoder;
use self::feed::{Event, Feed, Next};
use self::lag::WatchPosition;
pub use self::lag::{Lag, WatchLags};
use self::snapshots::SharedSnapshots;
use super::{Context, ResponseStream, stopping};
use crate::limits::StreamSlot;

/// Maximum time between two `Progress` messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait until this server reaches the watcher's revision. Agents wait longer for the
/// first message.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// Size of the gRPC header of each message, in bytes.
const GRPC_HEADER_BYTES: usize = 5;

/// State that all watch streams of a server share.
#[derive(Debug, Default)]
pub struct SharedWatchState {
    snapshots: SharedSnapshots,
    encoder: Encoder,
    /// The position of each watch.
    pub lags: Arc<WatchLags>,
}

/// Where the watcher's last stream ended. Revisions are comparable only within one incarnation of
/// the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ResumePoint {
    incarnation: Incarnation,
    /// Zero: nothing received yet.
    revision: Revision,
}

struct Watch {
    context: Arc<Context>,
    /// The last revision that changed the catalog.
    changes: watch::Receiver<Revision>,
    feed: Feed,
    pending: VecDeque<Event>,
    delay: BatchDelay,
    position: Arc<WatchPosition>,
    progress_due: Instant,
    _slot: StreamSlot,
}

pub(super) fn watch(
    context: Arc<Context>,
    cluster: ClusterId,
    slot: StreamSlot,
    request: &wire::WatchRequest,
) -> ResponseStream<wire::WatchResponse> {
    let opened = stream::once(Watch::open(context, cluster, slot, *request));
    let follow = |watch| {
        stream::try_unfold(watch, |mut watch: Watch| async move {
            let message = watch.next().await?;
            Ok(Some((message, watch)))
        })
    };
    Box::pin(opened.map_ok(follow).try_flatten())
}

/// Decides where a watch continues: after `resume_from`, or with a snapshot (`None`).
///
/// A server that is behind its watcher waits, and then refuses with `behind`, so that the watcher
/// tries another server and never goes back in time. A server without a catalog does the same,
/// because its state must not be taken for an empty catalog.
async fn resume_after(
    context: &Context,
    resume_from: ResumePoint,
) -> Result<Option<Revision>, Status> {
    let mut applied = context.node.applied();
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;

    loop {
        let (has_catalog, present) = context.node.read(|state, _| {
            let present = ResumePoint {
                incarnation: state.incarnation(),
                revision: state.revision(),
            };
            (!state.is_pristine(), present)
        });
        if has_catalog
            && (resume_from.revision == Revision(0)
                || present.incarnation > resume_from.incarnation)
        {
            // A new watcher, or one of an earlier incarnation, whose revisions mean nothing here.
            return Ok(None);
        }

        if has_catalog && present >= resume_from {
            return Ok(Some(resume_from.revision));
        }

        if !matches!(timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
            let message = if has_catalog {
                let own = present.revision;
                let theirs = resume_from.revision;
                format!("this server is at revision {own}, behind the watcher's {theirs}")
            } else {
                "this server has not received the catalog yet".to_owned()
            };
            return Err(context.refuse(Code::Unavailable, "behind", message));
        }
    }
}

impl Watch {
    async fn open(
        context: Arc<Context>,
        cluster: ClusterId,
        slot: StreamSlot,
        request: wire::WatchRequest,
    ) -> Result<Self, Status> {
        let incarnation = Incarnation(request.resume_incarnation);
        let revision = Revision(request.resume_revision);
        let resume_from = ResumePoint {
            incarnation,
            revision,
        };
        let resume_after = resume_after(&context, resume_from).await?;

        Ok(Self {
            changes: context.node.last_change(),
            position: context.watch.lags.open(cluster.clone()),
            context,
            feed: Feed::new(
                cluster,
                resume_after,
                PatchSupport::new(request.accepts_patches, request.accepts_address_patches),
            ),
            pending: VecDeque::new(),
            delay: BatchDelay::default(),
            progress_due: Instant::now(),
            _slot: slot,
        })
    }

    async fn next(&mut self) -> Result<wire::WatchResponse, Status> {
        loop {
            if let Some(event) = self.pending.pop_front() {
                return Ok(self.message(&event));
            }

            if let Some(until) = self.delay.take() {
                tokio::select! {
                    () = sleep_until(until) => {}
                    () = self.context.drain.wait() => {
                        return Err(stopping());
                    }
                }
            }

            // Marked before the state is read, so that an entry applied in between wakes the next
            // round.
            self.changes.mark_unchanged();
            let next = self.read();
            self.position.set(self.feed.position());

            if matches!(next, Next::CaughtUp(_)) {
                self.delay.start(
                    self.feed.take_processed(),
                    self.context.metrics.watchers.get(),
                );
            }

            let revision = match next {
                Next::CaughtUp(revision) if self.pending.is_empty() => revision,
                _ => {
                    // A watcher that skips many hidden changes yields here to other tasks.
                    tokio::task::coop::consume_budget().await;
                    continue;
                }
            };

            tokio::select! {
                changed = self.changes.changed() => {
                    if changed.is_err() {
                        return Err(stopping());
                    }
                }
                () = sleep_until(self.progress_due) => self.pending.push_back(Event::Progress(revision)),
                () = self.context.drain.wait() => {
                    return Err(stopping());
                }
            }
        }
    }

    fn read(&mut self) -> Next {
        let Self {
            context,
            feed,
            pending,
            ..
        } = self;

        let snapshots = &context.watch.snapshots;
        if feed.next_snapshot_page(snapshots, pending) {
            return Next::More;
        }

        context
            .node
            .read(|state, changes| feed.next_changes(state, changes, snapshots, pending))
    }

    fn message(&mut self, event: &Event) -> wire::WatchResponse {
        let message = match event {
            Event::SnapshotBegin => Message::SnapshotBegin(wire::SnapshotBegin {}),
            Event::Upsert(item) => Message::Upsert(self.context.watch.encoder.item(item)),
            Event::Patch(patch) => Message::Patch(patch.as_ref().into()),
            Event::Remove(key) => Message::Remove(key.into()),
            Event::SnapshotEnd(revision, incarnation) => Message::SnapshotEnd(wire::SnapshotEnd {
                revision: revision.0,
                incarnation: incarnation.0,
            }),
            Event::Progress(revision) => {
                self.progress_due = Instant::now() + PROGRESS_INTERVAL;
                Message::Progress(wire::Progress {
                    revision: revision.0,
                    leader_unix_millis: self.context.node.last_batch_at().0,
                })
            }
        };

        let message = wire::WatchResponse {
            message: Some(message),
        };
        self.context
            .metrics
            .watch_sent
            .inc_by((message.encoded_len() + GRPC_HEADER_BYTES) as u64);
        message
    }
}
