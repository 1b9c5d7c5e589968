//! Every variant of the commands, rejections and membership changes keeps its encoding.

use std::sync::Arc;
use std::time::Duration;

use federation_model::audit::Operation;
use federation_model::testing::{instance, parse};
use federation_model::token::KeyHash;
use federation_model::{Batch, FailoverInputs, Rejection, UnixMillis};
use federation_model::{
    EndpointId, EndpointProfile, ExportPatch, Generation, Operator, Relationship, Revoked,
    SessionNumber, StreamId, TokenHash, Traffic, VipRanges,
};
use openraft::EntryPayload;

use super::super::*;
use super::{check, member, values};
use crate::types::Entry;

/// Lists samples of an enum. It does not compile if a variant has no sample.
///
/// The recorded lists cannot grow, so name new variants at the end: `; added: A, B`. Their samples
/// belong in `added.rs`.
macro_rules! samples {
    (
        $enum:ident: $($variant:ident $({ $($fields:tt)* })? $(( $($values:tt)* ))?),* $(,)?
        $(; added: $($added:ident),*)?
    ) => {{
        #[allow(unreachable_patterns, reason = "a variant can have several samples")]
        let _is_exhaustive = |value: &$enum| match value {
            $($enum::$variant { .. } => {})*
            $($($enum::$added { .. } => {})*)?
        };
        vec![$($enum::$variant $({ $($fields)* })? $(( $($values)* ))?),*]
    }};
}

fn commands() -> Vec<Command> {
    let east = || parse("east");
    let domain = || parse("east.lab");
    let by = || Operator::from_certificate("admin");
    let agent = || instance(1);
    let session = SessionNumber(2);
    let hash = TokenHash([3; 32]);
    let [plain, full] = values::exports();

    let patch = ExportPatch {
        export: full.clone(),
        removed: [EndpointId(u64::MAX)].into(),
        changed_addresses: None,
    };

    let inputs = FailoverInputs {
        links: values::links(),
        policies: values::failover_policies(),
        subsets: Default::default(),
    };

    let relationship = |profile| Relationship {
        endpoint: parse("https://partner.example/bundle"),
        profile,
    };
    let spiffe = EndpointProfile::HttpsSpiffe {
        endpoint_id: parse("spiffe://partner.example/server"),
    };
    let identity = Revoked::Identity(parse("spiffe://east.lab/ns/demo/sa/web"));

    let mut commands = samples! { Command:
        Configure { vips: VipRanges { v4: parse("240.0.0.0/16"), v6: parse("fd00::/112") } },
        RegisterCluster(values::registration()),
        OpenSession {
            session, stream: StreamId(4), registration_seq: 5, registration: values::registration()
        },
        RenewLease { cluster: east(), instance: agent() },
        ExpireLeases,
        PutExport { instance: agent(), session, export: plain.into() },
        PutExport { instance: agent(), session, export: full.into() },
        PatchExport { instance: agent(), session, base: Generation(6), patch: patch.into() },
        RemoveExport {
            cluster: east(), instance: agent(), session, service: parse("demo/echo"),
            generation: Generation(7)
        },
        CreateToken { hash, cluster: east(), expires: UnixMillis(8), by: Some(by()) },
        RedeemToken { hash, cluster: east(), key: KeyHash([200; 32]) },
        PutBundle { cluster: east(), instance: agent(), session, bundle: values::bundle() },
        Rotate { cluster: east(), sequence: 9, without: [parse("west")].into(), by: by() },
        AbortRotation { cluster: east(), by: by() },
        ConfirmTrust { cluster: east(), instance: agent(), applied: Revision(10) },
        PutFailoverInputs { cluster: east(), instance: agent(), inputs: Arc::new(inputs) },
        Revoke { trust_domain: domain(), what: identity, lifted: true, by: by() },
        Federate {
            trust_domain: domain(), relationship: relationship(EndpointProfile::HttpsWeb),
            bootstrap: None, by: by()
        },
        Federate {
            trust_domain: domain(), relationship: relationship(spiffe),
            bootstrap: Some(values::bundle()), by: by()
        },
        EndRelationship { trust_domain: domain(), by: by() },
        Drain { cluster: east(), to: Traffic::percent(25), duration_ms: 11, force: true, by: by() },
        DrainGateway {
            cluster: east(), gateway: parse("[2001:db8::1]:15443"), to: Traffic::NONE,
            duration_ms: 12, by: by()
        },
        RemoveCluster { cluster: east(), by: by() },
        ReleaseUnusedVips { keep_ms: 13 },
        RevokeToken { hash, by: by() },
        RaiseCommandSet { to: 2 },
        PutFederatedBundle { bundle: values::bundle() },
        RecordOperation { by: by(), operation: Operation::BackupSaved };
        added: AssignTrustDomain, StartDrain, AbortDrain, GrantHost, AllowReplacement, JoinCluster, AdoptCluster,
            RecordRollback, MergeSavedState, ConfirmPublished, StepClock, SkipInRotation, GrantCluster,
            PutIntermediate, RecordAccess, Declare, MergeDeclared
    };

    let operations = samples! { Operation:
        BackupSaved,
        Restored { taken_at: Revision(14) },
        MemberAdded(ServerId(1)),
        MemberPromoted(ServerId(2)),
        MemberRemoved(ServerId(3)),
        LeadershipTransferred(ServerId(4));
        added: RolledBack
    };

    commands.extend(
        operations
            .into_iter()
            .map(|operation| Command::RecordOperation {
                by: by(),
                operation,
            }),
    );
    commands
}

#[test]
fn all_log_entries_keep_their_encoding() {
    let members = [
        (1, MemberRecord::initial(member(), None)),
        (2, MemberRecord::added(member(), Some(StoreId(5)))),
    ];

    let membership =
        openraft::Membership::new(vec![[1].into(), [1, 2].into()], BTreeMap::from(members));
    let batch = Batch {
        at: UnixMillis(9),
        commands: commands(),
    };

    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Membership(membership),
        EntryPayload::Normal(batch.into()),
    ];

    let log_id = LogId::new(Vote::new(3, 1).leader_id, 8);
    check(
        "raft-entries.bin",
        &payloads.map(|payload| Entry { log_id, payload }),
    );
}

#[test]
fn all_outcomes_keep_their_encoding() {
    let east = || parse("east");
    let domain = || parse("east.lab");
    let service = || parse("demo/echo");
    let gateway = parse("192.0.2.1:15443");

    let rejections = samples! { Rejection:
        UnknownCluster { cluster: east() },
        LeaseHeld { cluster: east(), until: UnixMillis(1) },
        Fenced { cluster: east(), present: SessionNumber(2) },
        StaleGeneration { service: service(), given: Generation(3), present: Generation(4) },
        StaleBundle { trust_domain: domain(), given: 5, present: 6 },
        TrustDomainTaken { trust_domain: domain(), owner: east() },
        TrustDomainFederated { trust_domain: domain() },
        NotFederated { trust_domain: domain() },
        NotOwner { cluster: east(), trust_domain: domain() },
        VipsExhausted,
        UnknownToken,
        TokenExpired { at: UnixMillis(7) },
        TokenUsed,
        TokenForOtherCluster { cluster: east() },
        ClusterRemoved { cluster: east() },
        ClusterAlive { cluster: east() },
        RotationUnderWay { trust_domain: domain(), step: "active".into() },
        NoRotation { trust_domain: domain() },
        RotationTooFar { trust_domain: domain() },
        UnknownGateway { cluster: east(), gateway },
        LastGateway { cluster: east(), gateway },
        LastExporter { cluster: east(), services: 8, first: service() },
        TooMany { what: "ports".into(), given: 10, max: 9 };
        added: DrainsChanged, NoDrain, ClusterOwned, NamespaceNotGranted, CredentialEnded,
            ClusterNotGone, StaleDeclaration, DeclarationRemovesExport
    };

    let outcomes = rejections.into_iter().map(Err).chain([Ok(())]).collect();
    let refusals = samples! { ProposeRefusal: NotLeader, Busy, TooLarge, DiskFull };
    let mut results: Vec<ProposeResult> = vec![Ok(Committed {
        revision: Revision(8),
        outcomes,
    })];
    results.extend(refusals.into_iter().map(Err));

    let origins = samples! { Origin: Cluster(parse("east")), Others };
    check("raft-outcomes.bin", &(origins, results));
}

#[test]
fn all_membership_changes_keep_their_encoding() {
    let id = ServerId(2);
    let store = Some(StoreId(5));
    let waited = Duration::from_millis(1_500);
    let address = || member().raft;

    let requests = samples! { MembershipRequest:
        Add { id, member: member() },
        Promote { id, only_check: true, store },
        Remove { id, store },
        Transfer { to: Some(id) },
    };

    let errors = samples! { MembershipError:
        NoLeader { waited },
        InProgress,
        NotAMember(id),
        Replaced(id),
        IsMember(id),
        AddressInUse { address: address(), by: id },
        TooMany { max: 9 },
        Unreachable { server: id, address: address(), problem: "timeout".into() },
        HasData { server: id, address: address() },
        Behind { server: id, entries: 4, bound: 3 },
        LastVoter(id),
        TooFew { answering: 1, needed: 2, unreachable: vec![id] },
        NotAVoter(id),
        NoSuccessor,
        TransferFailed { target: id, leader: Some(ServerId(1)) },
        Uncommitted { waited },
        OldLeader(id),
        Stopped,
    };

    let refusals = samples! { MembershipRefusal: NotLeader, Refused(MembershipError::Stopped) };
    let change = MembershipResult::Ok(MembershipChange {
        changed: true,
        leader: id,
    });

    let take_overs = samples! { TakeOverResponse: Started, Outdated };
    check(
        "raft-membership.bin",
        &(requests, change, refusals, errors, take_overs),
    );
}
