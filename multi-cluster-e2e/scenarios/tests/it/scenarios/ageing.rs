//! A clusterset after years, after a sleep, and with wrong clocks. The lab's CAs live for 30 days,
//! so each test also needs their extension.

mod clocks;

use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use federation_trust::Lifetime;
use federation_trust::ca::{KeyKind, RootCa};
use multi_cluster_e2e_lab::ca::{issue_cluster_ca, write_secret};
use multi_cluster_e2e_lab::client::http::get_through_envoy;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::samples::GUARDED;
use multi_cluster_e2e_lab::topology::Trust;
use multi_cluster_e2e_scenarios::{answering_cluster, retry, start_lab, stop_lab};
use serde_json::Value;

use self::clocks::{Change, ClockLab, DAY, HOUR, YEAR};

const BOTH: [&str; 2] = ["east", "west"];

/// A lab in which only west exports `west-only`. `None` if the test is skipped.
async fn start(
    change: Change,
    clusters: &[&str],
    trust: Trust,
) -> anyhow::Result<Option<ClockLab>> {
    let spec = LabSpec {
        samples: false,
        trust,
        ..LabSpec::default()
    };
    let Some(mesh) = ClockLab::start(change, clusters, spec).await? else {
        return Ok(None);
    };

    add_exporter(&mesh.lab, "west", "west-only")?;
    answering_cluster(&mesh.lab, "east", "west-only").await?;
    Ok(Some(mesh))
}

/// The ids of the CAs of east.
async fn cas_of_east(mesh: &ClockLab) -> anyhow::Result<Vec<Value>> {
    let status = mesh.isthmus(&["trust", "status"]).await?;
    let cas = status["domains"][0]["authorities"]
        .as_array()
        .context("no CAs")?;
    Ok(cas.iter().map(|ca| ca["id"].clone()).collect())
}

async fn wait_rotated(mesh: &ClockLab, first: &[Value]) -> anyhow::Result<()> {
    mesh.until("the rotation of east's CA", async || {
        let cas = cas_of_east(mesh).await?;
        ensure!(cas.len() == 1 && cas != first, "{cas:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn clusterset_works_for_ten_years_without_an_operator() -> anyhow::Result<()> {
    let Some(mesh) = start(Change::TimePasses, &BOTH, Trust::Separate).await? else {
        return Ok(());
    };
    let first = cas_of_east(&mesh).await?;

    for half_year in 1..=21 {
        mesh.set_all_clocks(half_year * YEAR / 2)?;
        mesh.wait_working()
            .await
            .with_context(|| format!("after {half_year} half years"))?;

        if half_year == 14 {
            wait_rotated(&mesh, &first).await?;
        }
    }
    mesh.wait_healthy(21 * YEAR / 2).await?;

    let status = mesh.isthmus(&["trust", "status"]).await?;
    let rows = status["certificates"]
        .as_array()
        .context("no certificates")?;
    let kinds: Vec<&Value> = rows.iter().map(|row| &row["kind"]).collect();
    assert_eq!(
        kinds,
        [
            "clusterset_authority",
            "server",
            "agent",
            "cluster_authority",
            "gateway",
            "operator"
        ]
    );
    assert!(
        rows.iter()
            .all(|row| row["remaining_seconds"].as_i64() > Some(0)),
        "{status}"
    );

    stop_lab(&mesh.lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn clusterset_recovers_from_a_sleep_and_from_a_clock_that_was_ahead() -> anyhow::Result<()> {
    let Some(mesh) = start(Change::WallClock, &BOTH, Trust::Separate).await? else {
        return Ok(());
    };

    for offset in [3 * DAY, YEAR, 3 * DAY] {
        mesh.set_all_clocks(offset)?;
        mesh.wait_healthy(offset).await?;
    }

    mesh.set_clocks(&["west"], 3 * DAY - 630)?;
    mesh.wait_problem("clock_differs", "cluster west is 10 min behind")
        .await?;

    // West now rejects each new certificate, and its open streams hide that.
    mesh.set_clocks(&["server", "operator", "east"], 5 * DAY)?;
    mesh.wait_problem("certificate_ending", "agent of west expired")
        .await?;

    stop_lab(&mesh.lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn start_with_a_wrong_date_destroys_nothing() -> anyhow::Result<()> {
    let Some(mesh) = start(Change::WallClock, &BOTH, Trust::Separate).await? else {
        return Ok(());
    };
    let west = mesh.lab.cluster("west")?;
    let server = &mesh.lab.topology().servers[0];
    let key_file = mesh.lab.layout().cluster("west").join("data/ca.key");
    let key = std::fs::read(&key_file)?;

    for wrong_offset in [-20 * YEAR, 11 * YEAR] {
        for name in [server.name(), west.agent_name()] {
            mesh.lab.stop(&name, true).await?;
        }
        mesh.set_clocks(&["server", "west"], wrong_offset)?;
        for (name, address) in [
            (server.name(), server.http),
            (west.agent_name(), west.agent_http),
        ] {
            mesh.lab.start(&name).await?;
            mesh.lab.wait_ready(&name, address).await?;
        }

        mesh.set_all_clocks(0)?;
        mesh.wait_healthy(0).await?;

        // The second date starts a rotation, which replaces the key only after all clusters agree.
        if wrong_offset < 0 {
            assert_eq!(std::fs::read(&key_file)?, key);
        }
    }

    stop_lab(&mesh.lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_continues_without_a_forgotten_cluster_which_can_still_return()
-> anyhow::Result<()> {
    let Some(mesh) = start(
        Change::TimePasses,
        &["east", "west", "south"],
        Trust::Shared,
    )
    .await?
    else {
        return Ok(());
    };
    let lab = &mesh.lab;
    let south = lab.cluster("south")?;
    let first = cas_of_east(&mesh).await?;

    lab.stop(&south.agent_name(), true).await?;
    mesh.wait_problem("cluster_expired", "south").await?;

    let read = |name| std::fs::read_to_string(lab.layout().ca().join(name));
    let root = RootCa::load(&read("root-cert.pem")?, &read("root-key.pem")?)?;
    issue_cluster_ca(lab.layout(), lab.topology(), "east", &root)?;
    mesh.until("the announcement of the new CA", async || {
        ensure!(cas_of_east(&mesh).await?.len() == 2);
        Ok(())
    })
    .await?;

    mesh.set_all_clocks(2 * HOUR)?;
    mesh.wait_problem("rotation_stalled", "south").await?;
    mesh.set_all_clocks(3 * DAY)?;
    wait_rotated(&mesh, &first).await?;

    mesh.set_all_clocks(25 * DAY)?;
    mesh.wait_problem(
        "certificate_ending",
        "configured CA certificate of west expires",
    )
    .await?;

    // All configured certificates have ended.
    mesh.set_all_clocks(200 * DAY)?;
    mesh.wait_working().await?;
    lab.start(&south.agent_name()).await?;
    mesh.until("a call from south", async || {
        lab.curl("south", "http://west-only.demo.svc.clusterset.local:8080/")
            .await?
            .backend()
            .map(drop)
    })
    .await?;

    stop_lab(lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn envoys_accept_a_ca_whose_certificate_has_expired() -> anyhow::Result<()> {
    let spec = LabSpec {
        envoy: true,
        trust: Trust::Shared,
        ..LabSpec::default()
    };
    let lab = start_lab(&BOTH, spec).await?;
    let day = Duration::from_secs(86_400);

    for cluster in &lab.topology().clusters {
        let processes = [cluster.agent_name(), cluster.envoy_name()];
        for name in &processes {
            lab.stop(name, true).await?;
        }

        let past = Lifetime::starting_at(SystemTime::now() - 100 * day, 90 * day);
        let domain = format!("{}.lab", cluster.id).parse()?;
        let ca =
            RootCa::create(KeyKind::EcdsaP256, past)?.issue(&domain, KeyKind::EcdsaP256, past)?;
        let data = lab.layout().cluster(cluster.id.as_str()).join("data");
        let configured = lab.layout().cluster_ca(cluster.id.as_str());
        for (certificate, key) in [
            (data.join("ca.pem"), data.join("ca.key")),
            (
                configured.join("cert-chain.pem"),
                configured.join("ca-key.pem"),
            ),
        ] {
            write_secret(&certificate, &ca.chain().to_pem())?;
            write_secret(&key, &ca.key_pem())?;
        }

        for name in &processes {
            lab.start(name).await?;
        }
    }

    let url = format!("http://{GUARDED}.demo.svc.clusterset.local:8080/");
    retry("a call with mTLS between two Envoys", async || {
        get_through_envoy(lab.cluster("east")?, &url)
            .await?
            .backend()
    })
    .await?;

    stop_lab(&lab).await
}
