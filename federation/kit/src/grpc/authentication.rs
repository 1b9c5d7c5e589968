//! Limits for clients without a certificate, which authenticate in a request or not at all.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::connection_limit::{Activity, BusyGuard, ConnectionLimit, Slot, Source};

/// The usual time to begin authentication. Clients send their first request with the end of the TLS
/// handshake.
pub const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// What a listener reads from a connection before its authentication, in bytes.
const READ_BUDGET: u64 = 64 * 1024;

/// Limits for the connections without a client certificate. The two limits are separate, so an
/// unauthenticated connection never displaces an authenticated connection.
#[derive(Debug, Clone)]
pub struct ClientLimits {
    timeout: Duration,
    pub(super) read_budget: Option<u64>,
    unauthenticated: ConnectionLimit<Source>,
    authenticated: ConnectionLimit<String>,
}

/// Reports the authentication of a connection to its listener. Has no effect without
/// [`ClientLimits`].
#[derive(Debug, Clone, Default)]
pub struct Authentication {
    activity: Activity,
    owner: Option<mpsc::Sender<String>>,
}

/// Decides when the listener closes a connection. The default never closes it.
#[derive(Default)]
pub(super) enum Expiry {
    #[default]
    Never,
    /// Completes with the reason.
    Pending(BoxFuture<'static, &'static str>),
    Expired(&'static str),
}

impl ClientLimits {
    /// Admits `max` unauthenticated connections, reads at most 64 KiB from each, and closes each
    /// after `timeout`. No connection can authenticate.
    #[must_use]
    pub fn unauthenticated(max: usize, timeout: Duration) -> Self {
        Self {
            timeout,
            read_budget: Some(READ_BUDGET),
            unauthenticated: ConnectionLimit::new(max),
            authenticated: ConnectionLimit::new(0),
        }
    }

    /// Also admits `max` authenticated connections, without a timeout.
    #[must_use]
    pub fn authenticated(self, max: usize) -> Self {
        Self {
            authenticated: ConnectionLimit::new(max),
            ..self
        }
    }

    /// Reads requests of any size from unauthenticated connections. Only for ports inside a
    /// cluster.
    #[must_use]
    pub fn without_read_budget(self) -> Self {
        Self {
            read_budget: None,
            ..self
        }
    }

    /// `None` if there is no room for the connection.
    pub(super) fn admit(&self, peer: SocketAddr) -> Option<(Authentication, Expiry)> {
        let slot = self.unauthenticated.admit(peer.into())?;
        let (sender, owner) = mpsc::channel(1);
        let authentication = Authentication {
            activity: slot.activity().clone(),
            owner: Some(sender),
        };

        let expiry = self.clone().expire(slot, owner).inspect(move |reason| {
            tracing::debug!(%peer, reason, "closing a connection");
        });
        Some((authentication, Expiry::Pending(expiry.boxed())))
    }

    async fn expire(self, slot: Slot<Source>, mut owner: mpsc::Receiver<String>) -> &'static str {
        let timeout = async {
            // In two steps, so that a process that was paused has time to read the waiting request.
            sleep(self.timeout / 2).await;
            sleep(self.timeout / 2).await;
            slot.activity().wait_idle().await;
        };

        let name = tokio::select! {
            biased;
            Some(name) = owner.recv() => name,
            () = slot.evicted() => return "too many unauthenticated connections",
            () = timeout => return "the client did not authenticate in time",
        };

        drop((slot, owner));
        if let Some(slot) = self.authenticated.admit(name) {
            let _busy = slot.activity().begin();
            slot.evicted().await;
        }

        "too many authenticated connections"
    }
}

impl Authentication {
    /// Keeps the connection open while the server verifies credentials, if that begins before the
    /// timeout.
    pub fn begin(&self) -> BusyGuard {
        self.activity.begin()
    }

    /// Whether the connection still has a slot for unauthenticated connections.
    pub(super) fn is_pending(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| !owner.is_closed())
    }

    /// Counts the connection as authenticated, in the share of `owner`. Only the first call has an
    /// effect.
    pub fn confirm(&self, owner: &str) {
        if let Some(sender) = &self.owner
            && let Ok(permit) = sender.try_reserve()
        {
            permit.send(owner.to_owned());
        }
    }
}

impl Expiry {
    /// Fails if the connection must end. Otherwise wakes the task when it must.
    pub(super) fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Self::Pending(expiry) = self
            && let Poll::Ready(reason) = expiry.poll_unpin(cx)
        {
            *self = Self::Expired(reason);
        }

        match self {
            Self::Expired(reason) => Err(io::Error::new(io::ErrorKind::ConnectionAborted, *reason)),
            Self::Never | Self::Pending(_) => Ok(()),
        }
    }
}

impl fmt::Debug for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Expiry").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::time::advance;

    use super::*;

    fn connect(limits: &ClientLimits) -> (Authentication, Expiry) {
        let (authentication, mut expiry) = limits.admit(([192, 0, 2, 1], 1).into()).unwrap();
        assert!(is_open(&mut expiry));
        (authentication, expiry)
    }

    fn is_open(expiry: &mut Expiry) -> bool {
        expiry
            .check(&mut Context::from_waker(Waker::noop()))
            .is_ok()
    }

    async fn is_open_after_timeout(expiry: &mut Expiry) -> bool {
        for _ in 0..2 {
            is_open(expiry);
            advance(AUTHENTICATION_TIMEOUT).await;
        }
        is_open(expiry)
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_waits_only_for_verifications_that_began_before_it() {
        let (authentication, mut expiry) =
            connect(&ClientLimits::unauthenticated(1, AUTHENTICATION_TIMEOUT));
        let slow = authentication.begin();
        assert!(is_open_after_timeout(&mut expiry).await);
        let _late = authentication.begin();
        drop(slow);
        assert!(!is_open(&mut expiry));
    }

    #[tokio::test(start_paused = true)]
    async fn pause_of_the_process_closes_no_connection() {
        let (_, mut expiry) = connect(&ClientLimits::unauthenticated(1, AUTHENTICATION_TIMEOUT));
        advance(AUTHENTICATION_TIMEOUT * 10).await;
        assert!(is_open(&mut expiry));
    }

    #[tokio::test(start_paused = true)]
    async fn unauthenticated_connections_displace_only_each_other() {
        let limits = ClientLimits::unauthenticated(1, AUTHENTICATION_TIMEOUT).authenticated(1);
        let (authentication, mut authenticated) = connect(&limits);
        authentication.confirm("demo");

        let [(_, mut first), (_, mut second)] = [connect(&limits), connect(&limits)];
        assert_eq!(
            [&mut authenticated, &mut first, &mut second].map(is_open),
            [true, false, true]
        );
        assert!(is_open_after_timeout(&mut authenticated).await);
        assert!(!is_open_after_timeout(&mut second).await);
    }

    #[tokio::test]
    async fn one_owner_cannot_take_all_authenticated_connections() {
        let limits = ClientLimits::unauthenticated(1, AUTHENTICATION_TIMEOUT).authenticated(2);
        let mut connections = ["many", "many", "many", "other"].map(|owner| {
            let (authentication, mut expiry) = connect(&limits);
            authentication.confirm(owner);
            is_open(&mut expiry);
            expiry
        });

        assert_eq!(
            connections.each_mut().map(is_open),
            [false, true, false, true]
        );
    }
}
