//! A TCP connection that reports its progress. It is below TLS, because one record can take seconds
//! on a slow link.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::counters::Meter;
use super::{LastEvent, PeerPath, ProxyTunnel, TcpCounters};
use crate::copy::Close;

/// Maximum number of unsent bytes of a session in the kernel. Above that queue, its connections and
/// PINGs take turns.
const UNSENT_BYTES: u32 = 64 * 1024;

/// The last traffic of a connection.
#[derive(Debug, Default)]
pub struct SocketActivity {
    /// Data arrived, or the peer acknowledged data.
    pub(crate) received: LastEvent,
    pub(crate) sent: LastEvent,
    pub(crate) received_bytes: AtomicU64,
}

/// A connection with another cluster.
#[derive(Debug)]
pub struct LinkSocket {
    stream: TcpStream,
    path: Option<Arc<PeerPath>>,
    activity: Option<Arc<SocketActivity>>,
    meter: Option<Box<Meter>>,
    tunnel: Option<ProxyTunnel>,
    /// The last write found the socket full.
    is_blocked: bool,
}

impl LinkSocket {
    /// Reports nothing yet.
    pub fn new(stream: TcpStream, tunnel: Option<ProxyTunnel>) -> Self {
        Self {
            stream,
            path: None,
            activity: None,
            meter: None,
            tunnel,
            is_blocked: false,
        }
    }

    /// Records each contact with the peer in `path`.
    pub fn report_to(&mut self, path: Arc<PeerPath>) {
        self.path = Some(path);
    }

    /// Counts all traffic since the beginning of the connection.
    pub fn count_in(&mut self, counters: Arc<TcpCounters>) {
        self.meter = Some(Box::new(Meter::new(counters)));
    }

    /// Closes like a connection without an HTTP proxy. A rejected client must not hold a socket
    /// after the drop, outside of all limits.
    pub fn forget_tunnel(&mut self) {
        self.tunnel = None;
    }

    /// Makes the drop send a reset.
    pub fn reset(&mut self) {
        self.forget_tunnel();
        crate::copy::reset(&self.stream);
    }

    /// Sets what the drop sends, after the tunnel of an HTTP proxy has ended.
    pub fn set_close(&self, close: Close) {
        close.set(&self.stream);
    }

    /// Sets the options of a session, which also works without them.
    pub fn begin_session(&mut self) -> Arc<SocketActivity> {
        let socket = SockRef::from(&self.stream);
        let _unsupported = socket.set_tcp_notsent_lowat(UNSENT_BYTES);
        // A lost PING is repeated six times before the timeout begins to double.
        let _unsupported = socket.set_tcp_thin_linear_timeouts(true);
        Arc::clone(self.activity.get_or_insert_default())
    }

    fn record_contact(&self, now: Instant) {
        self.path.iter().for_each(|path| path.contact.record(now));
        self.activity
            .iter()
            .for_each(|activity| activity.received.record(now));
    }

    fn count(&mut self, now: Instant) {
        self.meter
            .iter_mut()
            .for_each(|meter| meter.read_if_due(&self.stream, now));
    }

    fn record_write(&mut self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let was_blocked = std::mem::replace(&mut self.is_blocked, result.is_pending());
        let written = ready!(result)?;
        let now = Instant::now();

        // Only acknowledgments make room in a full socket.
        if was_blocked {
            self.record_contact(now);
        }

        self.activity
            .iter()
            .for_each(|activity| activity.sent.record(now));
        self.count(now);
        Poll::Ready(Ok(written))
    }
}

impl Drop for LinkSocket {
    fn drop(&mut self) {
        self.meter
            .iter_mut()
            .for_each(|meter| meter.read(&self.stream));
        self.tunnel
            .iter()
            .for_each(|tunnel| tunnel.linger(&self.stream));
    }
}

impl AsyncRead for LinkSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let Self { stream, tunnel, .. } = &mut *self;
        ready!(match tunnel {
            Some(tunnel) => tunnel.poll_read(stream, cx, buf),
            None => Pin::new(stream).poll_read(cx, buf),
        })?;

        let bytes = buf.filled().len() - before;
        if let Some(activity) = &self.activity {
            activity
                .received_bytes
                .fetch_add(bytes as u64, Ordering::Relaxed);
        }

        if bytes > 0 {
            let now = Instant::now();
            self.record_contact(now);
            self.count(now);
        }

        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for LinkSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(cx, data);
        self.record_write(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, data);
        self.record_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(tunnel) = &mut self.tunnel {
            tunnel.finish();
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
