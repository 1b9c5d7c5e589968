//! Connects the virtual machines of this cluster to the agent, and to the endpoints of Services, to
//! which they have no route.

mod agent_connections;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use agent_api::MAX_LOCAL_MESSAGE_BYTES;
use agent_api::node::machine_directory_client::MachineDirectoryClient;
use agent_api::node::{Machines, MachinesRequest};
use agent_data_plane::machine::hash;
use east_west_gateway_data_path::agent::AgentChannel;
use east_west_gateway_data_path::dial::{FirstData, set_socket_options};
use east_west_gateway_data_path::machine_tunnel::TunnelRequest;
use east_west_gateway_data_path::preamble;
use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::forwarded_handshake::{ForwardedHandshake, Phase};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::agent_connections::AgentConnections;
use crate::applied_config::AppliedConfig;
use crate::listen::hello;
use crate::listen::ingress::{self, refusal};
use crate::metrics::{Direction, Mode};
use crate::proxy_state::ProxyState;
use crate::relay;
use crate::tls::{InboundConnection, RequestedAccess};
use crate::tracker::ConnectionKind;
use crate::unverified::Step;

const RECONNECT_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct MachineAccess {
    agent: String,
    connections: AgentConnections,
    directory: watch::Sender<Machines>,
}

/// Keeps the list of machines current. The last one stays while the agent is unavailable.
pub(crate) async fn follow(proxy: Arc<ProxyState>, channel: AgentChannel) -> Infallible {
    let Some(access) = &proxy.machines else {
        return std::future::pending().await;
    };

    let mut client =
        MachineDirectoryClient::new(channel).max_decoding_message_size(MAX_LOCAL_MESSAGE_BYTES);
    loop {
        match client.watch(MachinesRequest {}).await {
            Ok(mut response) => {
                while let Ok(Some(machines)) = response.get_mut().message().await {
                    access.directory.send_replace(machines);
                }
            }
            Err(status) => tracing::warn!(%status, "cannot get the list of machines, retrying"),
        }

        sleep(RECONNECT_DELAY).await;
    }
}

impl MachineAccess {
    pub(crate) fn new(agent: String) -> Self {
        Self {
            agent,
            connections: AgentConnections::new(),
            directory: watch::Sender::default(),
        }
    }

    /// The agent terminates TLS, and authenticates the machine.
    pub(crate) async fn forward_to_agent(
        &self,
        proxy: &ProxyState,
        inbound: InboundConnection,
    ) -> Result<(), RefusalReason> {
        let InboundConnection {
            stream: mut machine,
            client,
            bytes,
            reservation,
            ..
        } = inbound;
        reservation.enter(&proxy.unverified, Step::Passthrough, client);
        let Ok(Ok(mut agent)) = timeout(proxy.limits.dial(), TcpStream::connect(&self.agent)).await
        else {
            return Err(RefusalReason::Unreachable);
        };
        set_socket_options(&agent);

        let limit = Duration::from_secs(proxy.limits.handshake_seconds);
        let handshake = timeout(
            limit,
            Box::pin(forward_handshake(&mut machine, &mut agent, bytes)),
        );
        handshake
            .await
            .map_err(|_| RefusalReason::SlowHandshake)?
            .ok_or(RefusalReason::HandshakeFailed)?;

        let evicted = self
            .connections
            .admit(client)
            .ok_or(RefusalReason::TooManyConnections)?;
        reservation.release();
        tokio::select! {
            // Boxed, so that other connections do not pay for its size.
            _ended = Box::pin(agent_connections::forward(machine, agent)) => Ok(()),
            () = Box::pin(evicted) => Err(RefusalReason::TooManyConnections),
            () = proxy.draining.cancelled() => Ok(()),
        }
    }

    /// Relays one connection, until the WorkloadEntry is deleted. The certificate names only a
    /// service account, so the key names the machine.
    pub(crate) async fn tunnel(
        &self,
        proxy: &ProxyState,
        applied: Arc<AppliedConfig>,
        inbound: InboundConnection,
    ) -> Result<(), RefusalReason> {
        let limit = Duration::from_secs(proxy.limits.handshake_seconds);
        let (mut client, caller) =
            ingress::verify(proxy, applied, RequestedAccess::Session, inbound).await?;
        let Ok(Ok(TunnelRequest {
            key,
            endpoint,
            is_tls,
        })) = timeout(limit, TunnelRequest::read(&mut client)).await
        else {
            return Err(RefusalReason::HandshakeFailed);
        };
        let key_hash = hash(&key);
        let address = endpoint.to_string();
        let id = caller.id.to_string();
        let mut directory = self.directory.subscribe();
        let is_denied = |all: &Machines| {
            all.machines
                .get(&key_hash)
                .is_none_or(|machine| machine.identity != id || machine.denied.contains(&address))
        };
        if is_denied(&directory.borrow()) {
            return Err(RefusalReason::PolicyDenied);
        }
        if directory
            .borrow()
            .endpoints
            .binary_search(&address)
            .is_err()
        {
            return Err(RefusalReason::NoEndpoint);
        }
        let mut tracked = proxy
            .tracker
            .register(ConnectionKind::Machine(caller.into()))
            .map_err(refusal)?;
        // A pod waits only briefly for the ClientHello of a peer, so the gateway connects when it
        // has that.
        let first = if is_tls {
            timeout(limit, hello::read(&mut client))
                .await
                .map_err(|_| RefusalReason::SlowHello)??
                .1
        } else {
            Vec::new()
        };
        let (_, mut server) = proxy
            .dial_endpoint(
                &[endpoint],
                if is_tls {
                    FirstData::Ours
                } else {
                    FirstData::Unknown
                },
            )
            .await?;
        // The relay notices if one side has disconnected.
        let _disconnected = if is_tls {
            server.write_all(&first).await
        } else {
            preamble::send_reply(&mut client, true).await
        };

        let _open = proxy
            .metrics
            .connection_opened(Direction::Ingress, Mode::Terminate);
        let bytes = proxy.metrics.bytes(Direction::Ingress);
        let set_close = |close: relay::Close, _client: &_, server: &_| close.set(server);
        let outcome = tokio::select! {
            outcome = relay::relay(&mut client, &mut server, &bytes, &proxy.relay_limits, &mut tracked, set_close) => outcome.label(),
            _ = directory.wait_for(is_denied) => "no_longer_allowed",
        };
        proxy.metrics.connection_closed(outcome);
        Ok(())
    }
}

/// Forwards TLS until the machine has sent its second flight. `None` if a side closes or is no TLS
/// peer.
async fn forward_handshake(
    machine: &mut TcpStream,
    agent: &mut TcpStream,
    hello: Vec<u8>,
) -> Option<()> {
    agent.write_all(&hello).await.ok()?;
    drop(hello);

    let mut handshake = ForwardedHandshake::default();
    let mut request = [0; 2_048];
    let mut response = [0; 2_048];
    let mut phase = Phase::Started;
    while phase == Phase::Started {
        tokio::select! {
            read = machine.read(&mut request) => {
                let data = request.get(..read.ok()?).filter(|data| !data.is_empty())?;
                phase = handshake.client_sent(data).ok()?;
                agent.write_all(data).await.ok()?;
            }
            read = agent.read(&mut response) => {
                let data = response.get(..read.ok()?).filter(|data| !data.is_empty())?;
                phase = handshake.server_sent(data).ok()?;
                machine.write_all(data).await.ok()?;
            }
        }
    }
    Some(())
}
