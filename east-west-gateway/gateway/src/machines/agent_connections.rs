//! Limits and forwards the connections of virtual machines to the agent.
//!
//! The gateway cannot authenticate them. The agent closes a connection that does not authenticate,
//! so the gateway counts an old connection as authenticated.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use federation_kit::connection_limit::{ConnectionLimit, Source};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Maximum number of new connections.
const MAX_CONNECTIONS: usize = 1_024;
/// Maximum number of authenticated connections. It is eight times the limit of an agent, because
/// only the agent has a share for each namespace.
const MAX_AUTHENTICATED: usize = 16_384;
/// The age of an authenticated connection. Exceeds the agent's timeouts for TLS and authentication
/// plus [`WRITE_TIMEOUT`].
const AUTHENTICATED_AGE: Duration = Duration::from_secs(60);
/// How long a machine may block a write. The agent's HTTP/2 pings time out sooner.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 8 * 1024;

/// The limits. New connections never displace authenticated connections.
#[derive(Debug)]
pub(super) struct AgentConnections {
    new: ConnectionLimit<Source>,
    authenticated: Semaphore,
}

impl AgentConnections {
    pub(super) fn new() -> Self {
        Self {
            new: ConnectionLimit::new(MAX_CONNECTIONS),
            authenticated: Semaphore::new(MAX_AUTHENTICATED),
        }
    }

    /// `None` if there is no room. The future holds the slot of the connection, and completes when
    /// the connection must end.
    pub(super) fn admit(&self, client: SocketAddr) -> Option<impl Future<Output = ()>> {
        if self.authenticated.available_permits() == 0 {
            return None;
        }

        let slot = self.new.admit(client.into())?;
        let busy = slot.activity().begin();
        Some(async move {
            let is_evicted = timeout(AUTHENTICATED_AGE, slot.evicted()).await.is_ok();
            drop((slot, busy));
            if !is_evicted && let Ok(_permit) = self.authenticated.try_acquire() {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// Copies in both directions until the agent closes. A client cannot keep the connection half-open.
pub(super) async fn forward(
    machine: impl AsyncRead + AsyncWrite,
    agent: impl AsyncRead + AsyncWrite,
) -> io::Result<()> {
    let (mut from_machine, mut to_machine) = split(machine);
    let (mut from_agent, mut to_agent) = split(agent);
    let requests = async {
        // After an error, the agent also closes.
        let _ended = tokio::io::copy(&mut from_machine, &mut to_agent).await;
        let _ended = to_agent.shutdown().await;
        std::future::pending().await
    };

    let responses = async {
        let mut buffer = Vec::with_capacity(BUFFER_BYTES);
        while from_agent.read_buf(&mut buffer).await? > 0 {
            timeout(WRITE_TIMEOUT, to_machine.write_all(&buffer)).await??;
            buffer.clear();
        }
        Ok(())
    };

    tokio::select! {
        result = requests => result,
        result = responses => result,
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::duplex;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn flood_from_one_address_displaces_no_machine() {
        let connections = AgentConnections::new();
        let admit = |host: u8| {
            connections
                .admit(([192, 0, 2, host], 1).into())
                .map(Box::pin)
        };
        let mut authenticated = admit(1).unwrap();
        assert!(
            timeout(AUTHENTICATED_AGE * 2, &mut authenticated)
                .await
                .is_err()
        );

        let mut flood: Vec<_> = std::iter::from_fn(|| admit(1)).collect();
        assert_eq!(flood.len(), MAX_CONNECTIONS);
        let mut other = admit(2).unwrap();
        assert!(admit(1).is_none());
        let ended =
            [&mut flood[0], &mut other, &mut authenticated].map(|end| end.now_or_never().is_some());
        assert_eq!(ended, [true, false, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_ends_with_the_agent_although_the_client_stays() {
        for (response, is_complete) in [("short", true), ("longer than the client's buffer", false)]
        {
            let (mut client, machine) = duplex(8);
            let (agent, mut server) = duplex(64);
            client.write_all(b"?").await.unwrap();

            let respond = async move {
                assert_eq!(server.read_u8().await.unwrap(), b'?');
                server.write_all(response.as_bytes()).await.unwrap();
            };
            let (result, ()) =
                tokio::join!(timeout(AUTHENTICATED_AGE, forward(machine, agent)), respond);
            assert_eq!(result.unwrap().is_ok(), is_complete);

            let mut received = String::new();
            client.read_to_string(&mut received).await.unwrap();
            assert_eq!(received == response, is_complete);
        }
    }
}
