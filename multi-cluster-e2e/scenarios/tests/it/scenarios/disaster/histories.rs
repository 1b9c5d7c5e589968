//! Servers that start empty, from an old copy, or from what the clusters have stored.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;

use federation_testkit::addresses::unused_address;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_scenarios::{isthmus_json, stop_lab, wait_status_matches};

use super::*;

const FENCE: [&str; 5] = [
    "drain",
    "west",
    "--service=demo/whoami",
    "--over=1s",
    "--fence",
];

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to)?;
    }
    ensure!(
        Command::new("cp")
            .arg("-a")
            .arg(from)
            .arg(to)
            .status()?
            .success()
    );

    Ok(())
}

async fn addresses(lab: &Lab) -> anyhow::Result<Vec<IpAddr>> {
    let mut addresses = Vec::new();
    for service in ["echo", "whoami"] {
        let name = format!("{service}.demo.svc.clusterset.local");
        addresses.extend(lab.dig("south", &name, "A").await?.addresses());
    }

    Ok(addresses)
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_server_changes_nothing_and_recover_rebuilds_the_catalog() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    succeed(
        &lab,
        &["dns", "grant", "www.example.com", "--order=east,west"],
    )
    .await?;
    succeed(&lab, &FENCE).await?;
    wait_served(&lab, "south", "whoami", "east").await?;
    let before = addresses(&lab).await?;

    let data = lab.layout().server(1).join("data");
    lab.stop("server-1", true).await?;
    std::fs::remove_dir_all(&data)?;
    lab.start("server-1").await?;
    wait_problem(&lab, "data_lost").await?;

    // The operator steers through the agents, as without this server.
    let south = agents(&lab, &["south"])?;
    let undrain = run_isthmus(&lab, &["undrain", "west", "--service=demo/whoami", &south]).await?;
    assert!(undrain.stdout.contains("TrafficOverride"), "{undrain}");
    let services = succeed(&lab, &["services", &south]).await?;
    assert!(
        services.stdout.contains("whoami") && services.stderr.contains("lost its data"),
        "{services}"
    );

    wait_served(&lab, "south", "whoami", "east").await?;

    let file = lab.layout().root().join("recovered").display().to_string();
    succeed(
        &lab,
        &["recover", &agents(&lab, &["south"])?, "--save", &file],
    )
    .await?;
    lab.stop("server-1", true).await?;
    std::fs::remove_dir_all(&data)?;
    succeed(
        &lab,
        &[
            "snapshot",
            "restore",
            &file,
            "--data-dir",
            &data.display().to_string(),
        ],
    )
    .await?;
    lab.start("server-1").await?;

    succeed(&lab, &["check", "--wait=25s", "--critical-only"]).await?;
    assert!(
        succeed(&lab, &["dns", "hosts"])
            .await?
            .stdout
            .contains("www.example.com")
    );
    assert_eq!(
        isthmus_json(&lab, &["drains"]).await?["drains"][0]["service"],
        "demo/whoami"
    );
    succeed(
        &lab,
        &["undrain", "west", "--service=demo/whoami", "--over=1s"],
    )
    .await?;
    wait_served(&lab, "south", "whoami", "west").await?;
    assert_eq!(addresses(&lab).await?, before);

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn volume_snapshot_is_reported_and_undoes_no_removal() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    let data = lab.layout().server(1).join("data");
    let snapshot = lab.layout().root().join("snapshot");
    lab.stop("server-1", false).await?;
    copy(&data, &snapshot)?;
    lab.start("server-1").await?;
    succeed(&lab, &["check", "--wait=25s", "--critical-only"]).await?;

    // West is the only exporter of echo.
    let refused = run_isthmus(&lab, &["clusters", "remove", "west"]).await?;
    assert!(
        refused.code == Some(1) && refused.stderr.contains("demo/echo from south"),
        "{refused}"
    );
    succeed(&lab, &["clusters", "remove", "west", "--force"]).await?;
    add_exporter(&lab, "east", "later")?;
    wait_served(&lab, "south", "later", "east").await?;
    wait_served(&lab, "south", "whoami", "east").await?;

    lab.stop("server-1", true).await?;
    copy(&snapshot, &data)?;
    lab.start("server-1").await?;
    wait_problem(&lab, "rolled_back").await?;

    add_exporter(&lab, "south", "afterwards")?;
    wait_served(&lab, "east", "afterwards", "south").await?;
    wait_served(&lab, "south", "later", "east").await?;
    let clusters = succeed(&lab, &["clusters"]).await?;
    assert!(!clusters.stdout.contains("west"), "{clusters}");

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn returning_region_finds_the_new_server_and_stops_the_old_one() -> anyhow::Result<()> {
    let lab = start(LabSpec::default()).await?;
    for process in ["server-1", "east-agent", "east-gateway"] {
        lab.stop(process, true).await?;
    }

    let file = lab.layout().root().join("recovered").display().to_string();
    let data = lab.layout().root().join("new-server");
    succeed(
        &lab,
        &["recover", &agents(&lab, &["west"])?, "--save", &file],
    )
    .await?;
    succeed(
        &lab,
        &[
            "snapshot",
            "restore",
            &file,
            "--data-dir",
            &data.display().to_string(),
        ],
    )
    .await?;

    // The same ports on another address.
    let old = lab.topology().servers[0].api;
    let new = SocketAddr::new(unused_address(), old.port());
    let config = std::fs::read_to_string(lab.layout().server(1).join("server.toml"))?
        .replace(&format!("{}:", old.ip()), &format!("{}:", new.ip()))
        .replace(
            &*lab.layout().server(1).join("data").to_string_lossy(),
            &data.to_string_lossy(),
        );
    let config_file = lab.layout().root().join("new-server.toml");
    std::fs::write(&config_file, config)?;
    lab.launch(
        "new-server",
        lab.binaries().program("isthmus-server")?,
        vec!["--config".into(), config_file.into()],
    )?;

    // Only west is told the address.
    let config_file = lab.layout().cluster("west").join("agent.toml");
    let config = std::fs::read_to_string(&config_file)?;
    std::fs::write(
        &config_file,
        config.replace(&old.to_string(), &new.to_string()),
    )?;
    lab.stop("west-agent", false).await?;
    lab.start("west-agent").await?;

    let wait_moved = async |cluster| {
        let status = lab.cluster(cluster)?.agent_http;
        let has_moved =
            |status: &serde_json::Value| status["upstream"]["server"] == new.to_string();
        wait_status_matches(&lab, status, "the new server", has_moved).await
    };
    wait_moved("west").await?;
    wait_moved("south").await?;

    // Without its gateway, east hears nothing from the other clusters, as after their CA rotations.
    for process in ["server-1", "east-agent"] {
        lab.start(process).await?;
    }
    wait_moved("east").await?;

    // The old server stays stopped, also after a restart.
    lab.stop("server-1", true).await?;
    lab.start("server-1").await?;
    retry("the old server to refuse", async || {
        let drain = run_isthmus(&lab, &["drain", "west", "--force", "--detach"]).await?;
        ensure!(drain.stderr.contains("has stopped for good"), "{drain}");
        Ok(())
    })
    .await?;

    stop_lab(&lab).await
}
