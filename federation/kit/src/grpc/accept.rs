//! Error handling that all accept loops share.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Sleep, sleep};

/// Pause after an `accept` error such as a lack of file descriptors or memory.
const PAUSE: Duration = Duration::from_millis(500);

/// Retries `accept` after errors. If a queued connection was reset, the next one is accepted
/// immediately. Other errors, such as `EMFILE`, last for a while, so the listener pauses instead of
/// looping.
#[derive(Debug, Default)]
pub(super) struct AcceptLoop {
    pause: Option<Pin<Box<Sleep>>>,
}

impl AcceptLoop {
    /// Polls `accept` until it yields a connection.
    pub(super) fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        mut accept: impl FnMut(&mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<T> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
                self.pause = None;
            }

            match ready!(accept(cx)) {
                Ok(connection) => return Poll::Ready(connection),
                Err(error) if is_connection_error(error.kind()) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot accept connections, retrying");
                    self.pause = Some(Box::pin(sleep(PAUSE)));
                }
            }
        }
    }
}

const fn is_connection_error(kind: io::ErrorKind) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(
        kind,
        ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn accept_skips_reset_connections_and_pauses_on_other_errors() {
        let mut results = vec![
            Ok(2),
            Err(io::Error::other("too many open files")),
            Ok(1),
            Err(io::ErrorKind::ConnectionAborted.into()),
        ];

        let mut accept = AcceptLoop::default();
        let begun = Instant::now();

        let mut next = async || {
            std::future::poll_fn(|cx| accept.poll(cx, |_| Poll::Ready(results.pop().unwrap())))
                .await
        };
        assert_eq!(next().await, 1);
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert_eq!(next().await, 2);
        assert_eq!(begun.elapsed(), PAUSE);
    }
}
