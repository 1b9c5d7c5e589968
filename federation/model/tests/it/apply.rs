//! Properties of `State::apply`: invariants hold after each command, equal log entries give equal
//! states, rejected commands change nothing, and a state survives serialization. Few names are
//! used, so that commands affect each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::bundle::CaCertificate;
use federation_model::command::Registration;
use federation_model::token::KeyHash;
use federation_model::*;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;

fn cluster() -> impl Strategy<Value = ClusterId> {
    select(vec!["east", "south", "west"]).prop_map(|name| name.parse().unwrap())
}

fn trust_domain() -> impl Strategy<Value = TrustDomain> {
    select(vec!["east.lab", "south.lab", "west.lab", "new.lab"])
        .prop_map(|name| name.parse().unwrap())
}

fn instance() -> impl Strategy<Value = InstanceId> {
    // Mostly the same agent, because the lease rejects all others.
    prop_oneof![9 => Just(1), 1 => Just(2)].prop_map(testing::instance)
}

fn service() -> impl Strategy<Value = ServiceId> {
    select(vec!["demo/a", "demo/b", "demo/c", "other/a"]).prop_map(|name| name.parse().unwrap())
}

fn export() -> impl Strategy<Value = Export> {
    let scope = prop_oneof![
        Just(ExportScope::All),
        btree_set(cluster(), 0..3).prop_map(ExportScope::Clusters),
    ];
    let kind = prop_oneof![4 => Just(ExportKind::ClusterSetIp), 1 => Just(ExportKind::Headless)];

    // One export in sixteen has too many ports.
    let ports = prop_oneof![15 => 0..3u16, 1 => Just(200)];

    (cluster(), service(), 0..6u64, kind, scope, ports, 0..3u32).prop_map(
        |(cluster, service, generation, kind, scope, ports, ready)| Export {
            first_seen: UnixMillis(generation),
            generation: Generation(generation),
            kind,
            ports: (1..=ports).map(tcp).collect(),
            scope,
            localities: vec![testing::locality(ready, 2)],
            ..testing::export(cluster.as_str(), &service.to_string())
        },
    )
}

fn tcp(port: u16) -> ServicePort {
    ServicePort {
        name: Some(format!("p{port}").parse().unwrap()),
        ..testing::port(port)
    }
}

fn registration() -> impl Strategy<Value = Command> {
    // Mostly each cluster's own trust domain.
    let own = cluster()
        .prop_map(|c| (format!("{c}.lab").parse().unwrap(), c))
        .boxed();

    let any = (trust_domain(), cluster()).boxed();
    let registration = (prop_oneof![4 => own, 1 => any], instance())
        .prop_map(|((trust_domain, cluster), instance)| Registration {
            instance,
            trust_domain,
            gateways: [1, 2].map(gateway).into(),
            ..testing::registration(cluster.as_str(), 1)
        })
        .boxed();

    let without_session = registration.clone().prop_map(Command::RegisterCluster);
    let open = (session(), 0..3u64, registration).prop_map(|(session, stream, registration)| {
        Command::OpenSession {
            session,
            stream: StreamId(stream),
            registration_seq: 0,
            registration,
        }
    });

    prop_oneof![3 => without_session, 1 => open]
}

fn gateway(last: u8) -> Gateway {
    testing::gateway(&format!("192.0.2.{last}:15443"))
}

fn session() -> impl Strategy<Value = SessionNumber> {
    prop_oneof![4 => Just(0), 4 => Just(1), 1 => Just(2)].prop_map(SessionNumber)
}

fn vip_ranges() -> impl Strategy<Value = VipRanges> {
    // 0, 2, 6 and many addresses.
    select(vec![
        "10.0.0.0/31",
        "10.0.0.0/30",
        "10.0.0.0/29",
        "10.0.0.0/16",
    ])
    .prop_map(|v4| VipRanges {
        v4: v4.parse().unwrap(),
        ..VipRanges::DEFAULT
    })
}

fn token_hash() -> impl Strategy<Value = TokenHash> {
    (0..3u8).prop_map(|n| TokenHash([n; 32]))
}

fn bundle() -> impl Strategy<Value = Bundle> {
    let incoming = proptest::option::of(Just(CaId([1; 32])));
    (trust_domain(), 0..20usize, 0..5u64, incoming).prop_map(
        |(domain, authorities, sequence, incoming)| {
            let authorities = vec![CaCertificate(vec![0]); authorities];
            Bundle {
                incoming,
                ..Bundle::new(domain, authorities, sequence, 60)
            }
        },
    )
}

fn operator() -> Operator {
    Operator::from_certificate("ann")
}

/// CA rotations, revocations and removed clusters.
fn trust_command() -> impl Strategy<Value = Command> {
    let revoked = select(vec!["spiffe://east.lab/a", "spiffe://west.lab/b"])
        .prop_map(|id| Revoked::Identity(id.parse().unwrap()));

    prop_oneof![
        4 => (cluster(), 0..5u64, btree_set(cluster(), 0..2)).prop_map(|(cluster, sequence, without)| {
            Command::Rotate { cluster, sequence, without, by: operator() }
        }),
        1 => cluster().prop_map(|cluster| Command::AbortRotation { cluster, by: operator() }),
        8 => (cluster(), instance(), 0..40u64).prop_map(|(cluster, instance, applied)| {
            Command::ConfirmTrust { cluster, instance, applied: Revision(applied) }
        }),
        2 => (trust_domain(), revoked, any::<bool>()).prop_map(|(trust_domain, what, lifted)| {
            Command::Revoke { trust_domain, what, lifted, by: operator() }
        }),
        1 => cluster().prop_map(|cluster| Command::RemoveCluster { cluster, by: operator() }),
    ]
}

fn drain() -> impl Strategy<Value = Command> {
    let one = (
        cluster(),
        select(vec![0, 40, 100]).prop_map(Traffic::percent),
        0..3_000u64,
    );

    (one, any::<bool>(), proptest::option::of(1..4u8)).prop_map(
        |((cluster, to, duration_ms), force, gateway_number)| match gateway_number.map(gateway) {
            None => Command::Drain {
                cluster,
                to,
                duration_ms,
                force,
                by: operator(),
            },
            Some(Gateway { address, .. }) => Command::DrainGateway {
                cluster,
                gateway: address,
                to,
                duration_ms,
                by: operator(),
            },
        },
    )
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        2 => drain(),
        4 => trust_command(),
        1 => vip_ranges().prop_map(|vips| Command::Configure { vips }),
        6 => registration(),
        2 => (cluster(), instance()).prop_map(|(cluster, instance)| Command::RenewLease { cluster, instance }),
        1 => Just(Command::ExpireLeases),
        8 => (instance(), session(), export()).prop_map(|(instance, session, export)| {
            Command::PutExport { instance, session, export: Box::new(export) }
        }),
        3 => (cluster(), instance(), session(), service(), 0..6u64).prop_map(
            |(cluster, instance, session, service, generation)| {
                let generation = Generation(generation);
                Command::RemoveExport { cluster, instance, session, service, generation }
            }
        ),
        3 => (cluster(), instance(), session(), bundle()).prop_map(|(cluster, instance, session, bundle)| {
            Command::PutBundle { cluster, instance, session, bundle }
        }),
        1 => (token_hash(), cluster(), 0..60_000u64).prop_map(|(hash, cluster, expires)| {
            Command::CreateToken { hash, cluster, expires: UnixMillis(expires), by: None }
        }),
        1 => token_hash().prop_map(|hash| Command::RevokeToken { hash, by: operator() }),
        2 => (0..20_000u64).prop_map(|keep_ms| Command::ReleaseUnusedVips { keep_ms }),
        2 => (token_hash(), cluster(), 0..3u8).prop_map(|(hash, cluster, key)| {
            Command::RedeemToken { hash, cluster, key: KeyHash([key; 32]) }
        }),
    ]
}

/// Batches with any times, because clocks of leaders differ.
fn batches() -> impl Strategy<Value = Vec<Batch>> {
    let batch = (0..60_000u64, vec(command(), 0..4)).prop_map(|(at, commands)| Batch {
        at: UnixMillis(at),
        commands,
    });
    vec(batch, 1..40)
}

fn revisions() -> impl Iterator<Item = Revision> {
    (1..).map(Revision)
}

proptest! {
    #[test]
    fn invariants_always_hold(batches in batches()) {
        let mut state = State::default();
        for (revision, batch) in revisions().zip(&batches) {
            let before = state.now();
            let applied = state.apply(revision, batch);
            prop_assert!(state.now() >= before.max(batch.at));
            prop_assert_eq!(applied.outcomes.len(), batch.commands.len());
            prop_assert_eq!(state.revision(), revision);
            prop_assert_eq!(state.violations(), Vec::<String>::new());
        }
    }

    #[test]
    fn equal_log_entries_give_equal_states(batches in batches()) {
        let mut one = State::default();
        let mut other = State::default();
        for (revision, batch) in revisions().zip(&batches) {
            prop_assert_eq!(one.apply(revision, batch), other.apply(revision, batch));
        }
        prop_assert_eq!(one, other);
    }

    #[test]
    fn state_from_a_snapshot_stays_equal_to_the_original(
        batches in batches(),
        cut in any::<prop::sample::Index>(),
    ) {
        let cut = cut.index(batches.len());
        let mut original = State::default();
        let mut resumed = State::default();
        for (at, (revision, batch)) in revisions().zip(&batches).enumerate() {
            if at == cut {
                let written = serde_json::to_string(&original).unwrap();
                resumed = serde_json::from_str(&written).unwrap();
                prop_assert_eq!(&resumed, &original);
            }
            let applied = original.apply(revision, batch);
            if at >= cut {
                prop_assert_eq!(resumed.apply(revision, batch), applied);
            }
        }
        prop_assert_eq!(resumed, original);
    }

    #[test]
    fn rejected_command_changes_only_the_revision(batches in batches(), last in command()) {
        let mut state = State::default();
        let mut now = UnixMillis(0);
        for (revision, batch) in revisions().zip(&batches) {
            state.apply(revision, batch);
            now = batch.at;
        }
        let before = state.clone();
        let next = Revision(before.revision().0 + 1);
        let applied = state.apply(next, &Batch { at: now, commands: vec![last] });
        if applied.outcomes.iter().all(Result::is_err) {
            prop_assert_eq!(applied.changed, vec![]);
            let mut expected = before;
            expected.skip_to(next);
            prop_assert_eq!(state, expected);
        }
    }

    #[test]
    fn vip_of_an_exported_service_never_changes(batches in batches()) {
        let mut state = State::default();
        let mut assigned: BTreeMap<ServiceId, Vip> = BTreeMap::new();
        for (revision, batch) in revisions().zip(&batches) {
            // A service can be withdrawn and lose its VIP within a batch, so each command is its
            // own.
            for command in &batch.commands {
                state.apply(revision, &Batch { at: batch.at, commands: vec![command.clone()] });
                let is_exported = |service: &ServiceId| state.exports_of(service).next().is_some();
                for (service, vip) in assigned.iter().filter(|(service, _)| is_exported(service)) {
                    prop_assert_eq!(state.vip(service), Some(vip));
                }
                let exported = state.vips().filter(|(service, _)| is_exported(service));
                assigned = exported.map(|(service, vip)| (service.clone(), *vip)).collect();
            }
        }
    }

    /// Items that are not reported as changed look the same to every cluster.
    #[test]
    fn every_visible_change_is_reported(batches in batches()) {
        let watchers: Vec<ClusterId> = ["east", "south", "west"].map(|c| c.parse().unwrap()).to_vec();
        let mut state = State::default();
        for (revision, batch) in revisions().zip(&batches) {
            let before = state.clone();
            let applied = state.apply(revision, batch);
            for watcher in &watchers {
                let keys = before.snapshot_for(watcher).into_iter().chain(state.snapshot_for(watcher));
                for key in keys.map(|item| item.key()).filter(|key| !applied.changed.contains(key)) {
                    let was = before.visible(watcher, &key).map(without_renewals);
                    let is = state.visible(watcher, &key).map(without_renewals);
                    prop_assert_eq!(was, is, "{:?} changed without a report", key);
                }
            }
        }
    }

    #[test]
    fn batch_survives_serialization(batches in batches()) {
        let written = serde_json::to_string(&batches).unwrap();
        prop_assert_eq!(serde_json::from_str::<Vec<Batch>>(&written).unwrap(), batches);
    }
}

/// Clears fields whose changes are not reported: when a lease expires, and the generation of an
/// unchanged export.
fn without_renewals(item: Item) -> Item {
    match item {
        Item::Cluster(mut cluster) => {
            if let Lease::Held { until, .. } = &mut cluster.lease {
                *until = UnixMillis(0);
            }
            Item::Cluster(cluster)
        }
        Item::Export(mut export) => {
            Arc::make_mut(&mut export).generation = Generation(0);
            Item::Export(export)
        }
        other => other,
    }
}
