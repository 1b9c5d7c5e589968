//! Serves the sessions of other node proxies.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use east_west_gateway_data_path::tunnel::{BatchedIo, TunnelStream, server_options};
use federation_trust::lifetime::system_time;
use federation_trust::svid::lifetime_of;
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::Response;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, interval_at, timeout};

use super::lifetime::{LONG, SHORT};
use super::{Budget, Lifetimes, MAX_CONNECTIONS};
use crate::handshake::HANDSHAKE_TIMEOUT;
use crate::stream::TlsClient;

/// How long the server accepts connections after it has told the client to stop.
const GRACE: Duration = Duration::from_secs(30);

/// The limits of one session.
pub(crate) struct ServedSession<'a> {
    /// The connection limit of the pod.
    pub(crate) permits: &'a Arc<Semaphore>,
    pub(crate) budget: &'a Budget,
    pub(crate) lifetimes: &'a Lifetimes,
    /// The receive window of each connection.
    pub(crate) window: u32,
    /// See [`lifetime_for`].
    pub(crate) lifetime: Duration,
}

/// How long the session of a client may take connections. It does not extend the client's
/// certificate. It counts as a connection of the pod, so idle sessions leave three quarters of the
/// pod's limit free.
pub(crate) fn lifetime_for(client: &TlsClient, permits: &Semaphore, limit: usize) -> Duration {
    if permits.available_permits() < limit - limit / 4 {
        return SHORT;
    }

    let remaining = remaining_validity(client).unwrap_or_default();
    // The client ends its session first.
    remaining.min(LONG + SHORT)
}

fn remaining_validity(client: &TlsClient) -> Option<Duration> {
    let (_, tls) = client.get_ref();
    let leaf = tls.peer_certificates()?.first()?;
    let not_after = system_time(lifetime_of(leaf).ok()?.not_after);

    not_after.duration_since(SystemTime::now()).ok()
}

impl ServedSession<'_> {
    /// Passes the connections of a client to `accept`, until the session ends.
    pub(crate) async fn run(
        &self,
        client: impl AsyncRead + AsyncWrite + Unpin,
        accept: impl Fn(TunnelStream, OwnedSemaphorePermit),
    ) -> io::Result<()> {
        let handshake = server_options(MAX_CONNECTIONS)
            .initial_window_size(self.window)
            .max_header_list_size(1_024)
            .handshake(BatchedIo::new(client));
        let mut session = timeout(HANDSHAKE_TIMEOUT, handshake)
            .await?
            .map_err(io::Error::other)?;

        let mut expired = pin!(self.lifetimes.expired(|| self.lifetime));
        loop {
            tokio::select! {
                request = session.accept() => {
                    let Some((request, respond)) = request.transpose().map_err(io::Error::other)? else {
                        return Ok(());
                    };
                    self.respond(request.into_body(), respond, &accept);
                }
                () = &mut expired => break,
            }
        }

        // Open connections continue. A client can ignore this request.
        session.graceful_shutdown();
        let end = Instant::now() + GRACE;
        let mut checks = interval_at(end, GRACE);
        let mut was_unused = false;

        loop {
            tokio::select! {
                request = session.accept() => {
                    let Some((request, mut respond)) = request.transpose().map_err(io::Error::other)? else {
                        return Ok(());
                    };
                    if Instant::now() < end {
                        self.respond(request.into_body(), respond, &accept);
                    } else {
                        respond.send_reset(Reason::REFUSED_STREAM);
                    }
                }
                // At the first check without connections, their last data can still be on its way.
                _ = checks.tick() => if std::mem::replace(&mut was_unused, !session.has_streams()) {
                    return Err(io::Error::other("the client has not closed its unused session"));
                }
            }
        }
    }

    fn respond(
        &self,
        from_client: RecvStream,
        mut respond: SendResponse<Bytes>,
        accept: &impl Fn(TunnelStream, OwnedSemaphorePermit),
    ) {
        if let Ok(permit) = Arc::clone(self.permits).try_acquire_owned()
            && let Some(memory) = self.budget.reserve(self.window)
            && let Ok(to_client) = respond.send_response(Response::new(()), false)
        {
            accept(
                TunnelStream::new(to_client, from_client).holding(memory),
                permit,
            );
        } else {
            respond.send_reset(Reason::REFUSED_STREAM);
        }
    }
}

#[cfg(test)]
mod tests {
    use east_west_gateway_data_path::tunnel::client_options;
    use h2::client::SendRequest;
    use http::Request;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::sync::mpsc;
    use tokio::task::JoinHandle;

    use super::super::budget::LARGE_WINDOW;
    use super::super::{Budgets, client};
    use super::*;

    struct Server {
        task: JoinHandle<io::Result<()>>,
        accepted: mpsc::UnboundedReceiver<(TunnelStream, OwnedSemaphorePermit)>,
    }

    fn start_server(max_connections: usize) -> (Server, DuplexStream) {
        let (near, far) = tokio::io::duplex(4_096);
        let (streams, accepted) = mpsc::unbounded_channel();

        let task = tokio::spawn(async move {
            let session = ServedSession {
                permits: &Arc::new(Semaphore::new(max_connections)),
                budget: &Budgets::default().for_pod("a/b"),
                lifetimes: &Lifetimes::default(),
                window: LARGE_WINDOW,
                lifetime: LONG,
            };
            let accept = |stream, permit| streams.send((stream, permit)).unwrap();
            session.run(far, accept).await
        });
        (Server { task, accepted }, near)
    }

    async fn start_client(stream: DuplexStream) -> SendRequest<Bytes> {
        let mut options = client_options();
        options.initial_window_size(LARGE_WINDOW);
        let (requests, session) = options.handshake(stream).await.unwrap();
        tokio::spawn(session);
        requests
    }

    async fn open(requests: &SendRequest<Bytes>) -> Option<TunnelStream> {
        let request = Request::connect("127.0.0.1:80").body(()).unwrap();
        client::send(requests.clone(), request).await.ok()
    }

    async fn pass(time: Duration) {
        let _elapsed = timeout(time, std::future::pending::<()>()).await;
    }

    #[tokio::test(start_paused = true)]
    async fn server_rejects_excess_and_late_connections_and_completes_open_ones() {
        let (mut server, stream) = start_server(1);
        let requests = start_client(stream).await;

        pass(LONG / 2).await;
        let mut first = open(&requests).await.unwrap();
        assert!(open(&requests).await.is_none());

        let (mut stream, permit) = server.accepted.recv().await.unwrap();
        drop(permit);
        pass(LONG).await;
        assert!(open(&requests).await.is_none() && !server.task.is_finished());

        first.shutdown().await.unwrap();
        stream.write_all(&vec![7; 1_000_000]).await.unwrap();
        stream.shutdown().await.unwrap();
        let _closed = server.task.await.unwrap();

        let received = first.read_to_end(&mut Vec::new()).await.unwrap();
        assert_eq!(received, 1_000_000, "a slow reader gets all data");
    }

    #[tokio::test(start_paused = true)]
    async fn server_ends_an_unused_session_whose_client_does_not_respond() {
        let (server, stream) = start_server(1);
        let _unpolled = client_options()
            .handshake::<_, Bytes>(stream)
            .await
            .unwrap();

        let error = server.task.await.unwrap().unwrap_err();
        assert!(error.to_string().contains("unused"));
    }

    #[tokio::test]
    async fn server_rejects_connections_whose_windows_exceed_the_budget() {
        let (mut server, stream) = start_server(20_000);
        let requests = start_client(stream).await;

        let mut opened = Vec::new();
        for _ in 0..200 {
            opened.extend(open(&requests).await);
        }
        assert_eq!(opened.len(), 128);

        drop(server.accepted.recv().await);
        assert!(open(&requests).await.is_some());
    }
}
