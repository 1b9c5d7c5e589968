//! Copies data between two connections.
//!
//! Idle connections hold no buffer. All connections of a thread read into one shared buffer, and
//! only data that the other side cannot accept immediately is copied.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use east_west_gateway_route::pressure::MAX_READ;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use crate::buffers::{self, Buffered};

/// How long data is still read from a side that accepts none. A server can respond and close before
/// it has read the request.
const LINGER: Duration = Duration::from_secs(1);
/// The same while that data waits for the other side, which can be behind a slow link.
const SLOW_LINGER: Duration = Duration::from_secs(10);

thread_local! {
    static BUFFER: RefCell<Box<[u8]>> = RefCell::new(vec![0; MAX_READ].into_boxed_slice());
}

/// Direction of traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client.
    ToServer,
    ToClient,
}

/// What the close of a socket sends, also if the process is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Close {
    /// A reset. The kernel discards the remaining data.
    Reset,
    /// The remaining data and a FIN.
    Orderly,
}

impl Close {
    /// Applies to the next close of `stream`.
    pub fn set(self, stream: &TcpStream) {
        let linger = match self {
            Self::Reset => Some(Duration::ZERO),
            Self::Orderly => None,
        };
        let _disconnected = SockRef::from(stream).set_linger(linger);
    }
}

/// Makes the next close send a reset.
pub fn reset(stream: &TcpStream) {
    Close::Reset.set(stream);
}

/// Copies in both directions until both sides have closed. When one side closes, the close is
/// forwarded after all data, and the other direction continues. `moved` receives the number of
/// bytes of each write. An `async` function would hold its arguments twice.
pub fn copy<'a, C, S, M>(
    client: &'a mut C,
    server: &'a mut S,
    moved: M,
) -> impl Future<Output = io::Result<()>> + use<'a, C, S, M>
where
    C: AsyncRead + AsyncWrite + Unpin,
    S: AsyncRead + AsyncWrite + Unpin,
    M: Fn(Direction, usize),
{
    let mut up = Transfer::default();
    let mut down = Transfer::default();
    let mut linger: Option<Box<[Pin<Box<Sleep>>; 2]>> = None;

    poll_fn(move |cx| {
        let is_up_done = up
            .poll(
                cx,
                client,
                server,
                &|bytes| moved(Direction::ToServer, bytes),
                down.step,
            )?
            .is_ready();

        let is_down_done = down
            .poll(
                cx,
                server,
                client,
                &|bytes| moved(Direction::ToClient, bytes),
                up.step,
            )?
            .is_ready();

        let is_done = is_up_done && is_down_done;
        if up.step != Step::Broken && down.step != Step::Broken {
            return if is_done {
                Poll::Ready(Ok(()))
            } else {
                Poll::Pending
            };
        }

        if !is_done {
            let start = || Box::new([LINGER, SLOW_LINGER].map(|time| Box::pin(sleep(time))));
            let [short, long] = &mut **linger.get_or_insert_with(start);
            ready!(
                if up.is_blocked() || down.is_blocked() {
                    long
                } else {
                    short
                }
                .as_mut()
                .poll(cx)
            );
        }

        Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
    })
}

/// The state of one direction.
#[derive(Debug, Default)]
struct Transfer {
    /// Data that the receiver did not accept yet.
    rest: Bytes,
    step: Step,
    /// How much of the accepted data the receiver may still hold. rustls keeps at most 64 KiB.
    unflushed: u16,
    /// That, `rest` and the buffers of the kernel, while the receiver accepts nothing.
    buffered: Buffered,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Step {
    #[default]
    Copy,
    /// The sender has closed its side.
    Close,
    Closed,
    /// The receiver accepts no more data.
    Broken,
}

/// Which side of a direction failed.
enum Failed {
    Sender(io::Error),
    Receiver,
}

impl Transfer {
    fn is_blocked(&self) -> bool {
        self.step == Step::Copy && !self.rest.is_empty()
    }

    /// Copies until there is no data. Fails if the sender does. `reverse` is the step of the other
    /// direction.
    fn poll<F: AsyncRead + Unpin, T: AsyncWrite + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut F,
        to: &mut T,
        moved: &impl Fn(usize),
        reverse: Step,
    ) -> Poll<io::Result<()>> {
        let copied = self.poll_copy(cx, from, to, moved);
        self.count_buffered();

        match ready!(copied) {
            Ok(()) => {}
            Err(Failed::Sender(error)) => return Poll::Ready(Err(error)),
            Err(Failed::Receiver) => self.step = Step::Broken,
        }

        // The end of a broken connection is not forwarded as a proper close: the data can be
        // truncated.
        if self.step == Step::Close && reverse != Step::Broken {
            self.step = match ready!(Pin::new(to).poll_shutdown(cx)) {
                // With `NotConnected`, the other side has already disconnected.
                Err(error) if error.kind() != io::ErrorKind::NotConnected => Step::Broken,
                _ => Step::Closed,
            };
        }

        Poll::Ready(Ok(()))
    }

    /// Does not wait while it uses the shared buffer.
    fn poll_copy<F: AsyncRead + Unpin, T: AsyncWrite + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut F,
        to: &mut T,
        moved: &impl Fn(usize),
    ) -> Poll<Result<(), Failed>> {
        while let Step::Copy = self.step {
            while !self.rest.is_empty() {
                let written = ready!(write(cx, to, &self.rest, moved))?;
                self.rest.advance(written);
                self.add_unflushed(written);
            }

            // An empty `Bytes` would keep its allocation.
            self.rest = Bytes::new();

            let pressure = buffers::pressure();
            if pressure.is_raised() {
                ready!(self.poll_flush(cx, to))?;
            }

            let read = BUFFER.with_borrow_mut(|buffer| {
                let (buffer, _) = buffer.split_at_mut(pressure.read_size());
                let mut read = ReadBuf::new(buffer);
                ready!(Pin::new(&mut *from).poll_read(cx, &mut read)).map_err(Failed::Sender)?;
                let mut data = read.filled();
                if data.is_empty() {
                    self.step = Step::Close;
                }

                while !data.is_empty() {
                    match write(cx, to, data, moved)? {
                        Poll::Ready(written) => {
                            data = data.get(written..).unwrap_or_default();
                            self.add_unflushed(written);
                        }
                        Poll::Pending => {
                            self.rest = Bytes::copy_from_slice(data);
                            return Poll::Pending;
                        }
                    }
                }

                Poll::Ready(Ok::<_, Failed>(()))
            });

            if read?.is_pending() {
                ready!(self.poll_flush(cx, to))?;
                return Poll::Pending;
            }
        }

        Poll::Ready(Ok(()))
    }

    fn count_buffered(&mut self) {
        let mut bytes = self.rest.len() + usize::from(self.unflushed);
        if bytes > 0 {
            bytes += buffers::pressure().kernel_bytes();
        }
        self.buffered.set(bytes);
    }

    fn add_unflushed(&mut self, bytes: usize) {
        self.unflushed = u16::try_from(usize::from(self.unflushed) + bytes).unwrap_or(u16::MAX);
    }

    fn poll_flush(
        &mut self,
        cx: &mut Context<'_>,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<Result<(), Failed>> {
        if self.unflushed > 0 {
            ready!(Pin::new(to).poll_flush(cx)).map_err(|_| Failed::Receiver)?;
            self.unflushed = 0;
        }
        Poll::Ready(Ok(()))
    }
}

fn write(
    cx: &mut Context<'_>,
    to: &mut (impl AsyncWrite + Unpin),
    data: &[u8],
    moved: &impl Fn(usize),
) -> Poll<Result<usize, Failed>> {
    let Ok(written @ 1..) = ready!(Pin::new(to).poll_write(cx, data)) else {
        return Poll::Ready(Err(Failed::Receiver));
    };
    moved(written);
    Poll::Ready(Ok(written))
}
