//! The watch of one kind.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_objects::ClusterDomain;
use federation_kit::backoff::Backoff;
use kube::Client;
use tokio::sync::{Notify, mpsc, watch};

use super::event::Event;
use super::failure::Failure;
use super::limits::{BACKOFF, DENIED, MAX_OBJECTS, STREAM_IDLE, WATCH_IDLE, WATCH_SECONDS, WORKED};
use super::lines::Lines;
use super::list::{Listed, escaped, list};
use super::request::{Shape, open};
use crate::connect::ApiServerError;
use crate::source::kinds::KindRef;
use crate::source::message::{Change, ListReason, Message, OffReason};

/// Where the API server serves a kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::source) enum WatchPath {
    /// Not known yet.
    Unknown,
    /// Not watched.
    Off(OffReason),
    /// At this path.
    At(Arc<str>),
}

/// Watches one kind and sends its changes to the publisher.
pub(in crate::source) struct Watcher {
    pub(in crate::source) kind: KindRef,
    pub(in crate::source) cluster_domain: ClusterDomain,
    pub(in crate::source) client: Client,
    pub(in crate::source) route: watch::Receiver<WatchPath>,
    pub(in crate::source) out: mpsc::Sender<Message>,
    /// Notified when the API server does not know the path any more.
    pub(in crate::source) rediscover: Arc<Notify>,
    /// Whether the server may support streaming lists.
    pub(in crate::source) streaming: bool,
}

/// The progress of a watch, kept over failures.
#[derive(Debug, Default)]
struct Position {
    /// The last known `resourceVersion`; `None` before the first list and after a 410.
    version: Option<String>,
    /// The kind was listed at this path.
    listed: bool,
    /// There was a change since [`has_worked`](Self::has_worked) was last called.
    changed: bool,
}

impl Position {
    /// Whether the attempt that began then delivered a change or lasted. A list alone does not
    /// count: if a 410 always follows, lists would be repeated without a delay.
    fn has_worked(&mut self, began: Instant) -> bool {
        std::mem::take(&mut self.changed) || began.elapsed() >= WORKED
    }
}

/// The publisher has ended.
#[derive(Debug)]
struct Closed;

/// Why an attempt ended without the server closing the watch.
#[derive(Debug)]
enum End {
    Failed(Failure),
    Closed,
}

impl From<Closed> for End {
    fn from(Closed: Closed) -> Self {
        Self::Closed
    }
}

impl From<Failure> for End {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<ApiServerError> for End {
    fn from(error: ApiServerError) -> Self {
        Self::Failed(error.into())
    }
}

impl Watcher {
    /// Runs until the publisher or the sender of the route has ended.
    pub(in crate::source) async fn run(mut self) {
        loop {
            let mut route = self.route.clone();
            let now = route.borrow_and_update().clone();
            let work = async {
                match now {
                    WatchPath::Unknown => std::future::pending().await,
                    WatchPath::Off(reason) => {
                        self.send(Message::Off(self.kind, reason)).await?;
                        std::future::pending().await
                    }
                    WatchPath::At(path) => self.watch(&path).await,
                }
            };

            // A new route cancels the attempt: versions of another path are not comparable.
            tokio::select! {
                Err(Closed) = work => return,
                changed = route.changed() => match changed {
                    Ok(()) => self.route = route,
                    Err(_) => return,
                },
            }
        }
    }

    /// Repeats attempts at one path.
    async fn watch(&mut self, path: &str) -> Result<Infallible, Closed> {
        let mut position = Position::default();

        let mut backoff = Backoff::new(BACKOFF.0, BACKOFF.1);
        loop {
            let began = Instant::now();
            let result = self.attempt(path, &mut position).await;
            let worked = position.has_worked(began);
            if worked {
                backoff.reset();
            }

            let delay = match result {
                // Servers close watches after some minutes. One that closes them at once is not
                // asked without a delay.
                Ok(()) if worked => Duration::ZERO,
                Ok(()) => backoff.next_delay(),
                Err(End::Closed) => return Err(Closed),
                Err(End::Failed(Failure::Expired)) => {
                    position.version = None;
                    backoff.next_delay()
                }
                Err(End::Failed(Failure::NoStreaming)) => {
                    self.streaming = false;
                    Duration::ZERO
                }
                Err(End::Failed(Failure::Error { error, retry_after })) => {
                    let delay = match error {
                        ApiServerError::Forbidden { .. } => DENIED,
                        ApiServerError::NotFound { .. } => {
                            self.rediscover.notify_one();
                            backoff.next_delay()
                        }
                        _ => backoff.next_delay().max(retry_after.unwrap_or_default()),
                    };

                    tracing::debug!(kind = self.kind.resource().kind, %error, ?delay, "watch failed");
                    self.send(Message::Failed(self.kind, error)).await?;
                    delay
                }
            };

            tokio::time::sleep(delay).await;
        }
    }

    /// Lists if necessary, then watches until the server closes the watch.
    async fn attempt(&self, path: &str, position: &mut Position) -> Result<(), End> {
        if let Some(version) = position.version.clone() {
            return self.resume(path, &version, position).await;
        }

        let reason = if position.listed {
            ListReason::Expired
        } else {
            ListReason::First
        };

        self.send(Message::Listing(self.kind, reason)).await?;
        if self.streaming {
            return self.stream(path, position).await;
        }

        let listed = list(&self.client, self.kind, path, &self.cluster_domain).await?;
        let version = listed.version.clone();
        self.listed(listed, position).await?;
        self.resume(path, &version, position).await
    }

    /// A streaming list, and the watch that follows in the same response.
    async fn stream(&self, path: &str, position: &mut Position) -> Result<(), End> {
        let url = format!(
            "{path}?watch=1&allowWatchBookmarks=true&timeoutSeconds={}&sendInitialEvents=true\
             &resourceVersionMatch=NotOlderThan",
            watch_seconds()
        );

        let response = match open(&self.client, &url, self.shape()).await {
            // The feature gate WatchList is off.
            Err(Failure::Error {
                error:
                    ApiServerError::UnexpectedStatus {
                        code: 400 | 422, ..
                    },
                ..
            }) => {
                return Err(Failure::NoStreaming.into());
            }
            other => other?,
        };

        let mut lines = Lines::new(response.into_body());
        let mut items = Vec::new();

        loop {
            let line = match lines.next(STREAM_IDLE).await {
                Ok(Some(line)) => line,
                Ok(None) => return Err(Failure::invalid("an incomplete list").into()),
                // Servers that do not know the parameter send the objects and then wait for
                // changes.
                Err(ApiServerError::Unreachable { .. }) => return Err(Failure::NoStreaming.into()),
                Err(error) => return Err(error.into()),
            };

            let event = match Event::parse(self.kind, &line, &self.cluster_domain) {
                // The server's etcd is too old for streaming lists.
                Err(Failure::Error {
                    error: ApiServerError::UnexpectedStatus { code: 500, .. },
                    ..
                }) => Err(Failure::NoStreaming),
                event => event,
            };

            match event? {
                Event::Changed {
                    change: Change::Set(item),
                    ..
                } => items.push(item),
                // KEP-3157 excludes deletions during the list. A list in pages is safe.
                Event::Changed { .. } => return Err(Failure::NoStreaming.into()),
                Event::Bookmark {
                    list_ends: false, ..
                } => {}
                Event::Bookmark {
                    version,
                    list_ends: true,
                } => {
                    self.listed(Listed { items, version }, position).await?;
                    return self.follow(lines, position).await;
                }
            }

            if items.len() > MAX_OBJECTS {
                return Err(Failure::invalid(format!("more than {MAX_OBJECTS} objects")).into());
            }
        }
    }

    /// A watch from a version.
    async fn resume(&self, path: &str, version: &str, position: &mut Position) -> Result<(), End> {
        let url = format!(
            "{path}?watch=1&allowWatchBookmarks=true&timeoutSeconds={}&resourceVersion={}",
            watch_seconds(),
            escaped(version)
        );

        let response = open(&self.client, &url, self.shape()).await?;
        self.send(Message::Watching(self.kind)).await?;
        self.follow(Lines::new(response.into_body()), position)
            .await
    }

    /// Sends every event of a watch. The position moves after each, so that none is sent twice.
    async fn follow(&self, mut lines: Lines, position: &mut Position) -> Result<(), End> {
        while let Some(line) = lines.next(WATCH_IDLE).await? {
            let received_at = Instant::now();

            match Event::parse(self.kind, &line, &self.cluster_domain)? {
                Event::Bookmark { version, .. } => {
                    position.version = Some(version.clone());
                    self.send(Message::Bookmark(self.kind, version)).await?;
                }
                Event::Changed { change, version } => {
                    let kind = self.kind;
                    let message = Message::Changed {
                        kind,
                        change,
                        version: version.clone(),
                        received_at,
                    };

                    self.send(message).await?;
                    position.version = Some(version);
                    position.changed = true;
                }
            }
        }

        Ok(())
    }

    async fn listed(
        &self,
        Listed { items, version }: Listed,
        position: &mut Position,
    ) -> Result<(), Closed> {
        let kind = self.kind;
        let change = Change::Replace(items);
        let received_at = Instant::now();

        self.send(Message::Changed {
            kind,
            change,
            version: version.clone(),
            received_at,
        })
        .await?;

        position.version = Some(version);
        position.listed = true;
        self.send(Message::Watching(kind)).await
    }

    async fn send(&self, message: Message) -> Result<(), Closed> {
        self.out.send(message).await.map_err(|_| Closed)
    }

    fn shape(&self) -> Shape {
        if self.kind.metadata_only() {
            Shape::Metadata
        } else {
            Shape::Complete
        }
    }
}

/// The duration of a watch to request.
fn watch_seconds() -> u32 {
    let more = Backoff::new(Duration::from_secs(WATCH_SECONDS.into()), Duration::ZERO)
        .next_delay()
        .as_secs();
    WATCH_SECONDS.saturating_add(u32::try_from(more).unwrap_or_default())
}
