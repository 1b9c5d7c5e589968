//! Calls to the other servers: those of openraft, and requests to the leader.
//!
//! Callers pass the timeout for a LAN. Each call adds the time for its link and its size.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use federation_kit::long_link::{MAX_ROUND_TRIP, stall_time, transfer_time};
use federation_model::ServerId;
use openraft::RPCTypes;
use openraft::error::{
    Infallible, InstallSnapshotError, RPCError, RaftError, RemoteError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{AppendEntriesResponse, InstallSnapshotResponse, VoteResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::round_trips::RoundTrips;
use super::transport::{Rpc, Transport, TransportError};
use super::unreachable::UnreachablePeers;
use super::wire::{
    AppendRequest, AppendResult, InfoRequest, InstallRequest, MembershipRequest, MembershipResult,
    ProposeRequest, ProposeResult, ServerInfo, TakeOverRequest, TakeOverResponse, VoteRequest,
    vote_only,
};
use crate::store::codec::{CodecError, decode, encode};
use crate::store::durable::DurabilityWatch;
use crate::types::{Member, MemberRecord, Raft, TypeConfig, Vote};

/// Pause before openraft tries an unreachable server again.
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// How long a server may take to answer, including a write to its disk.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a server may take for a part of a snapshot. It installs the snapshot before it answers
/// the last part.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a call to another server failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("request cannot be encoded")]
    Encode(#[source] CodecError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("response cannot be decoded")]
    Decode(#[source] CodecError),
    #[error("this server is no longer the leader")]
    NotLeader,
}

/// Creates a [`RaftPeerClient`] for each server to call. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) me: ServerId,
    /// The configured addresses. They replace those of the initial members, but not those of
    /// members added later.
    configured: Arc<BTreeMap<ServerId, Member>>,
    transport: Arc<dyn Transport>,
    /// The durability of this server's log.
    pub(crate) durability: DurabilityWatch,
    /// Set once Raft runs.
    raft: Arc<OnceLock<Raft>>,
    pub(crate) unreachable: Arc<UnreachablePeers>,
    pub(crate) round_trips: Arc<RoundTrips>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = RaftPeerClient;

    async fn new_client(&mut self, target: u64, node: &MemberRecord) -> RaftPeerClient {
        self.peer(ServerId(target), Some(node))
    }
}

impl Network {
    pub(crate) fn new(
        me: ServerId,
        configured: BTreeMap<ServerId, Member>,
        transport: Arc<dyn Transport>,
        durability: DurabilityWatch,
    ) -> Self {
        Self {
            me,
            configured: Arc::new(configured),
            transport,
            durability,
            raft: Arc::default(),
            unreachable: Arc::default(),
            round_trips: Arc::default(),
        }
    }

    /// Sets the Raft instance that makes the calls.
    pub(crate) fn set_raft(&self, raft: Raft) {
        // Called only once, at the start of the server.
        let _ = self.raft.set(raft);
    }

    /// Makes this leader step down before its replication learns of the `higher` vote. openraft 0.9
    /// ends a replication that receives a higher vote. A leader that starts a snapshot for it at
    /// the same moment takes that for a storage error and stops for good (`Command::Replicate`).
    async fn step_down_for(&self, higher: Vote) {
        let Some(raft) = self.raft.get() else { return };
        if let Err(error) = raft.append_entries(vote_only(higher)).await {
            tracing::debug!(%error, "raft has stopped before it could step down");
        }
    }

    /// Waits until this server has a later vote than `vote`, or has stopped.
    async fn superseded(&self, vote: Vote) {
        let Some(raft) = self.raft.get() else {
            return std::future::pending().await;
        };
        let _ = raft
            .server_metrics()
            .wait_for(|seen| seen.vote > vote)
            .await;
    }

    /// The round trips to the servers that answer.
    pub(crate) fn measured_round_trips(&self) -> BTreeMap<ServerId, Duration> {
        let mut round_trips = self.round_trips.shortest();
        let unreachable = self.unreachable.servers();
        round_trips.retain(|server, _| !unreachable.contains(server));
        round_trips
    }

    /// The configured members, including this server.
    pub(crate) fn configured(&self) -> &BTreeMap<ServerId, Member> {
        &self.configured
    }

    /// The addresses of a member.
    pub(crate) fn member(&self, id: ServerId, record: &MemberRecord) -> Member {
        record.member(self.configured.get(&id))
    }

    fn peer(&self, target: ServerId, record: Option<&MemberRecord>) -> RaftPeerClient {
        let address = record
            .map(|record| self.member(target, record))
            .or_else(|| self.configured.get(&target).cloned());
        RaftPeerClient {
            target,
            address,
            network: self.clone(),
        }
    }

    /// Forwards commands to `leader`. Here and below, the configured address is used if `record` is
    /// missing.
    pub(crate) async fn forward(
        &self,
        leader: ServerId,
        record: Option<&MemberRecord>,
        request: ProposeRequest,
        timeout: Duration,
    ) -> Result<ProposeResult, CallError> {
        self.peer(leader, record)
            .call(Rpc::Propose, &request, timeout)
            .await
    }

    /// Asks a server for its state, and measures the round trip.
    pub(crate) async fn server_info(
        &self,
        target: ServerId,
        record: Option<&MemberRecord>,
        timeout: Duration,
    ) -> Result<ServerInfo, CallError> {
        let started = Instant::now();
        let info: ServerInfo = self
            .peer(target, record)
            .call(Rpc::ServerInfo, &InfoRequest {}, timeout)
            .await?;

        self.round_trips.record(
            target,
            started.elapsed().saturating_sub(info.view.handling_time),
        );
        Ok(info)
    }

    /// Asks `leader` to change the members or the leader.
    pub(crate) async fn change_members(
        &self,
        leader: ServerId,
        record: Option<&MemberRecord>,
        request: &MembershipRequest,
        timeout: Duration,
    ) -> Result<MembershipResult, CallError> {
        self.peer(leader, record)
            .call(Rpc::Membership, request, timeout)
            .await
    }

    /// Passes data to a member that is not replicated.
    pub(crate) async fn share(
        &self,
        target: ServerId,
        record: Option<&MemberRecord>,
        message: Vec<u8>,
        timeout: Duration,
    ) -> Result<(), CallError> {
        self.peer(target, record)
            .send(Rpc::Share, message, timeout)
            .await
            .map(drop)
    }

    /// Sends `vote` to a member, and returns whether it has accepted the vote.
    pub(crate) async fn heartbeat(
        &self,
        target: ServerId,
        record: Option<&MemberRecord>,
        vote: Vote,
    ) -> bool {
        let response: Result<AppendResult, _> = self
            .peer(target, record)
            .call(Rpc::Heartbeat, &vote_only(vote), CALL_TIMEOUT)
            .await;
        // A server compares the logs only after it has accepted the vote.
        matches!(response, Ok(Ok(AppendEntriesResponse::Conflict)))
    }

    /// Asks a member to start an election.
    pub(crate) async fn take_over(
        &self,
        target: ServerId,
        record: Option<&MemberRecord>,
        request: &TakeOverRequest,
        timeout: Duration,
    ) -> Result<TakeOverResponse, CallError> {
        self.peer(target, record)
            .call(Rpc::TakeOver, request, timeout)
            .await
    }
}

/// Another server.
#[derive(Clone)]
pub(crate) struct RaftPeerClient {
    target: ServerId,
    address: Option<Member>,
    network: Network,
}

impl RaftPeerClient {
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        rpc: Rpc,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, CallError> {
        let payload = encode(request).map_err(CallError::Encode)?;
        decode(&self.send(rpc, payload, timeout).await?).map_err(CallError::Decode)
    }

    async fn send(
        &self,
        rpc: Rpc,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, CallError> {
        let Network {
            transport,
            round_trips,
            ..
        } = &self.network;

        // A short link can have little bandwidth too.
        let timeout = timeout
            + stall_time(round_trips.for_call(self.target))
            + transfer_time(MAX_ROUND_TRIP, payload.len());
        let response = transport
            .call(self.target, self.address.as_ref(), rpc, payload, timeout)
            .await;

        if matches!(response, Err(TransportError::Timeout(_))) {
            round_trips.record_timeout(self.target);
        }

        // A server with a full disk accepts heartbeats, but no entries.
        if rpc != Rpc::Heartbeat {
            let error = response.as_ref().err();
            self.network
                .unreachable
                .record(self.target, error.map(|error| error as _));
        }

        Ok(response?)
    }

    /// Makes a call for openraft. All errors except timeouts become `Unreachable`, because openraft
    /// would repeat other failed calls without a pause.
    async fn raft_call<
        Q: Serialize,
        A: DeserializeOwned,
        E: std::error::Error + DeserializeOwned,
    >(
        &self,
        rpc: Rpc,
        action: RPCTypes,
        request: &Q,
        timeout: Duration,
    ) -> RaftResult<A, E> {
        let response: Result<Result<A, RaftError<u64, E>>, CallError> =
            self.call(rpc, request, timeout).await;

        match response {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(remote)) => Err(RPCError::RemoteError(RemoteError::new(
                self.target.0,
                remote,
            ))),
            Err(CallError::Transport(TransportError::Timeout(timeout))) => {
                let id = self.network.me.0;
                let target = self.target.0;
                Err(RPCError::Timeout(Timeout {
                    action,
                    id,
                    target,
                    timeout,
                }))
            }
            Err(error) => Err(RPCError::Unreachable(Unreachable::new(&error))),
        }
    }
}

type RaftResult<A, E = Infallible> = Result<A, RPCError<u64, MemberRecord, RaftError<u64, E>>>;

impl RaftNetwork<TypeConfig> for RaftPeerClient {
    /// Waits until the committed entries are on this server's disk, before followers learn that
    /// they are committed.
    async fn append_entries(
        &mut self,
        request: AppendRequest,
        _: RPCOption,
    ) -> RaftResult<AppendEntriesResponse<u64>> {
        if let Some(committed) = request.leader_commit {
            let durable = self.network.durability.wait_for(committed.index).await;
            durable.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
        }

        let response = tokio::select! {
            biased;
            response = self.raft_call(Rpc::Append, RPCTypes::AppendEntries, &request, CALL_TIMEOUT) => response?,
            // openraft does not cancel the call, and its task keeps the data directory open.
            () = self.network.superseded(request.vote) => {
                return Err(RPCError::Unreachable(Unreachable::new(&CallError::NotLeader)));
            }
        };

        match response {
            AppendEntriesResponse::HigherVote(higher) => {
                self.network.step_down_for(higher).await;
                Ok(AppendEntriesResponse::HigherVote(higher))
            }
            response => Ok(response),
        }
    }

    async fn vote(&mut self, request: VoteRequest, _: RPCOption) -> RaftResult<VoteResponse<u64>> {
        self.raft_call(Rpc::Vote, RPCTypes::Vote, &request, CALL_TIMEOUT)
            .await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallRequest,
        _: RPCOption,
    ) -> RaftResult<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        let response: RaftResult<InstallSnapshotResponse<u64>, _> = self
            .raft_call(
                Rpc::Install,
                RPCTypes::InstallSnapshot,
                &request,
                INSTALL_TIMEOUT,
            )
            .await;

        if let Ok(InstallSnapshotResponse { vote }) = &response
            && *vote > request.vote
        {
            self.network.step_down_for(*vote).await;
        }

        response
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(RETRY_PAUSE))
    }
}
