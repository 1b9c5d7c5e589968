//! A stream of an HTTP/2 session that carries a connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::watch;

/// Unused bytes before a [`Chunk`]. Without them, rustls copies it to an address just 14 bytes further into a page, which is several times
/// slower on AMD Zen 3.
const PADDING: usize = 128;

/// One connection. Dropping it before both sides have closed resets it, after the data that it has accepted.
#[derive(Debug)]
pub struct TunnelStream {
    to: SendStream<Bytes>,
    from: RecvStream,
    unread: Bytes,
    is_shut_down: bool,
    /// Has a receiver for each [`Chunk`].
    unsent: watch::Sender<()>,
}

/// Data that the session has not written yet.
struct Chunk {
    padded: Vec<u8>,
    _unsent: watch::Receiver<()>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        self.padded.get(PADDING..).unwrap_or_default()
    }
}

impl TunnelStream {
    /// Joins the two halves of a stream.
    pub fn new(to: SendStream<Bytes>, from: RecvStream) -> Self {
        Self { to, from, unread: Bytes::new(), is_shut_down: false, unsent: watch::Sender::default() }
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

impl Drop for TunnelStream {
    /// With the last handle, h2 would discard the queued data. That is often the error message of a server.
    fn drop(&mut self) {
        if !self.unsent.is_closed()
            && let Ok(runtime) = Handle::try_current()
        {
            let (unsent, handle) = (self.unsent.clone(), self.from.flow_control().clone());
            runtime.spawn(async move {
                unsent.closed().await;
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
        while this.unread.is_empty() {
            match ready!(this.from.poll_data(cx)) {
                Some(data) => this.unread = data.map_err(failed)?,
                None => return Poll::Ready(Ok(())),
            }
        }
        let read = this.unread.split_to(this.unread.len().min(buf.remaining()));
        buf.put_slice(&read);
        // The sender may send as much again.
        this.from.flow_control().release_capacity(read.len()).map_err(failed)?;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TunnelStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.to.reserve_capacity(data.len());
        // `poll_capacity` waits for a change, even if there is capacity.
        while self.to.capacity() == 0 && !data.is_empty() {
            match ready!(self.to.poll_capacity(cx)) {
                Some(capacity) => capacity.map(drop).map_err(failed)?,
                None => return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
            }
        }
        let (accepted, _) = data.split_at(data.len().min(self.to.capacity()));
        let chunk = Chunk { padded: [&[0; PADDING], accepted].concat(), _unsent: self.unsent.subscribe() };
        self.to.send_data(Bytes::from_owner(chunk), false).map_err(failed)?;
        Poll::Ready(Ok(accepted.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::replace(&mut self.is_shut_down, true) {
            self.to.send_data(Bytes::new(), true).map_err(failed)?;
        }
        Poll::Ready(Ok(()))
    }
}

fn failed(error: h2::Error) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, error)
}
