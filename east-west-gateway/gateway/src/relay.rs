//! Copies data between client and server until one side or a limit ends the connection.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::time::Duration;

use east_west_gateway_data_path::copy::copy;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub mod flow;

pub use east_west_gateway_data_path::copy::{Close, Direction, reset};
pub use flow::{Activity, Flow};

use crate::metrics::Bytes;
use crate::tracker::{CloseReason, TrackedConnection};

/// How long a connection can continue after the drain deadline.
pub(crate) const LAST_EXCHANGE: Duration = Duration::from_secs(1);

/// Time limits of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RelayLimits {
    /// Idle timeout.
    pub idle: Duration,
    /// Maximum lifetime; `None` means unlimited.
    pub lifetime: Option<Duration>,
}

impl RelayLimits {
    /// An idle timeout that no connection reaches, and that overflows no clock.
    pub const NEVER: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);
}

/// Why a connection ended.
#[derive(Debug)]
pub enum RelayOutcome {
    /// Both sides closed it.
    Finished,
    /// The idle timeout passed.
    Idle,
    /// The maximum lifetime passed.
    Lifetime,
    /// The gateway closed it.
    Closed(CloseReason),
    /// One side failed or disconnected without a proper close.
    Failed(io::Error),
}

impl From<io::Result<()>> for RelayOutcome {
    fn from(copied: io::Result<()>) -> Self {
        copied.map_or_else(Self::Failed, |()| Self::Finished)
    }
}

impl RelayOutcome {
    /// Value for metrics and logs.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Finished => "finished",
            Self::Idle => "idle",
            Self::Lifetime => "lifetime",
            Self::Closed(reason) => reason.label(),
            Self::Failed(_) => "failed",
        }
    }
}

/// Relays between two connections. `set_close` applies to their sockets. These are reset until both
/// sides have closed properly, so that truncated data does not look complete, also if the gateway
/// is killed. TLS needs that too, because Envoy takes a FIN without `close_notify` for the end.
pub async fn relay<C, S>(
    client: &mut C,
    server: &mut S,
    bytes: &Bytes,
    limits: &RelayLimits,
    tracked: &mut TrackedConnection,
    set_close: impl Fn(Close, &C, &S),
) -> RelayOutcome
where
    C: AsyncRead + AsyncWrite + Unpin,
    S: AsyncRead + AsyncWrite + Unpin,
{
    set_close(Close::Reset, client, server);

    let activity = Activity::new(tracked);
    let (up, down) = flows(&activity, bytes);
    let outcome = {
        let copy = pin!(copy(
            client,
            server,
            move |direction, bytes| match direction {
                Direction::ToServer => up.moved(bytes),
                Direction::ToClient => down.moved(bytes),
            }
        ));
        run_with_limits(copy, &activity, limits, tracked).await
    };

    if matches!(outcome, RelayOutcome::Finished) {
        set_close(Close::Orderly, client, server);
    }

    outcome
}

/// Both directions.
pub(crate) fn flows<'a>(activity: &'a Activity, bytes: &'a Bytes) -> (Flow<'a>, Flow<'a>) {
    let flow = |bytes, direction| Flow {
        activity,
        bytes,
        direction,
    };

    (
        flow(&bytes.from_client, Direction::ToServer),
        flow(&bytes.to_client, Direction::ToClient),
    )
}

/// Runs `copy` until it ends or a limit is reached. It is a reference, because each function that
/// owns a future adds its size once more.
#[allow(
    clippy::manual_async_fn,
    reason = "an `async` function holds its arguments twice"
)]
pub(crate) fn run_with_limits(
    mut copy: Pin<&mut impl Future<Output = io::Result<()>>>,
    activity: &Activity,
    limits: &RelayLimits,
    tracked: &mut TrackedConnection,
) -> impl Future<Output = RelayOutcome> {
    async move {
        let reason = tokio::select! {
            reason = tracked.closed() => reason,
            copied = copy.as_mut() => return copied.into(),
            outcome = activity.expired(limits) => return outcome,
        };

        if reason == CloseReason::Draining {
            return Box::pin(finish_exchange(copy, activity)).await;
        }
        RelayOutcome::Closed(reason)
    }
}

/// Continues until the next response has ended. A client that reuses its connection then has no
/// open request, and is least likely to be sending one.
async fn finish_exchange(
    copy: Pin<&mut impl Future<Output = io::Result<()>>>,
    activity: &Activity,
) -> RelayOutcome {
    let answered = timeout(LAST_EXCHANGE, activity.next_response_ended());

    tokio::select! {
        copied = copy => copied.into(),
        _ = answered => RelayOutcome::Closed(CloseReason::Draining),
    }
}

/// Sets the close of both sides.
pub fn close_both(close: Close, client: &TcpStream, server: &TcpStream) {
    close.set(client);
    close.set(server);
}

#[cfg(test)]
mod tests;
