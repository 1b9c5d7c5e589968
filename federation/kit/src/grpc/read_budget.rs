//! Limits what a listener reads from a client before it has authenticated. The limit is below TLS
//! and HTTP, so it bounds all their buffers.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A socket that stops reading when its budget is used up. It does not fail then, because a valid
/// client can send a large request while the server verifies its token.
#[derive(Debug)]
pub(super) struct BudgetedStream {
    pub(super) tcp: TcpStream,
    /// Bytes that can still be read; `None` is unlimited. At zero, reads register no waker: the
    /// owner of the stream must wake the task at its deadline and after the authentication.
    pub(super) budget: Option<u64>,
}

impl AsyncRead for BudgetedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { tcp, budget } = self.get_mut();
        match budget {
            None => Pin::new(tcp).poll_read(cx, buffer),
            Some(0) => Poll::Pending,
            Some(left) => {
                let mut limited = tcp.take(*left);
                ready!(Pin::new(&mut limited).poll_read(cx, buffer))?;
                *left = limited.limit();
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl AsyncWrite for BudgetedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}
