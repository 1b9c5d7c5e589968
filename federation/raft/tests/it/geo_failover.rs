//! Drains with options, capacities and global hosts are stored in the log, in snapshots and in
//! backups.

use federation_model::command::Registration;
use federation_model::global_host::{HostGrant, IngressHost};
use federation_model::testing::{self, parse};
use federation_model::{
    Backup, Command, DrainOptions, Export, Operator, Rate, Rejection, SessionNumber, State,
    Traffic, UnixMillis,
};
use federation_testkit::eventually;

use crate::harness::{Group, TIMEOUT, token};

/// The last two are rejected.
fn commands() -> Vec<Command> {
    let east = || parse("east");
    let host = || parse("*.example.com");
    let by = || Operator::from_certificate("ana");

    let ingress = IngressHost {
        addresses: [parse("192.0.2.1")].into(),
        alias: None,
        is_ready: true,
    };

    let export = Export {
        capacity: Some(Rate::per_second(7)),
        ..testing::export("east", "demo/a")
    };

    let options = DrainOptions {
        expires_after_ms: Some(3_600_000),
        max_error_increase: Some(10),
        close_after_ms: Some(0),
        is_last_resort: false,
    };

    let drain = |scope, sequence| Command::StartDrain {
        cluster: east(),
        scope: parse(scope),
        to: Traffic::NONE,
        duration_ms: 0,
        options,
        checked_at: Some(sequence),
        by: by(),
    };

    let scope = parse("*");
    let service = parse("demo/a");

    vec![
        Command::RegisterCluster(Registration {
            ingress_hosts: [(host(), ingress)].into(),
            ..testing::registration("east", 1)
        }),
        Command::PutExport {
            instance: testing::instance(1),
            session: SessionNumber::default(),
            export: export.into(),
        },
        Command::GrantHost {
            host: host(),
            grants: [(
                east(),
                HostGrant {
                    priority: 1,
                    weight: Some(3),
                },
            )]
            .into(),
            by: by(),
        },
        drain("*", 0),
        drain("demo/a", 1),
        drain("zone=a", 2),
        drain("zone=b", 2),
        Command::AbortDrain {
            cluster: east(),
            scope,
            started_at: UnixMillis(1),
            service,
            failed_share: 20,
        },
    ]
}

/// Everything that the commands have set, without the lease.
fn stored(state: &State) -> String {
    let clusters = state.clusters().map(|it| {
        (
            &it.partial_traffic,
            &it.closing,
            &it.ingress_hosts,
            &it.host_grants,
        )
    });

    let drains = Vec::from_iter(state.all_drains());
    let exports = Vec::from_iter(state.exports());

    format!(
        "{:?}",
        (
            Vec::from_iter(clusters),
            drains,
            exports,
            state.drain_sequence()
        )
    )
}

async fn wait_for_all(group: &Group, expected: &str) {
    let has_all = async || {
        group
            .nodes()
            .iter()
            .all(|node| node.read(|state, _| stored(state) == expected))
    };
    eventually(TIMEOUT, has_all).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn drains_capacities_and_hosts_survive_snapshot_restart_and_backup() {
    let mut group = Group::with_snapshots_every(3, 10).await;
    let leader = group.leader().await.id();
    let followers = Vec::from_iter(group.ids().into_iter().filter(|id| *id != leader));
    group.stop_server(followers[0]).await;
    // A follower forwards the commands and receives the rejections.
    let committed = group.node(followers[1]).propose(commands()).await.unwrap();
    let rejections = Vec::from_iter(committed.outcomes.into_iter().filter_map(Result::err));
    assert_eq!(
        rejections,
        [
            Rejection::DrainsChanged,
            Rejection::NoDrain {
                cluster: parse("east")
            }
        ]
    );
    for number in 0..50 {
        group
            .node(leader)
            .propose(vec![token(number)])
            .await
            .unwrap();
    }
    eventually(TIMEOUT, async || {
        group.node(leader).status().snapshot_index > 30
    })
    .await
    .unwrap();
    let state = group.node(leader).read(|state, _| state.clone());
    assert_eq!((state.all_drains().count(), state.drain_sequence()), (3, 3));
    let expected = stored(&state);
    group.start_server(followers[0]).await;
    wait_for_all(&group, &expected).await;

    for id in group.ids() {
        group.stop_server(id).await;
    }
    for id in group.ids() {
        group.start_server(id).await;
    }
    wait_for_all(&group, &expected).await;
    group.stop().await;

    let at = state.now();
    let backup = Backup::of(state, parse("lab"), at, "0.1.0".to_owned());
    let group = Group::restored_from(1, &backup.to_bytes().unwrap()).await;
    wait_for_all(&group, &expected).await;
    group.stop().await;
}
