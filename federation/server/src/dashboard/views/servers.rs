//! The federation servers: Raft membership, and details of this server.

use std::collections::BTreeMap;

use federation_raft::{MemberRole, MemberStatus};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

#[derive(Debug, Serialize)]
pub(super) struct Servers {
    /// This server.
    me: u64,
    leader: Option<u64>,
    term: u64,
    members: Vec<Member>,
    log: Log,
    here: Here,
}

/// One member.
#[derive(Debug, Serialize)]
struct Member {
    id: u64,
    role: &'static str,
    api: String,
    raft: String,
    /// The last revision it has applied, if known.
    applied: Option<u64>,
    version: Option<String>,
    /// Why it does not respond.
    silent: Option<String>,
    /// Whether it does not acknowledge log entries.
    stalled: bool,
    /// The round trips that it measures, by server id.
    round_trip_micros: BTreeMap<u64, u128>,
}

/// The Raft log of this server.
#[derive(Debug, Serialize)]
struct Log {
    last: u64,
    applied: u64,
    snapshot: u64,
    disk_bytes: u64,
    /// If this server is the leader: time since a majority last responded, in milliseconds.
    quorum_millis: Option<u64>,
}

/// Details of this server.
#[derive(Debug, Serialize)]
struct Here {
    version: String,
    standing: &'static str,
    standing_means: String,
    uptime_seconds: u64,
    disk_free: Option<u64>,
    disk_full: bool,
    memory_bytes: u64,
    watchers: i64,
    publishers: i64,
    refused: BTreeMap<&'static str, u64>,
}

pub(super) fn servers(snapshot: &DashboardSnapshot) -> Servers {
    let raft = &snapshot.raft;

    let server = snapshot.server.clone();
    Servers {
        me: raft.leadership.me.0,
        leader: raft.leadership.leader.map(|leader| leader.0),
        term: raft.leadership.term,
        members: raft
            .members
            .iter()
            .map(|member| to_member(snapshot, member))
            .collect(),
        log: Log {
            last: raft.last_log_index,
            applied: raft.revision.0,
            snapshot: raft.snapshot_index,
            disk_bytes: raft.disk_bytes,
            quorum_millis: raft.quorum_millis,
        },
        here: Here {
            version: server.version,
            standing: server.join_state,
            standing_means: server.join_state_text,
            uptime_seconds: server.uptime_seconds,
            disk_free: server.disk_free,
            disk_full: server.disk_full,
            memory_bytes: server.memory_bytes,
            watchers: server.watchers,
            publishers: server.publishers,
            refused: server.refused,
        },
    }
}

fn to_member(snapshot: &DashboardSnapshot, member: &MemberStatus) -> Member {
    let non_empty = |text: &String| (!text.is_empty()).then(|| text.clone());
    let (applied, version, silent) = match snapshot.member_answers.get(&member.id) {
        _ if member.id == snapshot.raft.leadership.me => (
            Some(snapshot.raft.revision.0),
            Some(snapshot.server.version.clone()),
            None,
        ),
        Some(Ok(answer)) => (
            Some(answer.revision.0).filter(|at| *at > 0),
            non_empty(&answer.version),
            None,
        ),
        Some(Err(why)) => (member.matched, None, Some(why.clone())),
        None => (member.matched, None, None),
    };

    let round_trips = if member.id == snapshot.raft.leadership.me {
        Some(&snapshot.raft.round_trips)
    } else {
        snapshot
            .member_answers
            .get(&member.id)
            .and_then(|answer| Some(&answer.as_ref().ok()?.round_trips))
    };

    Member {
        id: member.id.0,
        role: match member.role {
            MemberRole::Leader => "leader",
            MemberRole::Follower => "follower",
            MemberRole::Learner => "learner",
        },
        api: member.member.api.clone(),
        raft: member.member.raft.clone(),
        applied,
        version,
        silent,
        stalled: snapshot.raft.stalled.contains(&member.id),
        round_trip_micros: round_trips
            .into_iter()
            .flatten()
            .map(|(to, time)| (to.0, time.as_micros()))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use federation_model::{Revision, ServerId};
    use federation_raft::MemberInfo;

    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn members_show_their_status_or_error() {
        let mut snapshot = TestState::new(&["east"]).snapshot();
        let member = |id| MemberStatus {
            id: ServerId(id),
            member: federation_raft::Member::default(),
            role: MemberRole::Follower,
            matched: Some(7),
        };

        snapshot.raft.members = [1, 2, 3, 4].map(member).into();
        let round_trips = [(ServerId(1), std::time::Duration::from_millis(80))].into();
        let answer = MemberInfo {
            revision: Revision(5),
            version: "2".to_owned(),
            round_trips,
            ..MemberInfo::default()
        };

        snapshot.member_answers = [
            (ServerId(2), Ok(answer)),
            (ServerId(3), Err("refused".to_owned())),
        ]
        .into();

        let servers = servers(&snapshot);
        assert_eq!(servers.members[1].round_trip_micros, [(1, 80_000)].into());

        let rows: Vec<(Option<u64>, Option<&str>, Option<&str>)> = servers
            .members
            .iter()
            .map(|member| {
                (
                    member.applied,
                    member.version.as_deref(),
                    member.silent.as_deref(),
                )
            })
            .collect();

        assert_eq!(
            rows,
            [
                (Some(snapshot.raft.revision.0), Some("1"), None),
                (Some(5), Some("2"), None),
                (Some(7), None, Some("refused")),
                (Some(7), None, None)
            ]
        );
    }
}
