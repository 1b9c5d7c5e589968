//! Merges updates that have already arrived, so that they result in one view.
//!
//! Each view has a cost, however small the change. An agent that lags behind its server would lag
//! even more if it created a view for each `Progress` message. `Progress` is therefore skipped
//! while more messages are available. This loses nothing: the next `Progress` covers the skipped
//! one, and an interrupted stream resumes from the last published view.

use std::time::Duration;

use federation_api::federation as wire;
use futures::{FutureExt, Stream, StreamExt};
use tokio::time::Instant;
use tonic::Status;
use wire::watch_response::Message;

/// Maximum time for which `Progress` messages are skipped.
const MAX_DELAY: Duration = Duration::from_millis(20);

/// The messages of a watch stream without superfluous `Progress`.
#[derive(Debug)]
pub(super) struct Coalesced<S> {
    messages: S,
    /// The next message, if it was read ahead. The inner `None` is the end of the stream.
    peeked: Option<Option<Result<wire::WatchResponse, Status>>>,
    /// When the first `Progress` was skipped since the last one that was returned.
    skipping_since: Option<Instant>,
}

impl<S: Stream<Item = Result<wire::WatchResponse, Status>> + Unpin> Coalesced<S> {
    pub(super) fn new(messages: S) -> Self {
        Self {
            messages,
            peeked: None,
            skipping_since: None,
        }
    }

    /// The next message; none at the end of the stream.
    pub(super) async fn next(&mut self) -> Result<Option<wire::WatchResponse>, Status> {
        loop {
            let message = match self.peeked.take() {
                Some(message) => message,
                None => self.messages.next().await,
            };
            let Some(message) = message.transpose()? else {
                return Ok(None);
            };

            if !matches!(message.message, Some(Message::Progress(_))) || !self.skip_progress() {
                return Ok(Some(message));
            }
        }
    }

    fn skip_progress(&mut self) -> bool {
        let since = *self.skipping_since.get_or_insert_with(Instant::now);
        if since.elapsed() < MAX_DELAY {
            self.peeked = self.messages.next().now_or_never();
            let next = self
                .peeked
                .as_ref()
                .and_then(|peeked| peeked.as_ref()?.as_ref().ok());
            let next = next.and_then(|next| next.message.as_ref());

            // These are soon followed by another `Progress`. A snapshot may take much longer.
            if matches!(
                next,
                Some(
                    Message::Upsert(_)
                        | Message::Patch(_)
                        | Message::Remove(_)
                        | Message::Progress(_)
                )
            ) {
                return true;
            }
        }

        self.skipping_since = None;
        false
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    fn response(message: Message) -> Result<wire::WatchResponse, Status> {
        Ok(wire::WatchResponse {
            message: Some(message),
        })
    }

    fn progress(revision: u64) -> Result<wire::WatchResponse, Status> {
        response(Message::Progress(wire::Progress {
            revision,
            leader_unix_millis: 1,
            catalog_age_millis: 0,
            timeline: 0,
        }))
    }

    fn change() -> Result<wire::WatchResponse, Status> {
        response(Message::Upsert(Default::default()))
    }

    /// The revisions of the returned `Progress` messages, and zero for other messages.
    async fn coalesce(messages: Vec<Result<wire::WatchResponse, Status>>) -> Vec<u64> {
        let mut coalesced = Coalesced::new(stream::iter(messages).chain(stream::pending()));
        let mut returned = Vec::new();
        while let Some(Ok(Some(message))) = coalesced.next().now_or_never() {
            returned.push(match message.message {
                Some(Message::Progress(progress)) => progress.revision,
                _ => 0,
            });
        }

        returned
    }

    #[tokio::test(start_paused = true)]
    async fn watch_merges_available_updates() {
        let messages = vec![
            change(),
            progress(1),
            change(),
            change(),
            progress(2),
            progress(3),
            response(Message::Patch(Default::default())),
            progress(4),
        ];

        assert_eq!(coalesce(messages).await, [0, 0, 0, 0, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn watch_does_not_delay_the_last_update() {
        assert_eq!(coalesce(vec![change(), progress(1)]).await, [0, 1]);
        let begin = || response(Message::SnapshotBegin(wire::SnapshotBegin {}));
        assert_eq!(
            coalesce(vec![change(), progress(1), begin(), change()]).await,
            [0, 1, 0, 0]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn watch_merges_updates_for_a_limited_time() {
        let messages = stream::iter([progress(1), change(), progress(2), change(), progress(3)]);
        let mut coalesced = Coalesced::new(messages);
        coalesced.skipping_since = Some(Instant::now());
        tokio::time::advance(MAX_DELAY).await;

        let mut next = async || match coalesced
            .next()
            .await
            .unwrap()
            .and_then(|message| message.message)
        {
            Some(Message::Progress(progress)) => Some(progress.revision),
            _ => None,
        };

        assert_eq!(
            (next().await, next().await, next().await),
            (Some(1), None, None)
        );
        assert_eq!(next().await, Some(3));
    }

    #[tokio::test(start_paused = true)]
    async fn watch_returns_progress_before_an_error() {
        let interrupted = stream::iter([change(), progress(1), Err(Status::unavailable("gone"))]);
        let mut coalesced = Coalesced::new(interrupted);
        let mut succeeded = Vec::new();
        for _ in 0..3 {
            succeeded.push(coalesced.next().await.is_ok());
        }
        assert_eq!(succeeded, [true, true, false]);
    }
}
