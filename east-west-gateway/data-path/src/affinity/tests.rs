use agent_data_plane::{TargetGroup, Via};
use federation_model::AppProtocol;
use tokio::time::advance;

use super::*;

const TIMEOUT_SECONDS: u32 = 60;

/// A port whose targets are these hosts, by priority.
fn port(priorities: &[&[u16]]) -> EgressListener {
    let target = |host: &u16| {
        let address = SocketAddr::from(([10, 0, 0, 1], *host));
        Target::new(address, "east".parse().unwrap(), Via::Plain)
    };
    let group = |hosts: &&[u16]| TargetGroup {
        targets: hosts.iter().map(target).collect(),
    };

    EgressListener {
        sticky: true,
        affinity_seconds: NonZeroU32::new(TIMEOUT_SECONDS),
        groups: Vec::from_iter(priorities.iter().map(group)).into(),
        ..EgressListener::new(AppProtocol::Tcp, Vec::new())
    }
}

/// The host of a client whose hash prefers the first one. `ejected` has failed.
fn choose(table: &AffinityTable, client: &str, priorities: &[&[u16]], ejected: u16) -> u16 {
    let port = port(priorities);
    let health = |target: &Target| {
        if target.address.port() == ejected {
            TargetHealth::LastResort
        } else {
            TargetHealth::Healthy
        }
    };

    let mut order = port.targets().take(1).collect();
    table.prefer_target(client, &port, health, &mut order);
    order[0].address.port()
}

#[tokio::test(start_paused = true)]
async fn client_keeps_its_target_until_it_is_idle_for_the_timeout() {
    let table = AffinityTable::new(8);
    assert_eq!(choose(&table, "a", &[&[1]], 0), 1);

    for _ in 0..3 {
        advance(Duration::from_secs((TIMEOUT_SECONDS - 1).into())).await;
        assert_eq!(choose(&table, "a", &[&[2, 1]], 0), 1);
    }

    advance(Duration::from_secs(TIMEOUT_SECONDS.into())).await;
    assert_eq!(choose(&table, "a", &[&[2, 1]], 0), 2);
}

#[tokio::test]
async fn client_returns_after_an_ejection_but_not_after_a_removal() {
    let table = AffinityTable::new(8);
    choose(&table, "a", &[&[1]], 0);

    assert_eq!(choose(&table, "a", &[&[2, 1]], 1), 2);
    assert_eq!(choose(&table, "a", &[&[2, 1]], 0), 1);

    assert_eq!(choose(&table, "a", &[&[2]], 0), 2);
    assert_eq!(choose(&table, "a", &[&[1, 2]], 0), 2);
}

#[tokio::test]
async fn client_follows_a_failover() {
    let table = AffinityTable::new(8);
    choose(&table, "a", &[&[1], &[2]], 0);

    assert_eq!(choose(&table, "a", &[&[2], &[1]], 0), 2);
}

#[tokio::test(start_paused = true)]
async fn full_table_keeps_its_sessions_until_they_expire() {
    let table = AffinityTable::new(1);
    choose(&table, "a", &[&[1]], 0);
    choose(&table, "b", &[&[1]], 0);
    assert_eq!(choose(&table, "b", &[&[2, 1]], 0), 2);
    assert_eq!(choose(&table, "a", &[&[2, 1]], 0), 1);

    advance(Duration::from_secs(TIMEOUT_SECONDS.into())).await;
    choose(&table, "b", &[&[1]], 0);
    assert_eq!(choose(&table, "b", &[&[2, 1]], 0), 1);
}
