//! A stream with a prefix that was read earlier.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// How much a busy stream reads at once. rustls asks for only 4 KiB.
const READ_AHEAD: usize = 128 * 1024;

/// Returns the bytes of `prefix` first, and then those of `inner`.
#[derive(Debug)]
pub struct PrefixedIo<S> {
    /// Freed after the last byte.
    prefix: Bytes,
    /// The last read has filled its buffer, so more data is likely.
    is_busy: bool,
    inner: S,
}

impl<S> PrefixedIo<S> {
    /// Puts `prefix` before `inner`.
    pub fn new(prefix: Vec<u8>, inner: S) -> Self {
        Self {
            prefix: prefix.into(),
            is_busy: false,
            inner,
        }
    }

    /// Returns the inner stream and drops the rest of the prefix.
    pub fn into_inner(self) -> S {
        self.inner
    }

    /// The inner stream.
    pub fn get_ref(&self) -> &S {
        &self.inner
    }

    /// The inner stream. Reading from it skips the prefix.
    pub fn get_mut(&mut self) -> &mut S {
        &mut self.inner
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PrefixedIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.prefix.is_empty() {
            this.prefix = Bytes::new();
            if !this.is_busy || buf.remaining() >= READ_AHEAD {
                ready!(Pin::new(&mut this.inner).poll_read(cx, buf))?;
                this.is_busy = buf.remaining() == 0;
                return Poll::Ready(Ok(()));
            }

            let mut read = Vec::with_capacity(READ_AHEAD);
            this.is_busy =
                ready!(poll_read_buf(Pin::new(&mut this.inner), cx, &mut read))? >= buf.remaining();
            this.prefix = read.into();
        }

        buf.put_slice(&this.prefix.split_to(this.prefix.len().min(buf.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PrefixedIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn prefix_is_read_before_inner_stream() {
        for size in 1..8 {
            let mut stream = PrefixedIo::new(b"hello, ".to_vec(), &b"world"[..]);
            let mut all: Vec<u8> = Vec::new();
            let mut buf = vec![0; size];

            loop {
                match stream.read(&mut buf).await.unwrap() {
                    0 => break,
                    n => all.extend_from_slice(&buf[..n]),
                }
            }

            assert_eq!(all, b"hello, world", "{size}");
        }
    }
}
