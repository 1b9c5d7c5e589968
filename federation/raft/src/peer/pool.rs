//! Connections to the other servers. Each kind of large message has its own, because it can occupy
//! a long link for many seconds, and all later bytes of a TCP connection wait behind it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::error::Error;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_api::raft::RaftMessage;
use federation_api::raft::raft_client::RaftClient;
use federation_kit::grpc::{ChannelTimeouts, connect_tls_with};
use federation_model::release::UPGRADE_FIRST;
use federation_model::{ServerId, TrustDomain};
use federation_trust::authorize::AllowOnly;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{SharedBundles, SharedIdentity, TrustError, infra};
use futures::FutureExt;
use futures::future::BoxFuture;
use rustls::pki_types::ServerName;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::MAX_PEER_MESSAGE_BYTES;
use super::transport::{Rpc, Transport, TransportError};
use crate::types::Member;

/// What a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    Control,
    Log,
    Snapshots,
    Proposals,
    SharedData,
}

impl From<Rpc> for Purpose {
    fn from(rpc: Rpc) -> Self {
        match rpc {
            Rpc::Heartbeat | Rpc::Vote | Rpc::ServerInfo | Rpc::Membership | Rpc::TakeOver => {
                Self::Control
            }
            Rpc::Append => Self::Log,
            Rpc::Install => Self::Snapshots,
            Rpc::Propose => Self::Proposals,
            Rpc::Share => Self::SharedData,
        }
    }
}

#[derive(Debug)]
struct Connection {
    address: String,
    client: RaftClient<Channel>,
    /// When it was created or last carried a response.
    active_at: Instant,
}

/// The connections of this server.
#[derive(Debug)]
pub(crate) struct PeerConnections {
    clusterset: TrustDomain,
    identity: SharedIdentity,
    bundles: SharedBundles,
    open: Mutex<BTreeMap<(ServerId, Purpose), Connection>>,
}

impl PeerConnections {
    pub(crate) fn new(
        clusterset: TrustDomain,
        identity: SharedIdentity,
        bundles: SharedBundles,
    ) -> Self {
        Self {
            clusterset,
            identity,
            bundles,
            open: Mutex::default(),
        }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<(ServerId, Purpose), Connection>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the client for `target`, which connects on its first call.
    fn client(
        &self,
        target: ServerId,
        address: Option<&Member>,
        purpose: Purpose,
    ) -> Result<RaftClient<Channel>, ConnectError> {
        let member = address.ok_or(ConnectError::UnknownAddress(target))?;
        let mut open = self.open();
        if let Some(connection) = open.get(&(target, purpose))
            && connection.address == member.raft
        {
            return Ok(connection.client.clone());
        }

        let config = client_config(ClientTls {
            identity: Some(self.identity.clone()),
            server: ServerAuth::Bundles {
                bundles: self.bundles.clone(),
                authorize: Arc::new(AllowOnly(infra::server_id(&self.clusterset, target))),
            },
            alpn: vec![b"h2".to_vec()],
        })
        .map_err(ConnectError::Tls)?;

        // No SNI: servers are verified by their SPIFFE id, not by name.
        let name = ServerName::from(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let channel = connect_tls_with(
            ChannelTimeouts::LONG_LINK,
            member.raft.as_str(),
            config,
            name,
        );

        let client = RaftClient::new(channel)
            .max_decoding_message_size(MAX_PEER_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_PEER_MESSAGE_BYTES);

        let connection = Connection {
            address: member.raft.clone(),
            client: client.clone(),
            active_at: Instant::now(),
        };

        open.insert((target, purpose), connection);
        Ok(client)
    }

    async fn send(
        &self,
        target: ServerId,
        address: Option<&Member>,
        rpc: Rpc,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let purpose = Purpose::from(rpc);
        let client = self
            .client(target, address, purpose)
            .map_err(|error| TransportError::Failed(Box::new(error)))?;
        let request = Request::new(RaftMessage { payload });
        let started = Instant::now();
        let response = tokio::time::timeout(timeout, call_method(client, rpc, request)).await;

        let is_denied =
            matches!(&response, Ok(Err(status)) if status.code() == Code::PermissionDenied);

        if let Entry::Occupied(mut connection) = self.open().entry((target, purpose)) {
            if is_denied {
                // The connection can have an earlier certificate, whose intermediate CA is revoked.
                connection.remove();
            } else if response.is_ok() {
                connection.get_mut().active_at = Instant::now();
            } else if connection.get().active_at <= started {
                // A NAT or load balancer may have dropped the connection. Its running calls
                // continue.
                connection.remove();
            }
        }

        match response {
            Ok(Ok(response)) => Ok(response.into_inner().payload),
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                let cause = CallFailed(format!("the server lacks this call; {UPGRADE_FIRST}"));
                Err(TransportError::Failed(Box::new(cause)))
            }
            Ok(Err(status)) => Err(TransportError::Failed(Box::new(CallFailed::from(&status)))),
            Err(_) => Err(TransportError::Timeout(timeout)),
        }
    }
}

impl Transport for PeerConnections {
    fn call<'a>(
        &'a self,
        target: ServerId,
        address: Option<&'a Member>,
        rpc: Rpc,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, TransportError>> {
        self.send(target, address, rpc, payload, timeout).boxed()
    }
}

async fn call_method(
    mut client: RaftClient<Channel>,
    rpc: Rpc,
    request: Request<RaftMessage>,
) -> Result<Response<RaftMessage>, Status> {
    match rpc {
        Rpc::Append | Rpc::Heartbeat => client.append_entries(request).await,
        Rpc::Vote => client.vote(request).await,
        Rpc::Install => client.install_snapshot(request).await,
        Rpc::Propose => client.propose(request).await,
        Rpc::ServerInfo => client.about(request).await,
        Rpc::Membership => client.manage(request).await,
        Rpc::TakeOver => client.take_over(request).await,
        Rpc::Share => client.share(request).await,
    }
}

/// The server could not be reached, or returned an error. Operators read this text, so it is only
/// the last cause.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct CallFailed(String);

impl From<&Status> for CallFailed {
    fn from(status: &Status) -> Self {
        let mut last: &dyn Error = status;
        while let Some(cause) = last.source() {
            last = cause;
        }

        let text = if status.source().is_some() {
            last.to_string()
        } else {
            status.message().to_owned()
        };

        // "Connection refused (os error 111)": the number says nothing more.
        Self(
            text.split(" (os error")
                .next()
                .unwrap_or_default()
                .to_owned(),
        )
    }
}

/// Why a server cannot be called.
#[derive(Debug, thiserror::Error)]
enum ConnectError {
    /// The server is neither configured nor a known member.
    #[error("server {0} has no known address")]
    UnknownAddress(ServerId),
    /// The TLS configuration is invalid.
    #[error("tls cannot be configured for connections to other servers")]
    Tls(#[source] TrustError),
}
