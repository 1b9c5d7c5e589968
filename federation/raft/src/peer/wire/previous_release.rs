//! The payloads are compatible with those of the previous release.

mod added;
mod values;
mod variants;

use federation_model::{Batch, Export, SessionNumber, UnixMillis, testing};
use federation_testkit::fixtures;
use federation_testkit::protobuf::strategies;
use openraft::EntryPayload;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use serde::de::DeserializeOwned;

use super::*;
use crate::store::codec::{decode, encode};
use crate::types::{Entry, SnapshotMeta};

const GENERATED_VALUES: usize = 8;

fn check<T: Serialize + DeserializeOwned>(name: &str, value: &T) {
    let written = encode(value).unwrap();
    fixtures::assert_unchanged(name, &written);
    assert_eq!(
        encode(&decode::<T>(&written).unwrap()).unwrap(),
        written,
        "{name}"
    );
}

fn commands() -> Vec<Command> {
    let instance = testing::instance(1);

    let session = SessionNumber::default();
    vec![
        Command::RegisterCluster(testing::registration("east", 1)),
        Command::PutExport {
            instance: instance.clone(),
            session,
            export: testing::export("east", "demo/echo").into(),
        },
        Command::RenewLease {
            cluster: testing::parse("east"),
            instance,
        },
        Command::ExpireLeases,
    ]
}

fn member() -> Member {
    Member {
        api: "a.example:7400".to_owned(),
        raft: "a.example:7401".to_owned(),
    }
}

#[test]
fn replication_and_elections_keep_their_encoding() {
    let vote = Vote::new_committed(3, 1);
    let last = Some(LogId::new(vote.leader_id, 7));
    let log_id = LogId::new(vote.leader_id, 8);
    let batch = Batch {
        at: UnixMillis(9),
        commands: commands(),
    };
    let entries = vec![Entry {
        log_id,
        payload: EntryPayload::Normal(batch.into()),
    }];
    let request = AppendRequest {
        vote,
        prev_log_id: last,
        entries,
        leader_commit: last,
    };
    check(
        "raft-append.bin",
        &(request, AppendResult::Ok(AppendEntriesResponse::Success)),
    );

    let response = VoteResponse {
        vote,
        vote_granted: true,
        last_log_id: last,
    };
    check(
        "raft-vote.bin",
        &(VoteRequest::new(vote, last), VoteResult::Ok(response)),
    );

    let request = InstallRequest {
        vote,
        meta: SnapshotMeta::default(),
        offset: 2,
        data: vec![1, 200],
        done: true,
    };
    check(
        "raft-snapshot.bin",
        &(request, InstallResult::Ok(InstallSnapshotResponse { vote })),
    );
    check(
        "raft-take-over.bin",
        &(TakeOverRequest { vote }, TakeOverResponse::Started),
    );
}

#[test]
fn forwarded_requests_keep_their_encoding() {
    let parts = vec![Part {
        origin: Origin::of(&commands()),
        commands: commands().len(),
    }];
    let committed = Committed {
        revision: Revision(8),
        outcomes: Vec::new(),
    };

    check(
        "raft-propose.bin",
        &(
            ProposeRequest {
                commands: commands(),
                parts,
            },
            ProposeResult::Ok(committed),
        ),
    );

    let request = MembershipRequest::Add {
        id: ServerId(2),
        member: member(),
    };
    check(
        "raft-manage.bin",
        &(request, MembershipResult::Err(MembershipRefusal::NotLeader)),
    );
}

#[test]
fn server_info_keeps_its_encoding() {
    let info = ServerInfo {
        store: StoreId(5),
        pristine: false,
        initial_members: [ServerId(1)].into(),
        membership_at: None,
        records: [(1, MemberRecord::initial(member(), Some(StoreId(5))))].into(),
        applied: Revision(8),
        version: "0.2.0".to_owned(),
        command_set: 2,
        view: GroupView::default(),
    };

    check("raft-about.bin", &info);
}

/// Optional fields are generated, so that each release records the fields that it has added.
#[test]
fn generated_values_keep_their_encoding() {
    round_trip("raft-registrations.bin", strategies::registration());
    round_trip("raft-exports.bin", strategies::export());
    round_trip("raft-bundles.bin", strategies::bundle_in_rotation());
    round_trip("raft-failover-inputs.bin", strategies::failover_inputs());
}

/// Logs and snapshots of release 0.4 have these exports. Its other recordings equal those of 0.5.
#[test]
fn stored_exports_of_release_0_4_keep_their_encoding() {
    let stored = include_bytes!("previous_release/exports-0.4.bin");
    let exports: Vec<Export> = decode(stored).unwrap();
    assert!(encode(&exports).unwrap() == stored);
}

fn round_trip<T>(name: &str, strategy: impl Strategy<Value = T>)
where
    T: Serialize + DeserializeOwned + std::fmt::Debug,
{
    let write = || {
        let values = proptest::collection::vec(strategy, GENERATED_VALUES);
        let tree = values.new_tree(&mut TestRunner::deterministic());
        encode(&tree.unwrap().current()).unwrap()
    };

    for recording in fixtures::load(name, write) {
        let values: Vec<T> = decode(&recording.bytes).unwrap();
        assert!(
            encode(&values).unwrap() == recording.bytes,
            "the current code differs from {}",
            recording.path.display()
        );
    }
}
