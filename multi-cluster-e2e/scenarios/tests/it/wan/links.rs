//! The faults of the lab's links do to plain TCP what the other tests assume.

use std::io::ErrorKind;
use std::time::Duration;

use multi_cluster_e2e_lab::wan::{LinkChange, LinkStatus};
use multi_cluster_e2e_scenarios::failover::set_link;

use super::service::{Client, Service, is_kind};
use super::{EAST_WEST, start_lab, stop_lab};

/// A slow machine cannot make this false.
async fn hangs(action: impl Future) -> bool {
    tokio::time::timeout(Duration::from_millis(300), action)
        .await
        .is_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn link_faults_affect_only_their_packets() -> anyhow::Result<()> {
    let Some(lab) = start_lab(1, &EAST_WEST, "east-west=2ms").await? else {
        return Ok(());
    };
    let wan = lab.wan()?;
    let service = Service::export(&lab).await?;
    let mut open = Client::reach(service.direct, "west").await?;

    let mut killed = Client::reach(service.direct, "west").await?;
    wan.kill_connection(EAST_WEST, killed.port()?)?;
    assert!(hangs(killed.ask()).await);
    open.ask().await?;

    set_link(&lab, EAST_WEST, LinkStatus::DropSyn)?;
    assert!(hangs(Client::connect(service.direct)).await);
    open.ask().await?;

    set_link(&lab, EAST_WEST, LinkStatus::Reset)?;
    open.expect_reset().await?;
    assert!(
        Client::connect(service.direct)
            .await
            .is_err_and(|error| is_kind(&error, ErrorKind::ConnectionRefused))
    );

    // Data still reaches west when only the opposite direction is cut.
    wan.change(EAST_WEST, &LinkChange::Heal)?;
    let west = lab.cluster("west")?;
    let listener = tokio::net::TcpListener::bind((west.gateway.ip(), 0)).await?;
    let mut client = Client::connect(
        (
            west.advertised_address().ip(),
            listener.local_addr()?.port(),
        )
            .into(),
    )
    .await?;
    let (server, _) = listener.accept().await?;
    wan.change(["west", "east"], &LinkChange::CutOneWay)?;
    client.start_waiting().await?;
    tokio::time::timeout(super::TIMEOUT, server.peek(&mut [0])).await??;
    drop(server);
    assert!(hangs(client.ask()).await);
    stop_lab(&lab).await
}
