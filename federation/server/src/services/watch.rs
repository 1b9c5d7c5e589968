//! `Watch`: streams to an agent what its cluster may import, from this server's applied state.
//!
//! The stream reads the catalog only after the transport has taken the previous messages. A slow
//! watcher therefore costs one page of entries, and several changes of one entry reach it as one.
//! The protocol is in docs/internals/catalog.md.
//!
//! Reading order: [`snapshots`] and [`feed`] (what to send) → [`batching`] (when) → [`encoder`] and
//! [`patches`] → [`lag`] → this file.

mod batching;
mod encoder;
mod feed;
mod lag;
mod patches;
mod signed_state;
mod snapshots;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;
use federation_api::federation::watch_response::Message;
use federation_model::{ClusterId, Incarnation, Item, Revision, SignedOperatorState};
use futures::stream;
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use self::batching::BatchDelay;
use self::encoder::Encoder;
use self::feed::{Event, Feed, Next};
use self::lag::WatchPosition;
pub use self::lag::{Lag, WatchLags};
use self::patches::PatchEncoder;
use self::signed_state::SignedStateCache;
use self::snapshots::SharedSnapshots;
use super::history::WatchStart;
use super::{Context, ResponseStream, stopping};
use crate::limits::StreamSlot;

/// Maximum time between two `Progress` messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Size of the gRPC header of each message, in bytes.
const GRPC_HEADER_BYTES: usize = 5;

/// State that all watch streams of a server share.
#[derive(Debug, Default)]
pub struct SharedWatchState {
    snapshots: SharedSnapshots,
    encoder: Encoder,
    patches: PatchEncoder,
    signed_state: SignedStateCache,
    /// The position of each watch.
    pub lags: Arc<WatchLags>,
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
    /// The revisions of this stream belong to this incarnation.
    incarnation: Incarnation,
    sent_operator_state: Option<Arc<SignedOperatorState>>,
    _slot: StreamSlot,
}

pub(super) async fn watch(
    context: Arc<Context>,
    cluster: ClusterId,
    slot: StreamSlot,
    request: &wire::WatchRequest,
) -> Result<ResponseStream<wire::WatchResponse>, Status> {
    let resume_after = match context.admit_watcher(&cluster, request).await? {
        WatchStart::Resume => Some(Revision(request.resume_revision)),
        WatchStart::Snapshot => None,
    };
    // A later rollback ends the stream before it completes a view.
    let incarnation = match resume_after {
        Some(_) => Incarnation(request.resume_incarnation),
        None => context.node.read(|state, _| state.incarnation()),
    };

    let watch = Watch {
        changes: context.node.last_change(),
        position: context.watch.lags.open(cluster.clone()),
        context,
        feed: Feed::new(cluster, resume_after),
        pending: VecDeque::new(),
        delay: BatchDelay::default(),
        progress_due: Instant::now(),
        incarnation,
        sent_operator_state: None,
        _slot: slot,
    };
    Ok(Box::pin(stream::try_unfold(
        watch,
        |mut watch| async move {
            let message = watch.next().await?;
            Ok(Some((message, watch)))
        },
    )))
}

impl Watch {
    async fn next(&mut self) -> Result<wire::WatchResponse, Status> {
        loop {
            if let Some(Event::SnapshotEnd(..) | Event::Progress(_)) = self.pending.front() {
                if self.context.node.read(|state, _| state.incarnation()) != self.incarnation {
                    return Err(Status::unavailable(
                        "the catalog has a new incarnation; watch again",
                    ));
                }
                if let Some(state) = self.new_operator_state() {
                    return Ok(self.count(Message::OperatorState(state.as_ref().into())));
                }
            }
            if let Some(event) = self.pending.pop_front() {
                let message = self.message(&event);
                return Ok(self.count(message));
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

    /// The signed state, if the watcher does not have it yet.
    fn new_operator_state(&mut self) -> Option<Arc<SignedOperatorState>> {
        let current = self.context.watch.signed_state.current(&self.context)?;
        match self.sent_operator_state.replace(Arc::clone(&current)) {
            Some(sent) if Arc::ptr_eq(&sent, &current) => None,
            _ => Some(current),
        }
    }

    fn message(&mut self, event: &Event) -> Message {
        let node = &self.context.node;
        let timeline = |revision: &Revision| node.read(|state, _| state.timeline_at(*revision).0);

        match event {
            Event::SnapshotBegin => Message::SnapshotBegin(wire::SnapshotBegin {}),
            Event::Upsert(item) => Message::Upsert(self.context.watch.encoder.item(item)),
            Event::Patch(change) => match self.context.watch.patches.encode(change) {
                Some(patch) => Message::Patch(patch),
                None => self.message(&Event::Upsert(Item::Export(Arc::clone(&change.export)))),
            },
            Event::Remove(key) => Message::Remove(key.into()),
            Event::SnapshotEnd(revision, incarnation) => Message::SnapshotEnd(wire::SnapshotEnd {
                revision: revision.0,
                incarnation: incarnation.0,
                timeline: timeline(revision),
            }),
            Event::Progress(revision) => {
                self.progress_due = Instant::now() + PROGRESS_INTERVAL;
                Message::Progress(wire::Progress {
                    revision: revision.0,
                    leader_unix_millis: node.last_batch_at().0,
                    timeline: timeline(revision),
                    catalog_age_millis: self.context.catalog_age_millis(),
                })
            }
        }
    }

    fn count(&self, message: Message) -> wire::WatchResponse {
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
