//! `members`: lists or changes the federation servers.

mod change;

pub use self::change::{Change, change};

use federation_api::federation::{Member, MemberRole};
use serde::Serialize;

use crate::arguments::{Format, MembersCommand};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, Table, print};

/// The federation servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MemberList {
    /// Sorted by id.
    pub members: Vec<MemberRow>,
}

/// One server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MemberRow {
    /// Raft id of the server.
    pub id: u64,
    /// `leader`, `follower`, `learner` or `unknown`.
    pub role: &'static str,
    /// Address for agents and operators.
    pub api: String,
    /// Address for the other servers.
    pub raft: String,
    /// Last log entry known to be replicated to the server; absent if the leader did not respond.
    pub matched_index: Option<u64>,
}

/// Runs a subcommand; lists the servers if there is none.
pub async fn run(
    client: &Client,
    command: Option<MembersCommand>,
    output: Format,
) -> Result<(), Failure> {
    match command {
        None | Some(MembersCommand::List) => print(
            &MemberList::from(client.call(client.admin.members()).await?),
            output,
        ),
        Some(command) => print(&change(client, command).await?, output),
    }
}

impl From<Vec<Member>> for MemberList {
    fn from(members: Vec<Member>) -> Self {
        let mut members: Vec<MemberRow> = members
            .into_iter()
            .map(|member| MemberRow {
                id: member.id,
                role: match member.role() {
                    MemberRole::Leader => "leader",
                    MemberRole::Follower => "follower",
                    MemberRole::Learner => "learner",
                    MemberRole::Unspecified => "unknown",
                },
                api: member.api_address,
                raft: member.raft_address,
                matched_index: member.matched_index,
            })
            .collect();

        members.sort_by_key(|member| member.id);
        Self { members }
    }
}

impl Report for MemberList {
    fn to_text(&self) -> String {
        let mut table = Table::new(&["SERVER", "ROLE", "API", "RAFT", "MATCH INDEX"]);
        for member in &self.members {
            table.row([
                member.id.to_string(),
                member.role.to_owned(),
                member.api.clone(),
                member.raft.clone(),
                member
                    .matched_index
                    .map(|index| index.to_string())
                    .unwrap_or_default(),
            ]);
        }

        table.to_text()
    }
}
