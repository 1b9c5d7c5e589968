//! `isthmus-lab` in the background: its commands work, and no process remains after `down` or a
//! crash.

use std::path::Path;

use multi_cluster_e2e_lab::process::Status;
use multi_cluster_e2e_lab::process::proc_stat::is_alive;
use multi_cluster_e2e_lab::state::LabState;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{ProgramOutput, TIMEOUT, run};

async fn lab(dir: &Path, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let dir = dir.display().to_string();
    run("isthmus-lab", &[args, &["--dir", &dir]].concat()).await
}

fn running(state: &LabState) -> Vec<(String, u32, u64)> {
    let one =
        |(name, process): (&String, &multi_cluster_e2e_lab::state::ProcessState)| match process
            .status
        {
            Status::Running { pid, started } => Some((name.clone(), pid, started)),
            Status::Stopped | Status::Exited { .. } => None,
        };
    state.processes.iter().filter_map(one).collect()
}

async fn wait_exited(processes: &[(String, u32, u64)]) -> anyhow::Result<()> {
    let check = || async {
        let remaining: Vec<&String> = processes
            .iter()
            .filter(|(_, pid, at)| is_alive(*pid, *at))
            .map(|(n, ..)| n)
            .collect();

        Ok(if remaining.is_empty() {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{remaining:?} still run"))
        })
    };

    wait_until("all processes to exit", TIMEOUT, check)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn detached_lab_accepts_commands_until_it_is_stopped() -> anyhow::Result<()> {
    let parent = tempfile::tempdir()?;
    let dir = parent.path().join("lab");
    let args = [
        "up",
        "--detach",
        "--random-ports",
        "--servers",
        "1",
        "--clusters",
        "east,west",
        "--wan",
        "east-west=5ms,1%",
    ];
    let up = lab(
        &dir,
        &[&args[..], &["--links", "proxy", "-o", "json"]].concat(),
    )
    .await?;
    assert_eq!(up.code, Some(0), "{up}");
    let state: LabState = serde_json::from_str(&up.stdout)?;
    let processes = running(&state);
    assert_eq!(processes.len(), state.processes.len(), "{up}");

    let again = lab(&dir, &["up", "--detach"]).await?;
    assert!(
        again.code == Some(1) && again.stderr.contains("runs in"),
        "{again}"
    );

    let url = "http://echo.demo.svc.clusterset.local:8080/hello";
    let curl = lab(&dir, &["curl", "east", url]).await?;
    assert!(
        curl.code == Some(0) && curl.stdout.contains(r#""path":"/hello""#),
        "{curl}"
    );
    let dig = lab(&dir, &["dig", "east", "peers.demo.svc.clusterset.local"]).await?;
    assert!(
        dig.code == Some(0) && dig.stdout.matches("\tA\t").count() == 2,
        "{dig}"
    );
    let unknown = lab(&dir, &["dig", "east", "nosuch.demo.svc.clusterset.local"]).await?;
    assert!(
        unknown.code == Some(1) && unknown.stdout.contains("NXDOMAIN"),
        "{unknown}"
    );

    let links = lab(&dir, &["link"]).await?;
    assert!(
        links.stdout.contains("east west") && links.stdout.contains("west servers"),
        "{links}"
    );
    for (change, shown) in [
        ("--delay=7ms", "up     7ms,1%"),
        ("--reset", "reset  7ms,1%"),
        ("--heal", "up     5ms,1%"),
    ] {
        let link = lab(&dir, &["link", "west", "east", change]).await?;
        assert!(
            link.code == Some(0) && link.stdout.contains(shown),
            "{change}: {link}"
        );

        let curl = lab(&dir, &["curl", "east", url]).await?;
        assert_eq!(
            curl.code,
            Some(i32::from(change == "--reset")),
            "{change}: {curl}"
        );
    }
    let unknown = lab(&dir, &["link", "east", "mars", "--down"]).await?;
    assert!(
        unknown.code == Some(1) && unknown.stderr.contains("no link leads to mars"),
        "{unknown}"
    );
    let half = lab(&dir, &["link", "east", "--down"]).await?;
    assert_eq!(half.code, Some(2), "{half}");

    let stop = lab(&dir, &["stop", "west-echo-1", "--hard"]).await?;
    assert_eq!(stop.code, Some(0), "{stop}");
    let status = lab(&dir, &["status"]).await?;
    assert!(
        status
            .stdout
            .lines()
            .any(|l| l.starts_with("west-echo-1") && l.contains("stopped")),
        "{status}"
    );
    let failed = lab(&dir, &["curl", "east", url]).await?;
    assert_eq!(failed.code, Some(1), "{failed}");
    let start = lab(&dir, &["start", "west-echo-1"]).await?;
    assert_eq!(start.code, Some(0), "{start}");
    let unknown = lab(&dir, &["stop", "nosuch"]).await?;
    assert!(
        unknown.code == Some(1) && unknown.stderr.contains("west-gateway"),
        "{unknown}"
    );
    let logs = lab(&dir, &["logs", "east-agent", "-n", "1"]).await?;
    assert!(
        logs.code == Some(0) && logs.stdout.lines().count() == 1,
        "{logs}"
    );

    let manifest = dir.join("clusters/east/manifests/own.yaml");
    std::fs::write(
        &manifest,
        "apiVersion: v1\nkind: Namespace\nmetadata: {name: own}\n",
    )?;
    let down = lab(&dir, &["down"]).await?;
    assert_eq!(down.code, Some(0), "{down}");
    wait_exited(&processes).await?;
    assert!(manifest.exists(), "the user's YAML was deleted");
    let after = lab(&dir, &["status"]).await?;
    assert!(
        after.code == Some(1) && after.stdout.contains("has ended"),
        "{after}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_lab_leaves_no_processes() -> anyhow::Result<()> {
    let parent = tempfile::tempdir()?;
    let dir = parent.path().join("lab");

    let up = lab(
        &dir,
        &[
            "up",
            "--detach",
            "--random-ports",
            "--servers",
            "1",
            "--clusters",
            "east",
            "-o",
            "json",
        ],
    )
    .await?;

    assert_eq!(up.code, Some(0), "{up}");

    let state: LabState = serde_json::from_str(&up.stdout)?;
    let processes = running(&state);
    let killed = tokio::process::Command::new("kill")
        .args(["-9", &state.supervisor.to_string()])
        .status()
        .await?;
    assert!(killed.success());

    wait_exited(&processes).await
}
