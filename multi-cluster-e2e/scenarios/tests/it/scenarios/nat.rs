//! A cluster without an inbound address exports its services, also after its NAT has lost its
//! state.

use std::time::Duration;

use anyhow::Context;
use multi_cluster_e2e_lab::wan::check_nat_support;
use multi_cluster_e2e_scenarios::paths::{
    check_datagrams, check_identities, start_with_paths, wait_reachable,
};
use multi_cluster_e2e_scenarios::{TIMEOUT, answering_cluster, retry, run, stop_lab};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Whether this process can create a NAT. If not, the test is skipped.
fn has_real_nat() -> bool {
    let support = check_nat_support();
    if let Err(error) = &support {
        federation_testkit::skip(&format!("{error:#}"));
    }
    support.is_ok()
}

/// A slow machine cannot make this false.
async fn hangs(action: impl Future) -> bool {
    timeout(Duration::from_millis(300), action).await.is_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_behind_nat_exports_with_identities_and_scopes() -> anyhow::Result<()> {
    let lab = start_with_paths(&["west"], &[]).await?;
    wait_reachable(&lab, "echo").await?;
    assert_eq!(answering_cluster(&lab, "south", "reports").await?, "west");

    let east = lab
        .cluster("east")?
        .connectivity
        .as_ref()
        .context("east has no internal port")?;

    check_identities(&lab, east.internal).await?;
    check_datagrams(&lab).await?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_work_again_after_nat_loses_its_state() -> anyhow::Result<()> {
    if !has_real_nat() {
        return Ok(());
    }

    let lab = start_with_paths(&["west"], &[]).await?;
    wait_reachable(&lab, "echo").await?;
    lab.wan()?.flush_nat("west")?;
    wait_reachable(&lab, "echo").await?;
    assert_eq!(answering_cluster(&lab, "west", "counter").await?, "south");

    stop_lab(&lab).await
}

/// The other tests assume this. The sockets of a test belong to the first cluster.
#[tokio::test(flavor = "multi_thread")]
async fn lab_nat_translates_addresses_and_drops_packets_without_state() -> anyhow::Result<()> {
    if !has_real_nat() {
        return Ok(());
    }
    let lab = start_with_paths(&["east"], &[]).await?;
    let east = lab.cluster("east")?;
    let west = lab.cluster("west")?;
    let listener = TcpListener::bind((west.gateway.ip(), 0)).await?;
    let address = (
        west.advertised_address().ip(),
        listener.local_addr()?.port(),
    );
    let mut client = timeout(TIMEOUT, TcpStream::connect(address)).await??;
    let (mut server, source) = listener.accept().await?;
    assert_eq!(source.ip(), east.advertised_address().ip());
    assert!(hangs(TcpStream::connect(east.advertised_address())).await);

    lab.wan()?.flush_nat("east")?;
    for stream in [&mut client, &mut server] {
        stream.write_u8(1).await?;
    }
    assert_eq!(
        tokio::join!(hangs(client.read_u8()), hangs(server.read_u8())),
        (true, true)
    );
    timeout(TIMEOUT, TcpStream::connect(address)).await??;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lab_command_reports_whether_nat_is_real() -> anyhow::Result<()> {
    let parent = tempfile::tempdir()?;
    let dir = format!("--dir={}", parent.path().join("lab").display());
    let lab = async |args: &[&str]| run("isthmus-lab", &[args, &[&dir]].concat()).await;
    let up = lab(&[
        "up",
        "--detach",
        "--random-ports",
        "--servers=1",
        "--nat=east,west",
        "--relay=south",
    ])
    .await?;
    let flushed = lab(&["flush-nat", "west"]).await?;
    let public = lab(&["flush-nat", "south"]).await?;
    let call = async || {
        let curl = lab(&[
            "curl",
            "east",
            "http://echo.demo.svc.clusterset.local:8080/",
        ])
        .await?;
        anyhow::ensure!(curl.code == Some(0), "{curl}");
        Ok(())
    };
    let called = retry("west to respond", call).await;
    // The lab is in the background, so it is stopped before any assertion.
    lab(&["down"]).await?;

    let is_real = check_nat_support().is_ok();
    let message = if is_real {
        "east, west behind real NAT"
    } else {
        "without real NAT"
    };
    assert!(
        up.code == Some(0) && up.stderr.contains(message) && up.stdout.contains("(relay)"),
        "{up}"
    );
    assert_eq!(flushed.code == Some(0), is_real, "{flushed}");
    assert_eq!(public.code, Some(1), "{public}");
    called
}
