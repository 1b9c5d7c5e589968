//! A stream of an HTTP/2 session that carries a connection.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::Lease;
use crate::buffers::{self, Buffered};

/// The trailer of a stream whose connection continues in another session.
const MOVED: HeaderName = HeaderName::from_static("isthmus-moved");

/// Unused bytes before a [`Chunk`]. Without them, rustls copies it to an address just 14 bytes
/// further into a page, which is several times slower on AMD Zen 3.
const PADDING: usize = 128;

/// Maximum number of writes that wait for the session under pressure. Together they fill a window.
const MAX_UNSENT: usize = 4;

/// Maximum size of a frame on a long or lossy link, where other connections and PINGs wait for it.
const SLOW_LINK_FRAME: usize = 16 * 1024;

/// One connection. Dropping it before both sides have closed resets it, after the data that it has
/// accepted.
pub struct TunnelStream {
    to: SendStream<Bytes>,
    from: RecvStream,
    unread: Bytes,
    is_shut_down: bool,
    /// The connection began in another session.
    is_continuation: bool,
    lease: Option<Lease>,
    permits: Vec<OwnedSemaphorePermit>,
    /// Has a receiver for each [`Chunk`].
    unsent: watch::Sender<()>,
    /// Set while the next write waits for [`Self::sent`].
    sent: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

/// Data that the session has not written yet.
struct Chunk {
    padded: Vec<u8>,
    _unsent: watch::Receiver<()>,
    _buffered: Buffered,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        self.padded.get(PADDING..).unwrap_or_default()
    }
}

impl TunnelStream {
    /// Joins the two halves of a stream.
    pub fn new(to: SendStream<Bytes>, from: RecvStream) -> Self {
        Self {
            to,
            from,
            unread: Bytes::new(),
            is_shut_down: false,
            is_continuation: false,
            lease: None,
            permits: Vec::new(),
            unsent: watch::Sender::default(),
            sent: None,
        }
    }

    /// Counts the stream in the load of its session.
    #[must_use]
    pub fn with_lease(mut self, mut lease: Lease) -> Self {
        lease.attach(self.from.flow_control().clone());
        self.lease = Some(lease);
        self
    }

    /// Holds a permit until the stream ends, such as the memory for its receive window.
    #[must_use]
    pub fn holding(mut self, permit: OwnedSemaphorePermit) -> Self {
        self.permits.push(permit);
        self
    }

    pub(super) fn shares_slow_session(&self) -> bool {
        self.lease.as_ref().is_some_and(Lease::shares_slow_session)
    }

    /// Waits until the session has written all accepted data.
    pub(super) fn sent(&self) -> impl Future<Output = ()> + use<> {
        let unsent = self.unsent.clone();
        async move { unsent.closed().await }
    }

    /// Ends the sending side in favor of `next`. If a stream has been reset, the next read or write
    /// fails.
    pub(super) fn continue_in(&mut self, next: &mut Self) {
        next.is_continuation = true;
        let _reset = if self.is_shut_down {
            next.shut_down()
        } else {
            self.to
                .send_trailers(HeaderMap::from_iter([(MOVED, HeaderValue::from(1))]))
        };
    }

    /// After the last data: whether the peer continues in another session.
    pub(super) fn poll_is_continued(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let trailers = ready!(self.from.poll_trailers(cx)).map_err(failed)?;
        Poll::Ready(Ok(
            trailers.is_some_and(|trailers| trailers.contains_key(MOVED))
        ))
    }

    fn shut_down(&mut self) -> Result<(), h2::Error> {
        if std::mem::replace(&mut self.is_shut_down, true) {
            return Ok(());
        }

        // The peer can have closed on the old stream, and not yet on this one. The drop then resets
        // it, which must not discard its end.
        let end = if self.is_continuation {
            self.chunk(&[])
        } else {
            Bytes::new()
        };
        self.to.send_data(end, true)
    }

    fn chunk(&self, data: &[u8]) -> Bytes {
        Bytes::from_owner(Chunk {
            padded: [&[0; PADDING], data].concat(),
            _unsent: self.unsent.subscribe(),
            _buffered: Buffered::new(data.len()),
        })
    }

    /// Sends all of `data`, or nothing and returns `false` if the receiver cannot accept it now.
    pub fn try_send(&mut self, data: Bytes) -> io::Result<bool> {
        self.to.reserve_capacity(data.len());
        let is_accepted = self.to.capacity() >= data.len();
        if is_accepted {
            self.to.send_data(data, false).map_err(failed)?;
        }
        Ok(is_accepted)
    }
}

impl fmt::Debug for TunnelStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TunnelStream")
            .field(&self.to.stream_id())
            .finish()
    }
}

impl Drop for TunnelStream {
    /// With the last handle, h2 would discard the queued data. That is often the error message of a
    /// server.
    fn drop(&mut self) {
        if !self.unsent.is_closed()
            && let Ok(runtime) = Handle::try_current()
        {
            let sent = self.sent();
            let handle = self.from.flow_control().clone();
            runtime.spawn(async move {
                sent.await;
                drop(handle);
            });
        }
    }
}

impl AsyncRead for TunnelStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let mut read = 0;

        // Takes all frames that have arrived, so that one system call forwards them.
        while buf.remaining() > 0 {
            if this.unread.is_empty() {
                match this.from.poll_data(cx) {
                    Poll::Ready(Some(Ok(data))) => this.unread = data,
                    // h2 repeats the end or the error in the next poll.
                    _ if read > 0 => break,
                    end => return end.map(|end| end.transpose().map(drop).map_err(failed)),
                }
            }

            let data = this.unread.split_to(this.unread.len().min(buf.remaining()));
            buf.put_slice(&data);
            read += data.len();
        }

        this.lease
            .iter_mut()
            .for_each(|lease| lease.record_read(read));

        // The sender may send as much again.
        this.from
            .flow_control()
            .release_capacity(read)
            .map_err(failed)?;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TunnelStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.sent.is_none()
            && self.unsent.receiver_count() >= MAX_UNSENT
            && buffers::pressure().is_raised()
        {
            self.sent = Some(Box::pin(self.sent()));
        }
        if let Some(sent) = &mut self.sent {
            ready!(sent.as_mut().poll(cx));
            self.sent = None;
        }

        let data = match &self.lease {
            Some(lease) if lease.has_slow_link() => data.get(..SLOW_LINK_FRAME).unwrap_or(data),
            _ => data,
        };
        self.to.reserve_capacity(data.len());

        // `poll_capacity` waits for a change, even if there is capacity.
        while self.to.capacity() == 0 && !data.is_empty() {
            match ready!(self.to.poll_capacity(cx)) {
                Some(capacity) => capacity.map(drop).map_err(failed)?,
                None => return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
            }
        }

        let (accepted, _) = data.split_at(data.len().min(self.to.capacity()));
        let chunk = self.chunk(accepted);
        self.to.send_data(chunk, false).map_err(failed)?;
        self.lease
            .iter_mut()
            .for_each(|lease| lease.record_write(accepted.len()));
        Poll::Ready(Ok(accepted.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.shut_down().map_err(failed))
    }
}

fn failed(error: h2::Error) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, error)
}
