//! Copies TLS that the gateway forwards. It sees neither whether the server has accepted the client, nor a `close_notify`.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::metrics::Bytes;
use crate::proxy_state::ProxyState;
use crate::relay::{self, RelayOutcome};
use crate::tracker::TrackedConnection;

/// A half-closed connection counts as abandoned after one or two of these periods without data.
const HALF_CLOSED_IDLE: Duration = Duration::from_secs(300);

/// Copies until both sides have closed, or one has abandoned the connection.
///
/// An HTTP proxy closes both directions at a FIN. So with `is_proxied`, the server learns of a half-close only from `close_notify`.
pub(crate) async fn copy_tls(
    proxy: &ProxyState,
    [client, server]: [&mut TcpStream; 2],
    is_proxied: bool,
    bytes: &Bytes,
    tracked: &mut TrackedConnection,
) -> RelayOutcome {
    let (of_client, of_server) = (Received::default(), Received::default());
    let mut client = Side { stream: client, received: &of_client, sends_fin: true };
    let mut server = Side { stream: server, received: &of_server, sends_fin: !is_proxied };
    // A rejected client has sent nothing after its first bytes, and must not keep its connection by staying silent.
    let first_wait = Duration::from_secs(proxy.limits.handshake_seconds);
    let outcome = tokio::select! {
        outcome = relay::relay(&mut client, &mut server, bytes, &proxy.relay_limits, tracked, |_, _| ()) => outcome,
        () = abandoned(&of_server, &of_client, first_wait) => RelayOutcome::Idle,
        // A client that has crashed sends no `close_notify`. The server's handshake can have been read with the header of its callback.
        () = abandoned(&of_client, &of_server, HALF_CLOSED_IDLE), if is_proxied => RelayOutcome::Idle,
    };
    if !matches!(outcome, RelayOutcome::Finished) {
        relay::reset_both(client.stream, server.stream);
    }
    outcome
}

/// Waits until one side has closed, and the other sends no more.
async fn abandoned(closing: &Received, other: &Received, first_wait: Duration) {
    closing.end.notified().await;
    sleep(first_wait).await;
    while other.has_data.swap(false, Ordering::Relaxed) {
        sleep(HALF_CLOSED_IDLE).await;
    }
}

/// What one side has sent.
#[derive(Debug, Default)]
struct Received {
    has_data: AtomicBool,
    end: Notify,
}

struct Side<'a> {
    stream: &'a mut TcpStream,
    received: &'a Received,
    sends_fin: bool,
}

impl AsyncRead for Side<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut *self.stream).poll_read(cx, buf))?;
        if buf.filled().len() > before {
            self.received.has_data.store(true, Ordering::Relaxed);
        } else {
            self.received.end.notify_one();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Side<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.sends_fin { Pin::new(&mut *self.stream).poll_shutdown(cx) } else { Poll::Ready(Ok(())) }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::registry::Registry;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::config::Limits;
    use crate::metrics::Metrics;
    use crate::tracker::ConnectionKind;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (near, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn half_close_of_a_client_does_not_reach_an_http_proxy() {
        let proxy = ProxyState::new(Limits::default(), Metrics::new(&mut Registry::default()));
        for is_proxied in [false, true] {
            let ((mut client, mut from_client), (mut to_server, mut server)) = (pair().await, pair().await);
            let (mut tracked, bytes) =
                (proxy.tracker.register(ConnectionKind::Forwarded(None)).unwrap(), Bytes::default());
            client.write_all(b"request").await.unwrap();
            client.shutdown().await.unwrap();
            server.write_all(b"response").await.unwrap();
            server.shutdown().await.unwrap();
            let outcome =
                copy_tls(&proxy, [&mut from_client, &mut to_server], is_proxied, &bytes, &mut tracked).await;
            assert_eq!((outcome.label(), bytes.to_client.get()), ("finished", 8));
            server.read_exact(&mut [0; 7]).await.unwrap();
            let has_fin =
                socket2::SockRef::from(&server).peek(&mut [std::mem::MaybeUninit::uninit()]).is_ok();
            assert_eq!(has_fin, !is_proxied);
        }
    }
}
