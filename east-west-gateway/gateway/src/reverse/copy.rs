//! Copies TLS that the gateway forwards. It sees neither whether the server has accepted the
//! client, nor a `close_notify`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use east_west_gateway_data_path::link::ProxyTunnel;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::forwarded::ForwardGuard;
use crate::metrics::Bytes;
use crate::proxy_state::ProxyState;
use crate::relay::{self, Direction, RelayOutcome};
use crate::tracker::TrackedConnection;

/// A half-closed connection counts as abandoned after one or two of these periods without data.
const HALF_CLOSED_IDLE: Duration = Duration::from_secs(300);

/// The connection with the client or the server.
#[derive(Debug)]
pub(crate) struct Side {
    pub(crate) stream: TcpStream,
    tunnel: Option<ProxyTunnel>,
    /// Sees what this side sends, which flows in `direction`.
    guard: Option<Arc<ForwardGuard>>,
    direction: Direction,
}

impl Side {
    /// After these first bytes of TLS.
    pub(crate) fn new(stream: TcpStream, is_proxied: bool, received: &[u8], sent: &[u8]) -> Self {
        Self {
            tunnel: is_proxied.then(|| ProxyTunnel::after(received, sent)),
            ..Self::direct(stream)
        }
    }

    /// Without an HTTP proxy.
    pub(crate) fn direct(stream: TcpStream) -> Self {
        Self {
            stream,
            tunnel: None,
            guard: None,
            direction: Direction::ToServer,
        }
    }

    pub(crate) fn guarded(self, guard: &Arc<ForwardGuard>, direction: Direction) -> Self {
        Self {
            guard: Some(Arc::clone(guard)),
            direction,
            ..self
        }
    }

    pub(crate) fn is_proxied(&self) -> bool {
        self.tunnel.is_some()
    }
}

impl AsyncRead for Side {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(match &mut *self {
            Self {
                stream,
                tunnel: Some(tunnel),
                ..
            } => tunnel.poll_read(stream, cx, buf),
            Self {
                stream,
                tunnel: None,
                ..
            } => Pin::new(stream).poll_read(cx, buf),
        })?;

        if let Some(guard) = &self.guard {
            let data = buf.filled().get(before..).unwrap_or_default();
            guard
                .observe(self.direction, data)
                .map_err(|reason| io::Error::other(reason.label()))?;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Side {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self {
                stream,
                tunnel: Some(tunnel),
                ..
            } => tunnel.poll_write(stream, cx, data),
            Self {
                stream,
                tunnel: None,
                ..
            } => Pin::new(stream).poll_write(cx, data),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self {
                stream,
                tunnel: Some(tunnel),
                ..
            } => tunnel.poll_shutdown(stream, cx),
            Self {
                stream,
                tunnel: None,
                ..
            } => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// Copies until both sides have closed, or the client has abandoned the connection.
pub(crate) async fn copy_tls(
    proxy: &ProxyState,
    [client, server]: [&mut Side; 2],
    bytes: &Bytes,
    tracked: &mut TrackedConnection,
) -> RelayOutcome {
    let of_client = Received::default();
    let of_server = Received::default();
    let mut client = Watched {
        side: client,
        received: &of_client,
    };

    let mut server = Watched {
        side: server,
        received: &of_server,
    };

    // A rejected client has sent nothing after its first bytes, and must not keep its connection by
    // staying silent.
    let first_wait = Duration::from_secs(proxy.limits.handshake_seconds);

    tokio::select! {
        outcome = relay::relay(&mut client, &mut server, bytes, &proxy.relay_limits, tracked, |_, _, _| ()) => outcome,
        () = abandoned(&of_server, &of_client, first_wait) => RelayOutcome::Idle,
    }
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

struct Watched<'a> {
    side: &'a mut Side,
    received: &'a Received,
}

impl AsyncRead for Watched<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut *self.side).poll_read(cx, buf))?;
        if buf.filled().len() > before {
            self.received.has_data.store(true, Ordering::Relaxed);
        } else {
            self.received.end.notify_one();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Watched<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.side).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.side).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.side).poll_shutdown(cx)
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

    const RECORD: &[u8] = &[23, 3, 3, 0, 2, 0, 0];

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        (near, listener.accept().await.unwrap().0)
    }

    async fn forward(mut client: Side, mut server: Side) -> &'static str {
        let proxy = ProxyState::new(Limits::default(), Metrics::new(&mut Registry::default()));
        let mut tracked = proxy
            .tracker
            .register(ConnectionKind::Forwarded(None))
            .unwrap();

        copy_tls(
            &proxy,
            [&mut client, &mut server],
            &Bytes::default(),
            &mut tracked,
        )
        .await
        .label()
    }

    /// Like Squid, it closes both directions at the first FIN.
    async fn fake_proxy(left: TcpStream, right: TcpStream) {
        let mut left = left.into_split();
        let mut right = right.into_split();
        tokio::select! {
            _ = tokio::io::copy(&mut left.0, &mut right.1) => {}
            _ = tokio::io::copy(&mut right.0, &mut left.1) => {}
        }
    }

    /// Sends `request` through two gateways and the proxy between them, and half-closes. Returns
    /// what the other end receives, the response that it then sends, and the outcomes.
    async fn exchange(request: &[u8], is_server_first: bool) -> ([Vec<u8>; 2], [&'static str; 2]) {
        let (client, from_client) = pair().await;
        let (to_server, server) = pair().await;
        let (to_proxy, left) = pair().await;
        let (right, from_proxy) = pair().await;

        let [mut first, mut second] = if is_server_first {
            [server, client]
        } else {
            [client, server]
        };

        let ends = async {
            let mut received = [Vec::new(), Vec::new()];
            first.write_all(request).await.unwrap();
            first.shutdown().await.unwrap();
            second.read_to_end(&mut received[0]).await.unwrap();
            second.write_all(RECORD).await.unwrap();
            second.shutdown().await.unwrap();
            first.read_to_end(&mut received[1]).await.unwrap();
            received
        };

        let proxied = |stream| Side::new(stream, true, &[], &[]);
        let (received, near, far, ()) = tokio::join!(
            ends,
            forward(Side::direct(from_client), proxied(to_proxy)),
            forward(proxied(from_proxy), Side::direct(to_server)),
            fake_proxy(left, right),
        );
        (received, [near, far])
    }

    #[tokio::test]
    async fn half_close_of_each_side_passes_an_http_proxy() {
        for is_server_first in [false, true] {
            let (received, outcomes) = exchange(RECORD, is_server_first).await;
            assert_eq!(
                (received, outcomes),
                ([RECORD.to_vec(), RECORD.to_vec()], ["finished"; 2])
            );
        }
    }

    #[tokio::test]
    async fn truncated_record_closes_the_tunnel() {
        assert_eq!(
            exchange(&RECORD[..6], false).await.0,
            [RECORD[..6].to_vec(), Vec::new()]
        );
    }
}
