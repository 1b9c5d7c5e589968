//! Successive connections to endpoints, which look like one to the HTTP connection pool of a
//! distant Envoy.
//!
//! An application can close an idle connection while a request is on the long link, and Envoy could
//! not retry that request. So the gateway closes its idle connection first, keeps the client's, and
//! connects again for the next request. It never sends a byte twice.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::http_exchange::HttpExchange;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use crate::relay::Close;
use crate::tls::http_rejection::http_response;
use crate::tracker::EndpointRecorder;

/// Time until an idle connection to an endpoint is closed. It is below the shortest usual timeout
/// of servers, 1 s, and above the pause between successive requests of a distant client.
const IDLE_TIMEOUT: Duration = Duration::from_millis(800);

type Connecting<'a> = BoxFuture<'a, Result<TcpStream, RefusalReason>>;

/// The endpoint's side of a connection. One task must both read and write it.
pub(super) struct HttpUpstream<'a> {
    connect: &'a (dyn Fn() -> Connecting<'a> + Sync),
    endpoint: &'a EndpointRecorder,
    state: State<'a>,
    exchange: HttpExchange,
    has_client_sent: bool,
    idle_timeout: Pin<Box<Sleep>>,
}

enum State<'a> {
    Connected(TcpStream),
    /// Between two requests.
    Disconnected,
    Connecting(Connecting<'a>),
    /// The client still gets these bytes, and its own are discarded.
    Ending(Cursor<String>),
}

impl<'a> HttpUpstream<'a> {
    /// `connect` opens the connections after `first`, and records their endpoints.
    pub(super) fn new(
        first: TcpStream,
        connect: &'a (dyn Fn() -> Connecting<'a> + Sync),
        endpoint: &'a EndpointRecorder,
    ) -> Self {
        Self {
            connect,
            endpoint,
            state: State::Connected(first),
            exchange: HttpExchange::default(),
            has_client_sent: false,
            idle_timeout: Box::pin(sleep(IDLE_TIMEOUT)),
        }
    }

    /// Applies to the present connection. Later connections are reset until the next call.
    pub(super) fn set_close(&self, close: Close) {
        if let State::Connected(server) = &self.state {
            close.set(server);
        }
    }

    fn restart_timeout_if_idle(&mut self) {
        if self.exchange.is_idle() {
            self.idle_timeout
                .as_mut()
                .reset(Instant::now() + IDLE_TIMEOUT);
        }
    }

    /// Closes an idle connection after its timeout, or if the endpoint has ended it.
    fn disconnect_if_stale(&mut self, cx: &mut Context<'_>) {
        let (State::Connected(server), true) = (&self.state, self.exchange.is_idle()) else {
            return;
        };

        let is_stale = match server.poll_peek(cx, &mut ReadBuf::new(&mut [0])) {
            // Some servers send the status 408 before they close. An HTTP/2 server can speak first.
            Poll::Ready(Ok(1..)) => self.has_client_sent,
            Poll::Ready(_closed) => true,
            Poll::Pending => self.idle_timeout.poll_unpin(cx).is_ready(),
        };

        if is_stale {
            Close::Orderly.set(server);
            self.state = State::Disconnected;
            self.endpoint.record(None);
        }
    }

    /// A pending read must continue in the new state.
    fn enter(&mut self, state: State<'a>, cx: &Context<'_>) {
        self.state = state;
        cx.waker().wake_by_ref();
    }
}

impl AsyncRead for HttpUpstream<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.disconnect_if_stale(cx);

        match &mut this.state {
            State::Disconnected | State::Connecting(_) => Poll::Pending,
            // A read could find a close that has arrived since the check.
            State::Connected(_) if this.exchange.is_idle() && this.has_client_sent => Poll::Pending,
            State::Connected(server) => {
                let before = buf.filled().len();
                ready!(Pin::new(server).poll_read(cx, buf))?;
                this.exchange
                    .observe_response(buf.filled().get(before..).unwrap_or_default());
                this.restart_timeout_if_idle();
                Poll::Ready(Ok(()))
            }
            State::Ending(rest) => Pin::new(rest).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for HttpUpstream<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.disconnect_if_stale(cx);

        loop {
            let next = match &mut this.state {
                State::Connected(server) => {
                    let written = ready!(Pin::new(server).poll_write(cx, data))?;
                    this.has_client_sent = true;
                    this.exchange
                        .observe_request(data.get(..written).unwrap_or_default());
                    this.restart_timeout_if_idle();
                    return Poll::Ready(Ok(written));
                }
                State::Disconnected => State::Connecting((this.connect)()),
                State::Connecting(connecting) => match ready!(connecting.poll_unpin(cx)) {
                    Ok(server) => {
                        Close::Reset.set(&server);
                        State::Connected(server)
                    }
                    Err(reason) if reason.is_hidden() => State::Ending(Cursor::default()),
                    Err(reason) => State::Ending(Cursor::new(http_response(reason))),
                },
                State::Ending(_) => return Poll::Ready(Ok(data.len())),
            };

            this.restart_timeout_if_idle();
            this.enter(next, cx);
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match &mut this.state {
            State::Connected(server) => {
                this.exchange.observe_end();
                ready!(Pin::new(server).poll_shutdown(cx))?;
            }
            State::Disconnected | State::Connecting(_) => {
                this.enter(State::Ending(Cursor::default()), cx)
            }
            State::Ending(_) => {}
        }

        Poll::Ready(Ok(()))
    }
}
