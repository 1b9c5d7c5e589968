//! Sessions between the node proxies of a cluster: the connections from one pod to one port of
//! another share an mTLS connection with HTTP/2.
//!
//! Each connection is a `CONNECT` stream. Its client and destination are those of the session, and
//! the server authorizes it separately.

mod budget;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use east_west_gateway_data_path::dial::{DialError, MtlsTarget};
use east_west_gateway_data_path::tunnel::{
    BatchedIo, TunnelStream, client_options, server_options,
};
use federation_trust::verify::VerifiedPeer;
use h2::Reason;
use h2::client::SendRequest;
use http::{Request, Response};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, interval_at, sleep, timeout};
use tokio_util::either::Either;

pub(crate) use self::budget::{Budget, Budgets};
use crate::connection::PodProxy;
use crate::handshake::HANDSHAKE_TIMEOUT;
use crate::outbound::STEP_TIMEOUT;
use crate::stream::{Mtls, TlsServer};

pub(crate) const SESSION_ALPN: &str = "isthmus-node/1";

/// How long a client adds connections to a session. After that, they meet new NetworkPolicies,
/// certificates and node proxies.
const REUSE_TIME: Duration = Duration::from_secs(2);

/// How long the server accepts them, so that a session does not extend a certificate.
const ACCEPT_TIME: Duration = Duration::from_secs(30);

/// Maximum number of connections of a session. Even if none is read, they do not use up its window.
const MAX_CONNECTIONS: u32 = 1_000;

/// One read from a connection fits in one frame.
const MAX_FRAME: u32 = 256 * 1024;

/// How much encrypted data one system call sends.
pub(crate) const SEND_BUFFER: Option<usize> = Some(512 * 1024);

/// The address, the SNI, and whether the connections are HTTP: all that the server learns from a
/// handshake.
type Key = (SocketAddr, String, bool);

/// The result of the first handshake, for which other connections wait, with the window of each.
/// `None` after a failure, and for a sidecar.
type Slot = OnceCell<Option<(SendRequest<Bytes>, VerifiedPeer, u32)>>;

/// The sessions of one pod, with their numbers of connections.
#[derive(Debug, Default, Clone)]
pub(crate) struct Sessions(Arc<Mutex<Slots>>);

type Slots = HashMap<Key, (Arc<Slot>, u32)>;

impl Sessions {
    fn slot(&self, key: Key) -> Arc<Slot> {
        let mut slots = self.lock();
        let (slot, count) = slots.entry(key).or_insert_with_key(|key| {
            let sessions = self.clone();
            let key = key.clone();
            tokio::spawn(async move {
                sleep(REUSE_TIME).await;
                sessions.lock().remove(&key);
            });
            (Arc::default(), 0)
        });

        *count += 1;
        if count.is_multiple_of(MAX_CONNECTIONS) {
            std::mem::take(slot)
        } else {
            Arc::clone(slot)
        }
    }

    fn lock(&self) -> MutexGuard<'_, Slots> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Opens a connection in a session if that is possible, and otherwise with its own handshake.
/// `handshake` gets the protocol to offer.
pub(crate) async fn connect<F: Future<Output = Result<(TlsServer, VerifiedPeer), DialError>>>(
    proxy: &PodProxy,
    target: MtlsTarget<'_>,
    is_http: bool,
    handshake: impl Fn(Option<&'static str>) -> F,
) -> Result<(Mtls<TlsServer>, VerifiedPeer), DialError> {
    let slot = proxy
        .sessions
        .slot((target.address, target.sni.to_owned(), is_http));

    let mut single = None;
    let first = async {
        match handshake(Some(SESSION_ALPN)).await {
            Ok((server, peer))
                if server.get_ref().1.alpn_protocol() == Some(SESSION_ALPN.as_bytes()) =>
            {
                let window = proxy.budget.window();
                Some((
                    Box::pin(start(proxy, server, window)).await.ok()?,
                    peer,
                    window,
                ))
            }
            other => {
                single = Some(other);
                None
            }
        }
    };

    if let Some((requests, peer, window)) = slot.get_or_init(|| first).await.clone()
        && target.expect.accepts(target.trust_domain, &peer.id)
        && proxy.node.bundles.load().still_trusts(&peer)
        && let Some(memory) = proxy.budget.reserve(window)
        // A session can end without notice. A connection without a response has sent no data.
        && let Ok(Some(stream)) = timeout(STEP_TIMEOUT, open(requests, target.address)).await
    {
        return Ok((Either::Right(stream.with_memory(memory)), peer));
    }

    let (server, peer) = match single {
        Some(result) => result?,
        None => handshake(None).await?,
    };
    Ok((Either::Left(server), peer))
}

/// The session ends with its slot and its last connection.
async fn start(
    proxy: &PodProxy,
    mut server: TlsServer,
    window: u32,
) -> Result<SendRequest<Bytes>, h2::Error> {
    server.get_mut().1.set_buffer_limit(SEND_BUFFER);
    let (requests, session) = client_options()
        .initial_window_size(window)
        .max_frame_size(MAX_FRAME)
        .handshake(BatchedIo::new(server))
        .await?;
    let session = Box::pin(proxy.ended.clone().run_until_cancelled_owned(session));

    // Its connections report the error.
    proxy
        .node
        .connections
        .spawn("session", async move { drop(session.await) });
    Ok(requests)
}

async fn open(requests: SendRequest<Bytes>, address: SocketAddr) -> Option<TunnelStream> {
    let request = Request::connect(address.to_string()).body(()).ok()?;
    let (response, to_server) = requests
        .ready()
        .await
        .ok()?
        .send_request(request, false)
        .ok()?;

    Some(TunnelStream::new(
        to_server,
        response.await.ok()?.into_body(),
    ))
}

/// Passes the connections of a client to `accept`, until the session ends.
pub(crate) async fn serve(
    client: impl AsyncRead + AsyncWrite + Unpin,
    permits: &Arc<Semaphore>,
    budget: &Budget,
    accept: impl Fn(TunnelStream, OwnedSemaphorePermit),
) -> io::Result<()> {
    let window = budget.window();
    let handshake = server_options(MAX_CONNECTIONS)
        .initial_window_size(window)
        .max_frame_size(MAX_FRAME)
        .max_header_list_size(1_024)
        .handshake(BatchedIo::new(client));

    let mut session = timeout(HANDSHAKE_TIMEOUT, handshake)
        .await?
        .map_err(io::Error::other)?;
    let end = Instant::now() + ACCEPT_TIME;
    let mut checks = interval_at(end, ACCEPT_TIME);
    let mut was_unused = false;

    loop {
        tokio::select! {
            request = session.accept() => {
                let Some((request, mut respond)) = request.transpose().map_err(io::Error::other)? else {
                    return Ok(());
                };
                if Instant::now() < end
                    && let Ok(permit) = Arc::clone(permits).try_acquire_owned()
                    && let Some(memory) = budget.reserve(window)
                    && let Ok(to_client) = respond.send_response(Response::new(()), false)
                {
                    accept(TunnelStream::new(to_client, request.into_body()).with_memory(memory), permit);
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

#[cfg(test)]
mod tests {
    use federation_testkit::fixtures;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::mpsc;
    use tokio::time::advance;

    use super::*;

    const ADDRESS: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 80);

    #[tokio::test(start_paused = true)]
    async fn client_shares_a_session_for_a_limited_time_and_number() {
        let sessions = Sessions::default();
        let slot = |is_http| sessions.slot((ADDRESS, String::new(), is_http));
        let first = slot(false);
        assert!(!Arc::ptr_eq(&first, &slot(true)));
        assert!((1..MAX_CONNECTIONS).all(|_| Arc::ptr_eq(&first, &slot(false))));

        let second = slot(false);
        assert!(!Arc::ptr_eq(&first, &second));

        timeout(REUSE_TIME * 2, std::future::pending::<()>())
            .await
            .unwrap_err();
        assert!(sessions.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn server_refuses_excess_and_late_connections_and_ends_an_unused_session() {
        let (near, far) = tokio::io::duplex(4_096);
        let (streams, mut accepted) = mpsc::unbounded_channel();
        let accept = move |stream, permit| streams.send((stream, permit)).unwrap();
        let server = tokio::spawn(async {
            serve(
                far,
                &Arc::new(Semaphore::new(1)),
                &Budgets::default().for_pod("a/b"),
                accept,
            )
            .await
        });
        let (requests, session) = client_options()
            .initial_window_size(budget::LARGE_WINDOW)
            .handshake(near)
            .await
            .unwrap();
        tokio::spawn(session);

        let mut first = open(requests.clone(), ADDRESS).await.unwrap();
        assert!(open(requests.clone(), ADDRESS).await.is_none());
        let (mut stream, permit) = accepted.recv().await.unwrap();
        drop(permit);
        advance(ACCEPT_TIME * 5).await;
        assert!(open(requests.clone(), ADDRESS).await.is_none());
        assert!(!server.is_finished());
        first.shutdown().await.unwrap();
        stream.write_all(&vec![7; 1_000_000]).await.unwrap();
        stream.shutdown().await.unwrap();
        assert!(
            server
                .await
                .unwrap()
                .unwrap_err()
                .to_string()
                .contains("unused")
        );
        assert_eq!(
            first.read_to_end(&mut Vec::new()).await.unwrap(),
            1_000_000,
            "a slow reader gets all data"
        );
    }

    #[tokio::test]
    async fn server_refuses_connections_whose_windows_exceed_the_budget() {
        let (near, far) = tokio::io::duplex(4_096);
        let (streams, mut accepted) = mpsc::unbounded_channel();
        let accept = move |stream, _| streams.send(stream).unwrap();
        let permits = Arc::new(Semaphore::new(20_000));
        let budget = Budgets::default().for_pod("a/b");
        tokio::spawn(async move { serve(far, &permits, &budget, accept).await });

        let (requests, session) = client_options().handshake(near).await.unwrap();
        tokio::spawn(session);
        let mut opened = Vec::new();
        for _ in 0..200 {
            opened.extend(open(requests.clone(), ADDRESS).await);
        }

        assert_eq!(opened.len(), 128);

        drop(accepted.recv().await);
        assert!(open(requests, ADDRESS).await.is_some());
    }

    #[tokio::test]
    async fn request_is_that_of_the_previous_release() {
        let (near, far) = tokio::io::duplex(4_096);
        let (requests, session) = client_options().handshake(near).await.unwrap();
        tokio::spawn(session);
        tokio::spawn(open(requests, ADDRESS));

        let mut server = h2::server::handshake(far).await.unwrap();
        let (request, _) = server.accept().await.unwrap().unwrap();
        let text = format!(
            "{SESSION_ALPN}\n{} {} {:?}\n",
            request.method(),
            request.uri(),
            request.headers()
        );
        fixtures::assert_unchanged("node-session.txt", text);
    }
}
