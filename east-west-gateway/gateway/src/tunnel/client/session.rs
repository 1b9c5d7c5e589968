//! The client side of one session.

use std::future::poll_fn;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use east_west_gateway_data_path::buffers;
use east_west_gateway_data_path::dial::Credentials;
use east_west_gateway_data_path::link::PeerStream;
use east_west_gateway_data_path::tunnel::{
    BatchedIo, Lease, Monitor, SEND_BUFFER, SessionLoad, TunnelStream, client_options,
};
use east_west_gateway_route::session::liveness::Liveness;
use east_west_gateway_route::session::placement::{Candidate, GatewayId};
use federation_trust::Identity;
use federation_trust::verify::VerifiedPeer;
use h2::client::{Connection, SendRequest};
use http::{Request, response};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;

use super::Pool;

/// See [`Candidate::is_recent`].
const RECENT: Duration = Duration::from_secs(300);

/// After this value is dropped, the session ends with its last connection.
#[derive(Debug)]
pub(super) struct Session {
    requests: SendRequest<Bytes>,
    pub(super) server: VerifiedPeer,
    pub(super) gateway: GatewayId,
    /// The certificate that the other gateway knows. A new one needs a new session.
    identity: Option<Arc<Identity>>,
    pub(super) load: Arc<SessionLoad>,
    pub(super) began_at: Instant,
    is_stalled: watch::Sender<bool>,
}

impl Session {
    /// Starts HTTP/2, without waiting for the peer. The session holds `permit` until it ends.
    pub(super) async fn start(
        pool: &Arc<Pool>,
        (mut stream, server): (PeerStream, VerifiedPeer),
        identity: Option<Arc<Identity>>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> io::Result<Arc<Self>> {
        let activity = stream.get_mut().0.get_mut().begin_session();
        stream.get_mut().1.set_buffer_limit(SEND_BUFFER);
        let window = buffers::pressure().window();
        let (requests, mut connection) = client_options()
            .initial_window_size(window)
            .handshake(BatchedIo::new(stream))
            .await
            .map_err(io::Error::other)?;

        let pings = connection.ping_pong().expect("the connection is new");
        let load = Arc::default();
        let path = Arc::clone(&pool.path);
        let windows = pool.context.windows.clone();
        let monitor = Monitor::start(pings, activity, path, Arc::clone(&load), windows, window);

        let gateway = GatewayId(
            BuildHasherDefault::<DefaultHasher>::new().hash_one(server.serial.to_string()),
        );
        let began_at = Instant::now();
        let is_stalled = watch::Sender::new(false);

        let session = Arc::new(Self {
            requests,
            server,
            gateway,
            identity,
            load,
            began_at,
            is_stalled,
        });

        let owner = Owner {
            pool: Arc::downgrade(pool),
            session: Arc::downgrade(&session),
            _permit: permit,
        };

        pool.context
            .tasks
            .spawn("session", run(Box::new(connection), monitor, owner));
        Ok(session)
    }

    /// Whether both certificates are still right for new connections.
    pub(super) fn is_current(&self, credentials: Credentials<'_>) -> bool {
        credentials.identity.get().as_ref().map(Arc::as_ptr)
            == self.identity.as_ref().map(Arc::as_ptr)
            && credentials.bundles.load().still_trusts(&self.server)
    }

    pub(super) fn candidate(&self, now: Instant) -> Candidate {
        Candidate {
            gateway: self.gateway,
            connections: self.load.connections(),
            is_stalled: self.is_stalled(),
            is_recent: now - self.began_at < RECENT,
        }
    }

    pub(super) fn is_stalled(&self) -> bool {
        *self.is_stalled.borrow()
    }

    pub(super) async fn stalled(&self) {
        let _sender_is_in_self = self
            .is_stalled
            .subscribe()
            .wait_for(|is_stalled| *is_stalled)
            .await
            .is_ok();
    }

    /// Opens a stream, and waits for the response.
    pub(super) async fn send(
        &self,
        request: Request<()>,
        lease: Lease,
    ) -> Result<(response::Parts, TunnelStream), h2::Error> {
        let (response, to_server) = self
            .requests
            .clone()
            .ready()
            .await?
            .send_request(request, false)?;

        let (response, from_server) = response.await?.into_parts();
        Ok((
            response,
            TunnelStream::new(to_server, from_server).with_lease(lease),
        ))
    }
}

/// Weak, because a session outlasts its place in the pool.
struct Owner {
    pool: Weak<Pool>,
    session: Weak<Session>,
    _permit: Option<OwnedSemaphorePermit>,
}

/// Runs a session. Dropping `connection` resets the remaining streams.
async fn run(
    mut connection: Box<Connection<BatchedIo<PeerStream>>>,
    mut monitor: Monitor,
    owner: Owner,
) {
    let is_dead = poll_fn(|cx| {
        if let Poll::Ready(result) = Pin::new(&mut *connection).poll(cx) {
            tracing::debug!(
                error = result.err().map(display),
                "session with a gateway ended"
            );
            return Poll::Ready(false);
        }

        loop {
            match ready!(monitor.poll(cx, |size| connection.set_initial_window_size(size))) {
                Liveness::Dead => return Poll::Ready(true),
                liveness => owner.update(liveness == Liveness::Stalled),
            }
        }
    })
    .await;

    let Some(pool) = owner.pool.upgrade() else {
        return;
    };

    if is_dead {
        pool.record_dead_session();
    }

    if let Some(session) = owner.session.upgrade() {
        pool.remove(&session);
    }
}

impl Owner {
    fn update(&self, is_stalled: bool) {
        let (Some(pool), Some(session)) = (self.pool.upgrade(), self.session.upgrade()) else {
            return;
        };

        if session
            .is_stalled
            .send_if_modified(|state| std::mem::replace(state, is_stalled) != is_stalled)
        {
            pool.changed.notify_waiters();
        }

        pool.retire_if_due(&session);
    }
}
