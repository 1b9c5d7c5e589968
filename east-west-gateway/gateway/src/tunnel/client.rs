//! Opens connections in the sessions with one address of another cluster.

mod dialer;
mod mover;
mod pool;
mod session;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use east_west_gateway_data_path::dial::{DialError, MtlsTarget};
use east_west_gateway_data_path::tunnel::{Lease, MovableStream, Mover};
use federation_trust::verify::VerifiedPeer;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::StatusCode;
use tokio::time::{Instant, sleep, timeout};

use self::mover::ClientMover;
pub use self::pool::{Pool, PoolContext, PoolStatus};
use self::session::Session;
use super::request::{ConnectRequest, MoveToken};

/// The response of another gateway to a request for a connection.
#[derive(Debug)]
pub struct Opened {
    /// The connection, in a session.
    pub stream: Result<MovableStream, NotOpened>,
    /// The gateway that has responded.
    pub server: VerifiedPeer,
}

/// Why the gateway opened no connection. It has forwarded nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotOpened {
    /// This gateway may not call the service.
    Refused,
    /// No endpoint is reachable, or the gateway has too many connections.
    Unreachable,
}

impl Pool {
    /// Opens a connection. Makes a new session if none responds.
    pub async fn open(
        self: &Arc<Self>,
        target: MtlsTarget<'_>,
        request: &ConnectRequest,
    ) -> Result<Opened, DialError> {
        // One step for a new session, and two in which the other gateway tries endpoints.
        let limit = self.step_timeout().saturating_mul(3);
        timeout(limit, self.try_sessions(target, request))
            .await
            .unwrap_or(Err(DialError::TimedOut(limit)))
    }

    /// A connection without a response has sent no data. So it can try another session when its
    /// session ends or stalls. It also tries one other gateway behind the address if its gateway is
    /// slow or reaches no endpoint, as on a node that is cut off from the pod network.
    async fn try_sessions(
        self: &Arc<Self>,
        target: MtlsTarget<'_>,
        request: &ConnectRequest,
    ) -> Result<Opened, DialError> {
        let started = Instant::now();
        let mut attempts = FuturesUnordered::new();
        let mut latest: Option<Arc<Session>> = None;
        let mut has_new_session_failed = false;

        let mut may_try_other_gateway = true;
        // Other addresses get their turn after one attempt delay, and so come first.
        let mut slow = pin!(sleep(self.path.timing().attempt_delay().saturating_mul(2)));

        loop {
            let next = async {
                if let Some(session) = &latest {
                    session.stalled().await;
                }
                self.checkout(target).await
            };

            let (session, lease) = tokio::select! {
                biased;
                Some((session, result)) = attempts.next() => match result {
                    Ok(stream) => {
                        let session: Arc<Session> = session;
                        let is_unreachable = matches!(stream, Err(NotOpened::Unreachable));
                        if is_unreachable && !attempts.is_empty() {
                            continue;
                        }

                        let mut other = None;
                        if is_unreachable && may_try_other_gateway {
                            may_try_other_gateway = false;
                            other = self.checkout_other_gateway(target, &session);
                        }

                        let Some(other) = other else {
                            self.add_spares(target);
                            let server = session.server.clone();
                            return Ok(Opened { stream, server });
                        };
                        other
                    }
                    Err(error) => {
                        self.remove(&session);

                        // All earlier sessions can have ended together, and a new one can have met
                        // a gateway that drains.
                        let is_new = session.began_at >= started;
                        if is_new && has_new_session_failed {
                            return Err(DialError::Connect(io::Error::other::<h2::Error>(error)));
                        }
                        has_new_session_failed |= is_new;

                        latest.take_if(|latest| Arc::ptr_eq(latest, &session));
                        continue;
                    }
                },
                next = next => next?,
                () = &mut slow, if may_try_other_gateway && latest.is_some() => {
                    may_try_other_gateway = false;
                    let other = latest.as_ref().and_then(|it| self.checkout_other_gateway(target, it));
                    let Some(other) = other else { continue };
                    other
                }
            };

            latest = Some(Arc::clone(&session));
            let attempt = self.connect(Arc::clone(&session), lease, request);
            attempts.push(attempt.map(|result| (session, result)));
        }
    }

    async fn connect(
        self: &Arc<Self>,
        session: Arc<Session>,
        lease: Lease,
        request: &ConnectRequest,
    ) -> Result<Result<MovableStream, NotOpened>, h2::Error> {
        let Ok(mut request) = request.to_http() else {
            return Ok(Err(NotOpened::Refused));
        };

        MoveToken::random().offer(request.headers_mut());

        let (response, stream) = session.send(request, lease).await?;
        Ok(match response.status {
            StatusCode::OK => {
                let mover =
                    |token| Box::new(ClientMover::new(self, &session, token)) as Box<dyn Mover>;
                Ok(MovableStream::new(
                    stream,
                    MoveToken::offered(&response.headers).map(mover),
                ))
            }
            StatusCode::FORBIDDEN => Err(NotOpened::Refused),
            _ => Err(NotOpened::Unreachable),
        })
    }

    fn step_timeout(&self) -> Duration {
        self.path.timing().step_timeout(self.context.dial_timeout)
    }
}
