//! West has no inbound address, and dials out through a real Squid: it joins, calls other clusters,
//! and exports. As root, Squid allows only port 443.

mod half_close;
mod squid;

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::http::get_through_envoy;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{
    TIMEOUT, answering_cluster, start_lab, stop_lab, wait_status_matches,
};

use self::squid::{PASSWORD, Squid};

/// Far more than the handshakes and pings of the whole test.
const PAYLOAD_BYTES: usize = 300_000;
/// Envoy limits the headers of a request to 60 KiB.
const URL_BYTES: usize = 30_000;
const HTTPS_PORT: u16 = 443;

/// Starts `east`, `west` and `south`, of which only `west` uses Squid. `None` if the test is
/// skipped.
async fn start_with_squid(
    nat: &[&str],
    relays: &[&str],
) -> anyhow::Result<Option<(Arc<Lab>, Squid)>> {
    let published_port = match TcpListener::bind((Ipv4Addr::LOCALHOST, HTTPS_PORT)) {
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            federation_testkit::skip("it ran on a random port, because port 443 needs root");
            None
        }
        _ => Some(HTTPS_PORT),
    };
    let Some(squid) = Squid::start(published_port).await? else {
        return Ok(None);
    };

    let ids = |names: &[&str]| {
        names
            .iter()
            .map(|id| id.parse())
            .collect::<Result<Vec<_>, _>>()
    };

    let spec = LabSpec {
        envoy: Binaries::envoy().is_ok(),
        nat: ids(nat)?,
        relays: ids(relays)?,
        environment: [(
            "west".parse()?,
            vec![("HTTPS_PROXY".to_owned(), squid.url(PASSWORD))],
        )]
        .into(),
        published_port,
        ..LabSpec::default()
    };

    Ok(Some((
        start_lab(&["east", "west", "south"], spec).await?,
        squid,
    )))
}

/// Sends a payload to `service` without a proxy, and another through the Envoy, if there is one.
/// Returns the bytes.
async fn upload(lab: &Lab, from: &str, service: &str, exporter: &str) -> anyhow::Result<usize> {
    // HPACK does not compress this letter.
    let url = format!(
        "http://{service}.demo.svc.clusterset.local:8080/?{}",
        "X".repeat(URL_BYTES)
    );

    let cluster = lab.cluster(from)?;
    let clients: &[bool] = if cluster.envoy.is_some() {
        &[false, true]
    } else {
        &[false]
    };

    for &envoy in clients {
        let call = || async {
            let response = if envoy {
                get_through_envoy(cluster, &url).await
            } else {
                lab.curl(from, &url).await
            };
            Ok(Condition::from_result(
                response.and_then(|response| response.backend()),
            ))
        };

        let what = format!("{service} to respond to {from} (Envoy: {envoy})");
        for _ in 0..PAYLOAD_BYTES / URL_BYTES {
            assert_eq!(wait_until(&what, TIMEOUT, call).await?.0.cluster, exporter);
        }
    }

    Ok(clients.len() * PAYLOAD_BYTES)
}

async fn wait_reverse_session(lab: &Lab, open: bool) -> anyhow::Result<()> {
    let what = format!(
        "the reverse session from west to {}",
        if open { "open" } else { "end" }
    );
    wait_status_matches(lab, lab.cluster("east")?.gateway_http, &what, |status| {
        (status["reverse_sessions"]["from"]["west"].as_u64() > Some(0)) == open
    })
    .await
}

/// Runs the agent of west with another proxy URL, until its output contains `expected`.
async fn run_agent(
    lab: &Lab,
    name: &str,
    url: &str,
    verb: &[&str],
    expected: &str,
) -> anyhow::Result<()> {
    let mut args = vec![
        format!("HTTPS_PROXY={url}").into(),
        lab.binaries().program("isthmus-agent")?.into(),
    ];

    args.extend(verb.iter().map(Into::into));
    args.extend([
        "--config".into(),
        lab.layout().cluster("west").join("agent.toml").into(),
    ]);
    lab.launch(name, "env".into(), args)?;

    let logged = || async {
        let log = std::fs::read_to_string(lab.layout().log(name))?;
        ensure!(
            !log.contains("sesame"),
            "the output contains the password: {log}"
        );

        Ok(if log.contains(expected) {
            Condition::Met(())
        } else {
            Condition::NotMet(log)
        })
    };

    wait_until(&format!("{name} to report {expected:?}"), TIMEOUT, logged)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_behind_squid_joins_calls_and_exports() -> anyhow::Result<()> {
    let Some((lab, squid)) = start_with_squid(&["west"], &[]).await? else {
        return Ok(());
    };
    let east = lab.cluster("east")?;
    let west = lab.cluster("west")?;
    let south = lab.cluster("south")?;
    wait_reverse_session(&lab, true).await?;
    let outbound = upload(&lab, "west", "counter", "south").await?;
    let inbound = upload(&lab, "east", "echo", "west").await?;
    if west.envoy.is_some() {
        half_close::expect_responses(&lab, "east", "west").await?;
        half_close::expect_responses(&lab, "west", "south").await?;
    }

    squid.stop().await?;
    wait_reverse_session(&lab, false).await?;
    let to_server = squid.traffic_to(lab.topology().servers.first().context("no server")?.api)?;
    assert!(to_server.sent > 0, "the agent bypassed the proxy");
    let to_east = squid.traffic_to(east.gateway)?;
    let to_south = squid.traffic_to(south.gateway)?;
    assert!(
        to_south.sent > outbound,
        "outbound connections bypassed the proxy: {to_south:?}"
    );
    assert!(
        to_east.received > inbound,
        "callbacks bypassed the proxy: {to_east:?}"
    );

    squid.start_again()?;
    wait_reverse_session(&lab, true).await?;
    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");
    assert_eq!(answering_cluster(&lab, "west", "counter").await?, "south");
    for (name, http) in [
        (west.agent_name(), west.agent_http),
        (west.gateway_name(), west.gateway_http),
    ] {
        let log = std::fs::read_to_string(lab.layout().log(&name))?;
        let status = lab.observer().get(http, "/status");
        let config = lab.observer().get(http, "/config");

        for text in [log, status.await?, config.await?] {
            assert!(
                !text.contains("sesame"),
                "{name} shows the password: {text}"
            );
        }
    }

    let rejected = "407 Proxy Authentication Required; check the user and password in HTTPS_PROXY";
    let wrong = squid.url("close%20sesame");
    run_agent(
        &lab,
        "check",
        &squid.url(PASSWORD),
        &["check"],
        "ok      servers",
    )
    .await?;
    run_agent(&lab, "failing-check", &wrong, &["check"], rejected).await?;
    lab.stop(&west.agent_name(), true).await?;
    run_agent(&lab, "failing-agent", &wrong, &[], rejected).await?;
    tokio::try_join!(lab.down(), squid.stop()).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_behind_squid_and_nat_reach_each_other_through_relay() -> anyhow::Result<()> {
    let Some((lab, squid)) = start_with_squid(&["east", "west"], &["south"]).await? else {
        return Ok(());
    };
    let relay = lab.cluster("south")?.gateway;
    add_exporter(&lab, "east", "remote")?;
    let outbound = upload(&lab, "west", "remote", "east").await?;
    let inbound = upload(&lab, "east", "echo", "west").await?;
    if lab.cluster("west")?.envoy.is_some() {
        half_close::expect_responses(&lab, "east", "west").await?;
        half_close::expect_responses(&lab, "west", "east").await?;
    }

    tokio::try_join!(stop_lab(&lab), squid.stop())?;
    let traffic = squid.traffic_to(relay)?;
    assert!(
        traffic.sent > outbound,
        "outbound connections bypassed the proxy: {traffic:?}"
    );
    assert!(
        traffic.received > inbound,
        "callbacks bypassed the proxy: {traffic:?}"
    );
    Ok(())
}
