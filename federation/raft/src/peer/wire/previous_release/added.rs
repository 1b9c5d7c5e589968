//! The variants that `variants.rs` lists after `added:` keep their encoding. Each sample is one
//! line of a fixture, so a new variant can get its sample before its release.

use std::collections::BTreeSet;

use federation_model::audit::{Access, Actor, Operation};
use federation_model::cluster_grant::GrantUpdate;
use federation_model::declaration::{Declaration, DeclaredMember};
use federation_model::global_host::HostGrant;
use federation_model::operator_state::Decisions;
use federation_model::testing::parse;
use federation_model::token::{Join, KeyHash};
use federation_model::{
    ClusterId, DrainOptions, DrainScope, Incarnation, Intermediate, Operator, Owner, Rejection,
    SessionNumber, TokenHash, Traffic, UnixMillis, UserRole, Vip,
};
use federation_testkit::fixtures;
use serde::de::DeserializeOwned;

use super::super::*;
use crate::store::codec::{decode, encode};

const TOKEN: TokenHash = TokenHash([3; 32]);
const OWNER: Owner = Owner {
    key: KeyHash([200; 32]),
    joined: Revision(4),
};

fn east() -> ClusterId {
    parse("east")
}

fn admin() -> Operator {
    Operator::from_certificate("admin")
}

fn check_each<T: Serialize + DeserializeOwned>(name: &str, samples: &[T]) {
    let mut lines = BTreeSet::new();
    for sample in samples {
        let written = encode(sample).unwrap();
        assert_eq!(encode(&decode::<T>(&written).unwrap()).unwrap(), written);
        lines.insert(format!("\"{}\"", written.escape_ascii()));
    }
    fixtures::assert_lines_remain(name, &lines);
}

fn traffic_commands() -> Vec<Command> {
    let grant = HostGrant {
        priority: 1,
        weight: Some(2),
    };

    vec![
        Command::StartDrain {
            cluster: east(),
            scope: DrainScope::Zone(parse("eu-1")),
            to: Traffic::percent(25),
            duration_ms: 5,
            options: DrainOptions {
                expires_after_ms: Some(6),
                max_error_increase: Some(7),
                close_after_ms: Some(8),
                is_last_resort: true,
            },
            checked_at: Some(9),
            by: admin(),
        },
        Command::AbortDrain {
            cluster: east(),
            scope: DrainScope::Service(parse("demo/echo")),
            started_at: UnixMillis(10),
            service: parse("demo/echo"),
            failed_share: 11,
        },
        Command::GrantHost {
            host: parse("www.example.com"),
            grants: [(east(), grant)].into(),
            by: admin(),
        },
    ]
}

fn recovery_commands() -> Vec<Command> {
    let vip = Vip {
        v4: parse("240.0.0.1"),
        v6: parse("fd00::1"),
    };

    vec![
        Command::RecordRollback {
            cluster: east(),
            from: Incarnation(1),
            seen: Incarnation(2),
        },
        Command::RecordOperation {
            by: admin(),
            operation: Operation::RolledBack,
        },
        Command::MergeSavedState {
            cluster: east(),
            decisions: Decisions::default(),
            vips: vec![(parse("demo/echo"), vip)],
        },
        Command::ConfirmPublished {
            cluster: east(),
            session: SessionNumber(3),
        },
        Command::StepClock {
            from_offset_ms: -4,
            by_ms: 5,
        },
    ]
}

fn trust_commands() -> Vec<Command> {
    vec![
        Command::AssignTrustDomain {
            cluster: east(),
            trust_domain: parse("cluster.local"),
            token: Some(TOKEN),
            by: admin(),
        },
        Command::AllowReplacement {
            hash: TOKEN,
            by: admin(),
        },
        Command::JoinCluster(Join {
            hash: TOKEN,
            cluster: east(),
            key: KeyHash([201; 32]),
            previous: Some(OWNER),
        }),
        Command::AdoptCluster {
            cluster: east(),
            owner: OWNER,
        },
        Command::SkipInRotation {
            cluster: east(),
            without: [parse("west")].into(),
        },
        Command::PutIntermediate {
            server: ServerId(1),
            intermediate: Intermediate {
                serial: parse("1f"),
                not_before: 2,
                not_after: 3,
            },
        },
    ]
}

fn access_commands() -> Vec<Command> {
    vec![
        Command::GrantCluster {
            cluster: east(),
            updates: vec![
                GrantUpdate::Namespaces([parse("demo"), parse("team-*")].into()),
                GrantUpdate::Region(Some(parse("eu"))),
                GrantUpdate::Logins(Some(UserRole::Operator)),
            ],
            by: admin(),
        },
        Command::RecordAccess {
            actor: Actor::Operator(admin()),
            access: Access::Login {
                role: "viewer".to_owned(),
                serial: parse("1f"),
            },
        },
        Command::RecordAccess {
            actor: Actor::Agent(east()),
            access: Access::Denied {
                method: "Drain".to_owned(),
                reason: "role".to_owned(),
                source: Some(parse("192.0.2.1")),
            },
        },
    ]
}

fn declaration_commands() -> Vec<Command> {
    let member = DeclaredMember {
        credential: Some(TOKEN),
        may_replace: true,
        namespaces: Some([parse("team-*")].into()),
        region: Some(parse("eu")),
        trust_domain: Some(parse("cluster.local")),
        logins: Some(UserRole::Viewer),
        hosts: [(parse("www.example.com"), HostGrant::default())].into(),
        ..DeclaredMember::default()
    };

    vec![
        Command::Declare(Box::new(Declaration {
            clusterset: parse("lab"),
            generation: 7,
            members: [(east(), member)].into(),
        })),
        Command::MergeDeclared(Default::default()),
    ]
}

#[test]
fn added_commands_keep_their_encoding() {
    let commands = [
        traffic_commands(),
        recovery_commands(),
        trust_commands(),
        access_commands(),
        declaration_commands(),
    ];
    check_each("raft-added-commands.txt", &commands.concat());
}

#[test]
fn added_rejections_keep_their_encoding() {
    let rejections = [
        Rejection::DrainsChanged,
        Rejection::NoDrain { cluster: east() },
        Rejection::ClusterOwned { cluster: east() },
        Rejection::NamespaceNotGranted {
            cluster: east(),
            namespace: parse("demo"),
        },
        Rejection::CredentialEnded { cluster: east() },
        Rejection::ClusterNotGone {
            cluster: east(),
            reason: "its agent is connected".to_owned(),
        },
        Rejection::StaleDeclaration {
            given: 6,
            applied: 7,
        },
        Rejection::DeclarationRemovesExport {
            cluster: east(),
            service: parse("demo/echo"),
        },
    ];
    check_each("raft-added-rejections.txt", &rejections);
}
