//! Decides whether this server takes part in Raft. A server with an empty data directory asks the
//! others first: it may be new, or a voter that has lost its data and must not vote again. See
//! `docs/internals/raft.md`.

mod decide;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use federation_kit::build_info;
use federation_model::ServerId;
use federation_model::command::COMMAND_SET;
use futures::future::join_all;
use openraft::error::{InitializeError, RaftError};
use tokio::sync::{Notify, watch};

use self::decide::{JoinDecision, decide};
use super::config::{RaftFailure, StartError};
use crate::peer::client::Network;
use crate::peer::wire::{GroupView, ServerInfo};
use crate::types::{Member, MemberRecord, Raft, StoreId, node_id, revision_of};

/// Timeout for the answer of another server.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between two rounds of questions.
const INTERVAL: Duration = Duration::from_millis(500);
/// Shortest pause between two rounds, even if other servers call.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
/// How long a Raft call waits for this server to become a member.
const ADMISSION_TIMEOUT: Duration = Duration::from_millis(250);

/// Whether a server takes part in Raft.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinState {
    /// It is a member of the group.
    Member,
    /// It waits to become a member.
    Waiting(WaitReason),
    /// The group knows this server with another data directory, so its data is lost. The server
    /// must be removed and added again.
    DataLost,
}

/// What a server without data waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitReason {
    /// The other servers have not answered yet.
    Discovery,
    /// This server bootstraps the group when these servers answer and are empty.
    InitialMembers(BTreeSet<ServerId>),
    /// This server bootstraps the group.
    Bootstrap(ServerId),
    /// This server is configured with different initial members.
    ConfigMismatch(ServerId),
    /// An operator must add this server to the group.
    ToBeAdded,
}

impl JoinState {
    /// The name in status pages and metrics.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Waiting(_) => "waiting",
            Self::DataLost => "data_lost",
        }
    }
}

impl fmt::Display for JoinState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member => f.write_str("takes part in Raft"),
            Self::Waiting(WaitReason::Discovery) => {
                f.write_str("asking the other servers whether a group exists")
            }
            Self::Waiting(WaitReason::InitialMembers(missing)) => {
                let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
                write!(f, "waiting for server {} to bootstrap the group with it", missing.join(", "))
            }
            Self::Waiting(WaitReason::Bootstrap(first)) => {
                write!(f, "waiting for server {first} to bootstrap the group")
            }
            Self::Waiting(WaitReason::ConfigMismatch(other)) => {
                write!(f, "server {other} lists different initial members; configure the same on all servers")
            }
            Self::Waiting(WaitReason::ToBeAdded) => {
                f.write_str("waiting to be added; run isthmus members add")
            }
            Self::DataLost => f.write_str(
                "its data is lost; run isthmus members remove for this server and then isthmus members add",
            ),
        }
    }
}

/// Holds the join state, and rejects Raft calls while this server is no member. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct JoinGate {
    store: StoreId,
    /// Empty if this server joins an existing group.
    initial_members: Arc<BTreeSet<ServerId>>,
    join_state: watch::Sender<JoinState>,
    /// Notified when another server calls, because a group may exist now.
    called: Arc<Notify>,
}

impl JoinGate {
    /// A server with data is a member at once.
    pub(super) async fn new(
        raft: &Raft,
        store: StoreId,
        initial_members: BTreeSet<ServerId>,
    ) -> Result<Self, StartError> {
        let join_state = if raft.is_initialized().await.map_err(stopped)? {
            JoinState::Member
        } else {
            JoinState::Waiting(WaitReason::Discovery)
        };

        let join_state = watch::Sender::new(join_state);
        Ok(Self {
            store,
            initial_members: Arc::new(initial_members),
            join_state,
            called: Arc::default(),
        })
    }

    /// The current state.
    pub(super) fn join_state(&self) -> watch::Receiver<JoinState> {
        self.join_state.subscribe()
    }

    /// Accepts a Raft call, or returns why this server is no member. The call also starts a new
    /// round of questions.
    pub(crate) async fn admit(&self) -> Result<(), JoinState> {
        let mut join_state = self.join_state.subscribe();
        if *join_state.borrow() == JoinState::Member {
            return Ok(());
        }

        self.called.notify_one();
        let member = join_state.wait_for(|seen| *seen == JoinState::Member);
        match tokio::time::timeout(ADMISSION_TIMEOUT, member).await {
            Ok(_) => Ok(()),
            Err(_) => Err(self.join_state.borrow().clone()),
        }
    }

    /// Describes this server to the others. `None` if Raft has stopped.
    pub(crate) async fn server_info(&self, raft: &Raft) -> Option<ServerInfo> {
        let pristine = !raft.is_initialized().await.ok()?;
        let (membership, applied) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow();
            (
                Arc::clone(&metrics.membership_config),
                revision_of(metrics.last_applied.as_ref()),
            )
        };

        Some(ServerInfo {
            store: self.store,
            pristine,
            initial_members: (*self.initial_members).clone(),
            membership_at: *membership.log_id(),
            records: membership
                .nodes()
                .map(|(id, record)| (*id, record.clone()))
                .collect(),
            applied,
            version: build_info::version().to_owned(),
            command_set: COMMAND_SET,
            view: GroupView::default(),
        })
    }

    /// Asks the other servers until this one is a member.
    pub(super) async fn join(self, raft: Raft, network: Network) -> Result<(), StartError> {
        while *self.join_state.borrow() != JoinState::Member {
            let Some(own) = self.server_info(&raft).await else {
                return Ok(());
            };

            let join_state = match decide(network.me, &own, &ask_others(&network).await) {
                JoinDecision::Bootstrap(stores) => {
                    bootstrap(&raft, network.configured(), &stores).await?;
                    JoinState::Member
                }
                JoinDecision::Enter(join_state) => join_state,
            };

            self.enter(join_state);
            tokio::time::sleep(MIN_INTERVAL).await;

            // A call of another server ends the pause.
            let _ = tokio::time::timeout(INTERVAL, self.called.notified()).await;
        }

        Ok(())
    }

    fn enter(&self, next: JoinState) {
        self.join_state.send_if_modified(|present| {
            if *present == next {
                return false;
            }

            match &next {
                JoinState::DataLost => {
                    tracing::error!(state = %next, "this server has lost its data")
                }
                JoinState::Member => tracing::info!("this server takes part in Raft"),
                JoinState::Waiting(_) => {
                    tracing::info!(state = %next, "this server is not a member yet")
                }
            }

            *present = next;
            true
        });
    }
}

async fn ask_others(network: &Network) -> BTreeMap<ServerId, ServerInfo> {
    let others = network
        .configured()
        .keys()
        .copied()
        .filter(|id| *id != network.me);

    let asked = others.map(|id| async move {
        Some((
            id,
            network.server_info(id, None, ANSWER_TIMEOUT).await.ok()?,
        ))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

async fn bootstrap(
    raft: &Raft,
    members: &BTreeMap<ServerId, Member>,
    stores: &BTreeMap<ServerId, StoreId>,
) -> Result<(), StartError> {
    let record = |(id, store): (&ServerId, &StoreId)| {
        let member = members.get(id).cloned().unwrap_or_default();
        (node_id(*id), MemberRecord::initial(member, Some(*store)))
    };
    let records: BTreeMap<u64, MemberRecord> = stores.iter().map(record).collect();
    tracing::info!(servers = ?stores.keys().collect::<Vec<_>>(), "bootstrapping the group");

    match raft.initialize(records).await {
        // Not allowed means that the group exists already.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(stopped(error)),
    }
}

fn stopped(error: impl fmt::Display) -> StartError {
    StartError::Raft(RaftFailure(error.to_string()))
}
