//! The transport of a session. It sends the frames of all connections that are ready with one
//! system call.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};
use tokio::task::yield_now;
use tokio::time::{Sleep, sleep};

/// One TLS record. Larger writes are not delayed.
const BATCH: usize = 16 * 1024;

/// How long a shutdown waits for that of the peer.
const LINGER: Duration = Duration::from_secs(60);

/// Delays a flush until the other ready tasks have run, and then wakes the caller. It must flush
/// again, as h2 does in each poll.
#[derive(Debug)]
pub struct BatchedIo<S> {
    inner: BufWriter<S>,
    flush: Option<Arc<DelayedFlush>>,
    linger: Option<Pin<Box<Sleep>>>,
}

/// Tells the end of a yield from the wakeups by connections.
#[derive(Debug)]
struct DelayedFlush {
    is_due: AtomicBool,
    task: Waker,
}

impl DelayedFlush {
    fn start(task: &Waker) -> Arc<Self> {
        let flush = Arc::new(Self {
            is_due: AtomicBool::new(false),
            task: task.clone(),
        });
        let _pending = pin!(yield_now()).poll(&mut Context::from_waker(&Arc::clone(&flush).into()));
        flush
    }

    /// False when it is due, or when the session has moved to another task.
    fn will_wake(&self, task: &Waker) -> bool {
        !self.is_due.load(Ordering::Acquire) && self.task.will_wake(task)
    }
}

impl Wake for DelayedFlush {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl<S: AsyncWrite> BatchedIo<S> {
    /// Wraps the TLS stream.
    pub fn new(stream: S) -> Self {
        Self {
            inner: BufWriter::with_capacity(BATCH, stream),
            flush: None,
            linger: None,
        }
    }
}

impl<S: AsyncWrite + Unpin> BatchedIo<S> {
    /// Waits for the earlier data before a write reaches TLS. Its large buffer is for one frame: a
    /// queue in it would delay all connections.
    fn poll_room(&mut self, cx: &mut Context<'_>, bytes: usize) -> Poll<io::Result<()>> {
        if self.inner.buffer().len() + bytes < BATCH {
            return Poll::Ready(Ok(()));
        }
        Pin::new(self.inner.get_mut()).poll_flush(cx)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for BatchedIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for BatchedIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_room(cx, data.len()))?;
        Pin::new(&mut self.inner).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_room(cx, data.iter().map(|part| part.len()).sum()))?;
        Pin::new(&mut self.inner).poll_write_vectored(cx, data)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.inner.buffer().is_empty()
            || !self
                .flush
                .get_or_insert_with(|| DelayedFlush::start(cx.waker()))
                .will_wake(cx.waker())
        {
            ready!(Pin::new(&mut self.inner).poll_flush(cx))?;
            self.flush = None;
        }

        Poll::Ready(Ok(()))
    }

    /// Reads until the peer has closed. A closed socket would answer its window updates with a
    /// reset, and lose the unsent data.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.linger.is_none() {
            ready!(Pin::new(&mut self.inner).poll_shutdown(cx))?;
        }

        let mut discarded = [0; 1_024];
        while self
            .linger
            .get_or_insert_with(|| Box::pin(sleep(LINGER)))
            .as_mut()
            .poll(cx)
            .is_pending()
        {
            let mut read = ReadBuf::new(&mut discarded);
            if ready!(self.as_mut().poll_read(cx, &mut read)).is_err() || read.filled().is_empty() {
                break;
            }
        }

        Poll::Ready(Ok(()))
    }
}
