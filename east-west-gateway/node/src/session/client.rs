//! Opens the connections of a pod in sessions.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_inject::ambient::rules::TO_PEER;
use bytes::Bytes;
use east_west_gateway_data_path::dial::{DialError, FirstData, MtlsTarget};
use east_west_gateway_data_path::tunnel::{BatchedIo, SEND_BUFFER, TunnelStream, client_options};
use federation_trust::Identity;
use federation_trust::verify::VerifiedPeer;
use futures::TryFutureExt;
use futures::future::try_join;
use h2::client::SendRequest;
use http::{Request, StatusCode};
use tokio::time::{Instant, timeout};

use super::lifetime::SHORT;
use super::plan::{Link, SessionPlan};
use super::pool::Slot;
use crate::connection::PodProxy;
use crate::outbound::STEP_TIMEOUT;
use crate::stream::TlsServer;

/// A connection on which the client has sent no data yet.
pub(crate) enum Opened {
    /// With its own handshake.
    Single(TlsServer),
    /// In a session. The next byte says whether the application has accepted.
    Unconfirmed(TunnelStream),
    /// In a session, and the application has accepted.
    Confirmed(TunnelStream),
}

/// The client side of a session.
#[derive(Debug)]
pub(super) struct Session {
    requests: SendRequest<Bytes>,
    server: VerifiedPeer,
    /// The certificate that the server knows.
    identity: Option<Arc<Identity>>,
    /// The receive window of each connection.
    window: u32,
    /// The last TCP handshake with the server.
    checked_at: Mutex<Instant>,
}

/// Why a session has not opened a connection.
#[derive(Debug)]
pub(super) enum Failure {
    /// The server has rejected this connection.
    Connection,
    /// The session should take no more connections.
    Session,
}

/// Opens a connection in a session if that is possible, and otherwise with its own handshake.
/// `handshake` gets the further ALPN protocols to offer.
pub(crate) async fn connect<F: Future<Output = Result<(TlsServer, VerifiedPeer), DialError>>>(
    proxy: &PodProxy,
    target: MtlsTarget<'_>,
    plan: Option<SessionPlan>,
    handshake: impl Fn(&'static [&'static str]) -> F,
) -> Result<(Opened, VerifiedPeer), DialError> {
    // The result of a handshake that has not begun a session.
    let mut single = None;

    if let Some(plan) = plan
        && let Some(window) = proxy.budget.window(plan.key.link == Link::Distant)
    {
        let (slot, room) = proxy.sessions.reserve(&plan);
        let begin = async {
            let identity = proxy.pod.identity.get();
            match handshake(plan.protocols()).await {
                Ok((stream, server)) if begins_session(&stream, &plan) => {
                    let started = Session::start(proxy, &slot, stream, server, identity, window);
                    Box::pin(started).await.ok()
                }
                other => {
                    single = Some(other);
                    None
                }
            }
        };

        if let Some(session) = slot.session.get_or_init(|| begin).await {
            // A connection without a response has sent no data, so it can begin again.
            match session.open(proxy, target, &plan).await {
                Ok(stream) => {
                    return Ok((
                        in_session(stream.holding(room), &plan),
                        session.server.clone(),
                    ));
                }
                Err(Failure::Session) => slot.retired.cancel(),
                Err(Failure::Connection) => {}
            }
        }
    }

    let (stream, server) = match single {
        Some(result) => result?,
        None => handshake(&[]).await?,
    };
    Ok((Opened::Single(stream), server))
}

fn begins_session(stream: &TlsServer, plan: &SessionPlan) -> bool {
    let (_, tls) = stream.get_ref();
    tls.alpn_protocol() == plan.protocols().first().map(|name| name.as_bytes())
}

fn in_session(stream: TunnelStream, plan: &SessionPlan) -> Opened {
    if plan.response_confirms_application() {
        Opened::Confirmed(stream)
    } else {
        Opened::Unconfirmed(stream)
    }
}

impl Session {
    async fn start(
        proxy: &PodProxy,
        slot: &Slot,
        mut stream: TlsServer,
        server: VerifiedPeer,
        identity: Option<Arc<Identity>>,
        window: u32,
    ) -> Result<Self, h2::Error> {
        stream.get_mut().1.set_buffer_limit(SEND_BUFFER);
        let (requests, connection) = client_options()
            .initial_window_size(window)
            .handshake(BatchedIo::new(stream))
            .await?;

        let connection = Box::pin(proxy.ended.clone().run_until_cancelled_owned(connection));
        let retire = slot.retired.clone().drop_guard();
        proxy.node.connections.spawn("session", async move {
            // Its connections report the error.
            drop(connection.await);
            drop(retire);
        });

        Ok(Self {
            requests,
            server,
            identity,
            window,
            checked_at: Mutex::new(Instant::now()),
        })
    }

    async fn open(
        &self,
        proxy: &PodProxy,
        target: MtlsTarget<'_>,
        plan: &SessionPlan,
    ) -> Result<TunnelStream, Failure> {
        if !self.has_current_certificates(proxy, target) {
            return Err(Failure::Session);
        }

        // The next session gets a smaller window.
        let memory = proxy.budget.reserve(self.window).ok_or(Failure::Session)?;
        let request = plan.request().map_err(|_| Failure::Connection)?;
        let opened = send(self.requests.clone(), request);

        let needs_check = self.checked_at().elapsed() >= SHORT;
        let stream = if needs_check {
            let checked = try_join(opened, self.check_path(proxy, target));
            timeout(plan.patience, checked.map_ok(|(stream, ())| stream)).await
        } else if plan.key.link == Link::Local {
            timeout(STEP_TIMEOUT, opened).await
        } else {
            // A new handshake can reach another gateway behind the address.
            timeout(plan.patience, opened).await
        };

        let stream = stream.map_err(|_elapsed| Failure::Session)??;
        Ok(stream.holding(memory))
    }

    /// Whether a new handshake would have the same client, and would accept the server.
    fn has_current_certificates(&self, proxy: &PodProxy, target: MtlsTarget<'_>) -> bool {
        let identity = proxy.pod.identity.get();

        identity.as_ref().map(Arc::as_ptr) == self.identity.as_ref().map(Arc::as_ptr)
            && target.expect.accepts(target.trust_domain, &self.server.id)
            && proxy.node.bundles.load().still_trusts(&self.server)
    }

    /// Lets the CNI decide whether the pod may still open connections to the server: a NetworkPolicy
    /// sees only TCP handshakes. The reset precedes the last packet of the handshake, so the server
    /// accepts no connection.
    async fn check_path(&self, proxy: &PodProxy, target: MtlsTarget<'_>) -> Result<(), Failure> {
        let started = Instant::now();
        let half_open = proxy.connect(target.address, TO_PEER, FirstData::Ours, STEP_TIMEOUT);
        drop(half_open.await.map_err(|_| Failure::Session)?);

        *self.checked_at() = started;
        Ok(())
    }

    fn checked_at(&self) -> MutexGuard<'_, Instant> {
        self.checked_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Opens a stream, and waits for the response.
pub(super) async fn send(
    requests: SendRequest<Bytes>,
    request: Request<()>,
) -> Result<TunnelStream, Failure> {
    let mut requests = requests.ready().await.map_err(|_| Failure::Session)?;
    let (response, to_server) = requests
        .send_request(request, false)
        .map_err(|_| Failure::Session)?;

    match response.await {
        Ok(response) if response.status() == StatusCode::OK => {
            Ok(TunnelStream::new(to_server, response.into_body()))
        }
        _ => Err(Failure::Connection),
    }
}
