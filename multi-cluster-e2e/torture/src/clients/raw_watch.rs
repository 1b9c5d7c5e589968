//! A watch without the client library. Every message is recorded as it arrives.

use std::sync::Arc;
use std::time::Duration;

use federation_api::convert::item::decoded;
use federation_api::federation as wire;
use federation_api::federation::watch_response::Message;
use federation_model::{Item, ItemKey, Revision};
use multi_cluster_e2e_history::{Event, Slot, Viewer, WatchedItem, WatchedKey, WatcherName};
use rand::seq::IteratorRandom;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::member::{Member, TIMING};
use super::objects::write_of;
use crate::recorder::Recorder;

/// Pause before the watch connects to another server.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// Number of messages after which the watch switches to another server.
const MESSAGES_PER_STREAM: std::ops::Range<u32> = 50..400;

/// A running watch. Dropping it ends it.
#[derive(Debug)]
pub struct RawWatch {
    /// The name under which it is recorded.
    pub watcher: WatcherName,
    task: JoinHandle<()>,
}

impl RawWatch {
    /// Watches as `member`. With `switch_servers`, it switches to another server from time to time.
    pub fn start(member: Arc<Member>, switch_servers: bool, recorder: Recorder) -> Self {
        let watcher = WatcherName(format!("{} (raw watch)", member.cluster));
        let stream = Stream {
            member,
            watcher: watcher.clone(),
            recorder,
            cursor: Revision(0),
            incarnation: 0,
            switch_servers,
        };

        Self {
            watcher,
            task: tokio::spawn(stream.run()),
        }
    }
}

impl Drop for RawWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Stream {
    member: Arc<Member>,
    watcher: WatcherName,
    recorder: Recorder,
    cursor: Revision,
    incarnation: u64,
    switch_servers: bool,
}

impl Stream {
    async fn run(mut self) {
        loop {
            let address = self
                .member
                .servers
                .addresses()
                .into_values()
                .choose(&mut rand::rng())
                .unwrap_or_default();

            // Errors are ignored, and another server is tried. A watch that never works again is
            // detected when the federation settles.
            let _ = self.session(&address).await;
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    async fn session(&mut self, address: &str) -> anyhow::Result<()> {
        let mut stub = self.member.client(address)?;
        let request = wire::WatchRequest {
            resume_revision: self.cursor.0,
            resume_incarnation: self.incarnation,
            position: Some(wire::HistoryPosition {
                incarnation: self.incarnation,
                timeline: 0,
                revision: self.cursor.0,
            }),
            // This watcher saves nothing that a server could ask for.
            saved: Some(wire::SavedState::default()),
            ..wire::WatchRequest::default()
        };

        let mut messages = timeout(TIMING.response_timeout, stub.watch(request))
            .await??
            .into_inner();

        self.recorder.watched([Event::Connected {
            watcher: self.watcher.clone(),
            viewer: Viewer::Cluster(self.member.cluster.clone()),
            server: self.member.servers.name_of(address),
        }]);

        let mut left = if self.switch_servers {
            rand::Rng::random_range(&mut rand::rng(), MESSAGES_PER_STREAM)
        } else {
            u32::MAX
        };

        let mut changed = false;
        while let Some(message) = timeout(TIMING.watch_idle_timeout, messages.message()).await?? {
            let Some(message) = message.message else {
                continue;
            };

            changed |= !matches!(message, Message::Progress(_));
            if let Message::SnapshotEnd(end) = &message {
                self.incarnation = end.incarnation;
            }

            let Some(event) = self.event(message)? else {
                continue;
            };

            if let Event::SnapshotEnded { revision, .. } | Event::Progressed { revision, .. } =
                &event
            {
                // Periodic progress messages without a change are recorded only once.
                let changed_since = std::mem::take(&mut changed) || *revision != self.cursor;
                self.cursor = *revision;
                if !changed_since {
                    continue;
                }
            }

            self.recorder.watched([event]);
            left = left.saturating_sub(1);
            if left == 0 {
                break;
            }
        }

        Ok(())
    }

    /// Converts a message. `None` for items that are not recorded.
    fn event(&self, message: Message) -> anyhow::Result<Option<Event>> {
        let watcher = self.watcher.clone();
        Ok(match message {
            Message::SnapshotBegin(_) => Some(Event::SnapshotBegan { watcher }),
            Message::SnapshotEnd(end) => Some(Event::SnapshotEnded {
                watcher,
                revision: Revision(end.revision),
            }),
            Message::Progress(progress) => Some(Event::Progressed {
                watcher,
                revision: Revision(progress.revision),
            }),
            Message::Upsert(item) => {
                let item = match decoded(item)? {
                    Some(Item::Export(export)) => Some(WatchedItem::Export {
                        write: write_of(&export),
                        slot: Slot {
                            service: export.service.clone(),
                            cluster: export.cluster.clone(),
                        },
                    }),
                    Some(Item::Vip(service, vip)) => Some(WatchedItem::Vip { service, vip }),
                    Some(Item::Cluster(_) | Item::Bundle(_)) | None => None,
                };

                item.map(|item| Event::Upserted { watcher, item })
            }
            Message::OperatorState(_) => None,
            Message::Patch(_) => {
                anyhow::bail!("the server sent a patch, which this watcher does not accept")
            }
            Message::Remove(key) => {
                let name = match ItemKey::try_from(key)? {
                    ItemKey::Export(service, cluster) => {
                        Some(WatchedKey::Export(Slot { service, cluster }))
                    }
                    ItemKey::Vip(service) => Some(WatchedKey::Vip(service)),
                    ItemKey::Cluster(_) | ItemKey::Bundle(_) => None,
                };
                name.map(|name| Event::Removed { watcher, key: name })
            }
        })
    }
}
