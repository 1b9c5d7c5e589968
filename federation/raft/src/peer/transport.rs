//! The interface that carries calls between servers.

use std::error::Error;
use std::fmt::Debug;
use std::time::Duration;

use federation_model::ServerId;
use futures::future::BoxFuture;

use crate::types::Member;

/// A call from one server to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rpc {
    /// Appends log entries.
    Append,
    /// An append that only carries a vote, and must not wait behind entries.
    Heartbeat,
    /// Requests a vote.
    Vote,
    /// Sends a part of a snapshot.
    Install,
    /// Forwards commands to the leader.
    Propose,
    /// Asks for the server's state and the members it knows.
    ServerInfo,
    /// Asks the leader to change the members or the leader.
    Membership,
    /// Asks a server to start an election, because the leader has stepped down for it.
    TakeOver,
    /// Passes current data that is not replicated.
    Share,
}

/// Carries calls between servers. Servers use gRPC over mTLS; a simulation brings its own
/// transport.
pub trait Transport: Debug + Send + Sync {
    /// Calls `target` at `address` and waits for the response, for at most `timeout`. After an
    /// error, the call may have arrived once, several times or not at all, and may still arrive
    /// later.
    fn call<'a>(
        &'a self,
        target: ServerId,
        address: Option<&'a Member>,
        rpc: Rpc,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<u8>, TransportError>>;
}

/// Why a call had no response.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The timeout has passed.
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    /// The server cannot be reached, or refuses the call.
    #[error(transparent)]
    Failed(Box<dyn Error + Send + Sync>),
}
