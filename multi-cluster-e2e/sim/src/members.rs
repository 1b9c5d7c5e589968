//! The set of servers, and an operator who changes it: one change at a time, each retried until it
//! succeeds.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_raft::{MembershipError, Node};
use tokio::sync::Notify;

use crate::invariants::Violation;
use crate::simulation::Simulation;

/// Servers that can be added during a run.
pub const SPARES: usize = 2;
/// Fewest servers: a majority remains if one of them fails.
const MIN_SERVERS: usize = 3;
/// How long the operator waits for an answer. Servers answer within 10 seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(12);

/// A change that the operator makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds a spare server, if there is one.
    Add,
    /// Replaces a server's disk by an empty one, then removes the server and adds it again.
    Replace(usize),
    /// Removes a server, if more than [`MIN_SERVERS`] remain.
    Remove(usize),
    /// Transfers leadership to another server.
    Transfer,
}

/// The state of a server from the operator's view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServerRole {
    /// Not started yet.
    Spare,
    /// A member, or about to become one.
    Member,
    /// Removed and stopped.
    Removed,
}

/// The servers and the changes to make. Servers have indexes from zero.
pub struct Members {
    roles: Mutex<Vec<ServerRole>>,
    /// The first one is in progress.
    pending: Mutex<VecDeque<Change>>,
    added: Notify,
}

impl Members {
    /// Creates `servers` members and the spare servers.
    #[must_use]
    pub fn new(servers: usize) -> Self {
        let role = |index| {
            if index < servers {
                ServerRole::Member
            } else {
                ServerRole::Spare
            }
        };

        let roles = (0..servers + SPARES).map(role).collect();
        Self {
            roles: Mutex::new(roles),
            pending: Mutex::default(),
            added: Notify::new(),
        }
    }

    /// The indexes of the current members.
    #[must_use]
    pub fn present(&self) -> Vec<usize> {
        let roles = self.roles();
        (0..roles.len())
            .filter(|index| roles.get(*index) == Some(&ServerRole::Member))
            .collect()
    }

    /// Maps any number to the index of a current member.
    #[must_use]
    pub fn nth(&self, number: usize) -> usize {
        let present = self.present();
        present
            .get(number % present.len().max(1))
            .copied()
            .unwrap_or(number)
    }

    /// Queues a change for the operator.
    pub fn request(&self, change: Change) {
        self.pending().push_back(change);
        self.added.notify_one();
    }

    /// The change in progress.
    #[must_use]
    pub fn in_progress(&self) -> Option<Change> {
        self.pending().front().cloned()
    }

    fn roles(&self) -> MutexGuard<'_, Vec<ServerRole>> {
        self.roles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending(&self) -> MutexGuard<'_, VecDeque<Change>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, index: usize, to: ServerRole) {
        if let Some(role) = self.roles().get_mut(index) {
            *role = to;
        }
    }

    fn take_spare(&self) -> Option<usize> {
        let index = self
            .roles()
            .iter()
            .position(|role| *role == ServerRole::Spare)?;
        self.set(index, ServerRole::Member);
        Some(index)
    }
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members")
            .field("present", &self.present())
            .finish_non_exhaustive()
    }
}

/// Makes all requested changes. Runs until it fails.
pub async fn operator(simulation: &Simulation) -> Result<Infallible, Violation> {
    loop {
        let Some(change) = simulation.members.in_progress() else {
            simulation.members.added.notified().await;
            continue;
        };

        simulation.oracle.note(format!("operator: {change:?}"));
        apply(simulation, &change).await?;
        simulation
            .oracle
            .note(format!("operator: {change:?} is done"));
        simulation.members.pending().pop_front();
    }
}

async fn apply(simulation: &Simulation, change: &Change) -> Result<(), Violation> {
    let present = simulation.members.present();

    match *change {
        Change::Add => {
            if let Some(number) = simulation.members.take_spare() {
                simulation.start(number).await?;
                join(simulation, number).await?;
            }
        }
        Change::Replace(number) if present.contains(&number) => {
            // Without a group, the loss of an empty disk changes nothing.
            retry(simulation, number, "waiting for a leader", async |_| Ok(())).await;
            simulation.lose_disk(number).await;
            simulation.start(number).await?;
            // An operator notices the loss after a while.
            tokio::time::sleep(simulation.random.millis(0, 8_000)).await;
            leave(simulation, number).await;
            join(simulation, number).await?;
        }
        Change::Remove(number) if present.len() > MIN_SERVERS && present.contains(&number) => {
            leave(simulation, number).await;
            simulation.members.set(number, ServerRole::Removed);
            simulation.crash(number).await;
        }
        Change::Replace(_) | Change::Remove(_) => {}
        Change::Transfer => {
            let nodes: Vec<Node> = simulation.nodes().values().cloned().collect();
            if let Some(node) = simulation.random.pick(&nodes) {
                // The transfer may fail, for example if the leader crashes.
                let _ = tokio::time::timeout(ANSWER_TIMEOUT, node.transfer_leadership(None)).await;
            }
        }
    }

    Ok(())
}

async fn leave(simulation: &Simulation, number: usize) {
    let id = simulation.server_id(number);
    retry(
        simulation,
        number,
        "removing",
        async |node: Node| match node.remove(id).await {
            Ok(_) | Err(MembershipError::NotAMember(_)) => Ok(()),
            Err(error) => Err(error),
        },
    )
    .await;
}

async fn join(simulation: &Simulation, number: usize) -> Result<(), Violation> {
    let id = simulation.server_id(number);
    let member = simulation.member(number);

    loop {
        let mut empty = true;
        retry(simulation, number, "adding", async |node: Node| {
            match node.add_learner(id, member.clone()).await {
                // A former leader added the server and sent it entries, but the addition was not
                // committed.
                Err(MembershipError::HasData { .. }) => {
                    empty = false;
                    Ok(())
                }
                // The addition was committed after all, with the previous disk.
                Err(error @ MembershipError::IsMember(_)) => {
                    node.remove(id).await?;
                    Err(error)
                }
                Err(error) => Err(error),
                Ok(_) => node.promote(id).await.map(|_| ()),
            }
        })
        .await;

        if empty {
            return Ok(());
        }

        simulation.lose_disk(number).await;
        simulation.start(number).await?;
    }
}

/// Repeats `request` at random servers other than `number` that know a leader, until one of them
/// succeeds.
async fn retry(
    simulation: &Simulation,
    number: usize,
    action: &str,
    mut request: impl AsyncFnMut(Node) -> Result<(), MembershipError>,
) {
    loop {
        let others: Vec<Node> = simulation
            .nodes()
            .iter()
            .filter(|(index, node)| {
                **index != number && node.leadership().borrow().leader.is_some()
            })
            .map(|(_, node)| node.clone())
            .collect();

        if let Some(node) = simulation.random.pick(&others) {
            match tokio::time::timeout(ANSWER_TIMEOUT, request(node)).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => {
                    simulation
                        .oracle
                        .note(format!("operator: {action} server {}: {error}", number + 1));
                }
                Err(_) => simulation.oracle.note(format!(
                    "operator: {action} server {}: no answer",
                    number + 1
                )),
            }
        }

        tokio::time::sleep(simulation.random.millis(100, 600)).await;
    }
}
