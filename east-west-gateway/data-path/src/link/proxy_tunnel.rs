//! TLS in the tunnel of an HTTP proxy. Squid closes both directions at the first FIN, so neither
//! end sends one before both have finished.
//!
//! A gateway that forwards the TLS sends [`END_MARK`] instead. One that terminates it sends only
//! `close_notify`, which tells its peer the same.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use east_west_gateway_route::records::{END_MARK, RecordPosition};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// How long a finished connection waits for the mark of its peer.
const MARK_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of one end of a tunnel.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProxyTunnel {
    received: RecordPosition,
    sent: RecordPosition,
}

impl ProxyTunnel {
    /// The state after these first bytes of the TLS connection.
    pub fn after(received: &[u8], sent: &[u8]) -> Self {
        Self {
            received: RecordPosition::after(received),
            sent: RecordPosition::after(sent),
        }
    }

    /// Reads until the mark or a FIN.
    pub fn poll_read(
        &mut self,
        stream: &mut TcpStream,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.received != RecordPosition::End {
            let before = buf.filled().len();
            ready!(Pin::new(stream).poll_read(cx, buf))?;
            let records = self
                .received
                .advance(buf.filled().get(before..).unwrap_or_default());
            buf.set_filled(before + records);
        }

        Poll::Ready(Ok(()))
    }

    /// Writes forwarded TLS.
    pub fn poll_write(
        &mut self,
        stream: &mut TcpStream,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(stream).poll_write(cx, data))?;
        self.sent.advance(data.get(..written).unwrap_or_default());
        Poll::Ready(Ok(written))
    }

    /// Ends the forwarded TLS. After a truncated record, the peer would take the mark for data, so
    /// it gets a FIN.
    pub fn poll_shutdown(
        &mut self,
        stream: &mut TcpStream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        match self.sent {
            RecordPosition::Boundary => self.poll_write(stream, cx, &[END_MARK]).map_ok(drop),
            RecordPosition::End => Poll::Ready(Ok(())),
            _ => Pin::new(stream).poll_shutdown(cx),
        }
    }

    /// Records that terminated TLS has sent its `close_notify`.
    pub(super) fn finish(&mut self) {
        self.sent = RecordPosition::End;
    }

    /// Keeps a finished connection open until the mark arrives. It would otherwise cause a reset,
    /// which discards unsent data.
    pub(super) fn linger(self, stream: &TcpStream) {
        if (self.sent, self.received) != (RecordPosition::End, RecordPosition::Boundary) {
            return;
        }

        if let (Ok(runtime), Ok(socket)) =
            (Handle::try_current(), stream.as_fd().try_clone_to_owned())
        {
            runtime.spawn(timeout(MARK_TIMEOUT, async {
                TcpStream::from_std(socket.into())?.read_u8().await
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::link::LinkSocket;

    #[tokio::test]
    async fn late_mark_discards_no_data_of_a_finished_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let stream = listener.accept().await.unwrap().0;
        stream.writable().await.unwrap();

        let sent: usize = std::iter::from_fn(|| stream.try_write(&[1; 4096]).ok()).sum();
        let mut socket = LinkSocket::new(stream, Some(ProxyTunnel::default()));
        socket.shutdown().await.unwrap();
        drop(socket);
        peer.write_u8(END_MARK).await.unwrap();
        assert_eq!(peer.read_to_end(&mut Vec::new()).await.unwrap(), sent);
    }
}
