//! Sessions with the gateways of other clusters, one for each gateway.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use east_west_gateway_data_path::dial::{self, DialError, MtlsTarget};
use east_west_gateway_data_path::tunnel::{TunnelStream, client_options};
use east_west_gateway_route::decide::TUNNEL_ALPN;
use federation_trust::Identity;
use federation_trust::verify::VerifiedPeer;
use h2::client::SendRequest;
use http::StatusCode;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;

use super::request::ConnectRequest;
use crate::tls::Credentials;

/// How long a gateway of an older release is remembered.
const OLD_GATEWAY_TIME: Duration = Duration::from_secs(60);

/// The open sessions.
#[derive(Debug, Default)]
pub struct Sessions(Mutex<HashMap<SocketAddr, SharedSlot>>);

/// Locked during a handshake, so that new connections share its result.
type SharedSlot = Arc<tokio::sync::Mutex<Slot>>;

/// What is known of one gateway.
#[derive(Debug, Default)]
struct Slot {
    session: Option<Session>,
    /// Until then, the gateway is assumed not to support sessions.
    is_old_until: Option<Instant>,
}

#[derive(Debug, Clone)]
struct Session {
    requests: SendRequest<Bytes>,
    server: VerifiedPeer,
    /// The certificate that the gateway knows. A new one needs a new session.
    identity: Option<Arc<Identity>>,
}

/// A connection to another gateway.
#[derive(Debug)]
pub enum Opened {
    /// In a session.
    Stream(Result<TunnelStream, NotOpened>, VerifiedPeer),
    /// To a gateway of an older release.
    Single(Box<TlsStream<TcpStream>>, VerifiedPeer),
}

/// Why the gateway opened no connection. It has forwarded nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotOpened {
    /// This gateway may not call the service.
    Refused,
    /// No endpoint is reachable, or the gateway has too many connections.
    Unreachable,
}

/// A usable connection to a gateway.
enum Gateway {
    Session(Session, SharedSlot),
    Old(Box<TlsStream<TcpStream>>, VerifiedPeer),
}

impl Sessions {
    /// Opens a connection. Makes a new session if there is none.
    pub async fn open(
        &self,
        target: MtlsTarget<'_>,
        request: &ConnectRequest,
        credentials: Credentials<'_>,
        limit: Duration,
    ) -> Result<Opened, DialError> {
        let mut is_retry = false;
        loop {
            let (session, slot) = match self.gateway(target, credentials, limit).await? {
                Gateway::Session(session, slot) => (session, slot),
                Gateway::Old(stream, server) => return Ok(Opened::Single(stream, server)),
            };
            let server = session.server.clone();
            // The gateway may need as long to connect to an endpoint.
            let error = match timeout(limit * 2, session.open(request)).await {
                Ok(Ok(opened)) => return Ok(Opened::Stream(opened, server)),
                Ok(Err(error)) => DialError::Connect(io::Error::other(error)),
                Err(_elapsed) => DialError::TimedOut(limit * 2),
            };
            // Others may have made a new session already.
            self.lock().retain(|_, other| !Arc::ptr_eq(other, &slot));
            // A session can end at any moment, also without notice. A connection without a response has sent no data.
            if std::mem::replace(&mut is_retry, true) {
                return Err(error);
            }
        }
    }

    /// Uses the session of this gateway for no more connections. Open ones continue.
    pub fn close(&self, address: SocketAddr) {
        self.lock().remove(&address);
    }

    /// Closes the sessions with all other gateways than these, after their last connection.
    pub fn retain(&self, is_known: impl Fn(&SocketAddr) -> bool) {
        self.lock().retain(|address, _| is_known(address));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<SocketAddr, SharedSlot>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn gateway(
        &self,
        target: MtlsTarget<'_>,
        credentials: Credentials<'_>,
        limit: Duration,
    ) -> Result<Gateway, DialError> {
        let shared = Arc::clone(self.lock().entry(target.address).or_default());
        let mut slot = timeout(limit, shared.lock()).await.map_err(|_elapsed| DialError::TimedOut(limit))?;
        if let Some(session) = &slot.session
            && session.is_usable(target, credentials)
        {
            return Ok(Gateway::Session(session.clone(), Arc::clone(&shared)));
        }
        slot.session = None;
        if slot.is_old_until.is_some_and(|until| Instant::now() < until) {
            drop(slot);
            let (stream, server) = dial::connect_mtls(target, credentials, limit).await?;
            return Ok(Gateway::Old(Box::new(stream), server));
        }
        let identity = credentials.identity.get();
        let (stream, server) = dial::connect_gateway(target, credentials, limit).await?;
        if stream.get_ref().1.alpn_protocol() != Some(TUNNEL_ALPN.as_bytes()) {
            slot.is_old_until = Some(Instant::now() + OLD_GATEWAY_TIME);
            return Ok(Gateway::Old(Box::new(stream), server));
        }
        let handshake = timeout(limit, client_options().handshake(stream)).await;
        let handshake = handshake.map_err(|_elapsed| DialError::TimedOut(limit))?;
        let (requests, connection) =
            handshake.map_err(|error| DialError::Connect(io::Error::other(error)))?;
        // Ends with the last connection after the session is no longer used.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "session with a gateway ended");
            }
        });
        let session = Session { requests, server, identity };
        slot.session = Some(session.clone());
        drop(slot);
        Ok(Gateway::Session(session, shared))
    }
}

impl Session {
    fn is_usable(&self, target: MtlsTarget<'_>, credentials: Credentials<'_>) -> bool {
        let current = credentials.identity.get();
        current.as_ref().map(Arc::as_ptr) == self.identity.as_ref().map(Arc::as_ptr)
            && target.expect.accepts(target.trust_domain, &self.server.id)
            && credentials.bundles.load().still_trusts(&self.server)
    }

    async fn open(self, request: &ConnectRequest) -> Result<Result<TunnelStream, NotOpened>, h2::Error> {
        let Ok(request) = request.to_http() else { return Ok(Err(NotOpened::Refused)) };
        let (response, to_server) = self.requests.ready().await?.send_request(request, false)?;
        let response = response.await?;
        Ok(match response.status() {
            StatusCode::OK => Ok(TunnelStream::new(to_server, response.into_body())),
            StatusCode::FORBIDDEN => Err(NotOpened::Refused),
            _ => Err(NotOpened::Unreachable),
        })
    }
}
