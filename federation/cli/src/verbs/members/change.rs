//! `members add`, `promote`, `remove` and `transfer-leadership`.

use std::time::Duration;

use federation_api::federation::{
    AddMemberRequest, MembersChanged, PromoteMemberRequest, RemoveMemberRequest,
    TransferLeadershipRequest,
};
use serde::Serialize;
use tokio::time::Instant;

use crate::arguments::MembersCommand;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, note};

/// How often a promotion is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Reasons for which a promotion is retried while the learner catches up.
const RETRYABLE: [&str; 3] = ["behind", "too_few_voters", "in_progress"];

/// A change of the federation servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Change {
    /// `added`, `promoted`, `removed` or `leads`.
    pub done: &'static str,
    /// The changed server; for `leads` the new leader.
    pub server: u64,
    /// False if the server already had the requested state.
    pub changed: bool,
    /// The current leader.
    pub leader: u64,
}

/// Makes one change. Prints progress to standard error while it waits.
pub async fn change(client: &Client, command: MembersCommand) -> Result<Change, Failure> {
    let done = |done, server, answer: MembersChanged| Change {
        done,
        server,
        changed: answer.changed,
        leader: answer.leader_id,
    };

    match command {
        MembersCommand::List => Err(Failure::new(
            Kind::Usage,
            "list does not change the servers",
        )),
        MembersCommand::Add {
            id,
            api,
            raft,
            wait,
            promote,
            timeout,
        } => {
            let request = AddMemberRequest {
                id,
                api_address: api,
                raft_address: raft,
            };

            let added = client.call(client.admin.add_member(&request)).await?;
            if !wait && !promote {
                return Ok(done("added", id, added));
            }

            note(format_args!(
                "server {id} added as a learner; waiting for it to catch up"
            ));

            let deadline = Instant::now() + Duration::from_secs(timeout);
            let request = PromoteMemberRequest {
                id,
                only_check: !promote,
            };
            let answer = promote_with_retry(client, request, deadline).await?;

            Ok(if promote {
                done("promoted", id, answer)
            } else {
                done("added", id, added)
            })
        }
        MembersCommand::Promote { id } => {
            let request = PromoteMemberRequest {
                id,
                only_check: false,
            };

            Ok(done(
                "promoted",
                id,
                client.call(client.admin.promote_member(&request)).await?,
            ))
        }
        MembersCommand::Remove { id } => {
            let request = RemoveMemberRequest { id };
            Ok(done(
                "removed",
                id,
                client.call(client.admin.remove_member(&request)).await?,
            ))
        }
        MembersCommand::TransferLeadership { to } => {
            let request = TransferLeadershipRequest { to };
            let answer = client
                .call(client.admin.transfer_leadership(&request))
                .await?;
            Ok(done("leads", answer.leader_id, answer))
        }
    }
}

async fn promote_with_retry(
    client: &Client,
    request: PromoteMemberRequest,
    deadline: Instant,
) -> Result<MembersChanged, Failure> {
    let mut printed = String::new();
    loop {
        let failure = match client.call(client.admin.promote_member(&request)).await {
            Ok(answer) => return Ok(answer),
            Err(failure) => failure,
        };

        let retryable = failure
            .reason()
            .is_some_and(|reason| RETRYABLE.contains(&reason));
        if !retryable || Instant::now() >= deadline {
            return Err(failure);
        }

        if printed != failure.cause() {
            failure.cause().clone_into(&mut printed);
            note(&printed);
        }

        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl Report for Change {
    fn to_text(&self) -> String {
        let Self { server, leader, .. } = self;
        let text = match (self.done, self.changed) {
            ("added", true) => {
                format!(
                    "server {server} added as a learner\nTo make it a voter: isthmus members promote {server}"
                )
            }
            ("added", false) => format!("server {server} is already a member"),
            ("promoted", true) => format!("server {server} promoted to voter"),
            ("promoted", false) => format!("server {server} is already a voter"),
            ("removed", _) => format!("server {server} removed; stop it if it is still running"),
            (_, true) => format!("server {server} is now the leader"),
            (_, false) => format!("server {leader} is already the leader"),
        };

        text + "\n"
    }
}
