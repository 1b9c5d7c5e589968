//! Runs every command for `isthmus` and `isthmus-lab` that the documentation prints, in a lab.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::layout::Layout;
use multi_cluster_e2e_lab::state::LabState;
use tokio::process::Command;

use super::{code_blocks, root};

/// Longest time for one command.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Shorter times, paths that every user can write to, and the steps that have no command.
const REPLACED: [(&str, &str); 6] = [
    ("--over 5m", "--over 2s"),
    ("--over 2m", "--over 1s"),
    ("--hold 10m", "--hold 1s"),
    ("/etc/isthmus/", ""),
    ("/var/lib/isthmus", "restored"),
    // Its agents would get no changes until they notice that a running server has no leader.
    (
        "isthmus members remove 3",
        "isthmus members remove 3 && target/debug/isthmus-lab stop server-3",
    ),
];

/// Beginnings of commands that cannot run here, with the reason.
const SKIPPED: [(&str, &str); 12] = [
    (
        "isthmus trust rotate-clusterset",
        "the lab has no Kubernetes",
    ),
    ("isthmus ca server", "the lab has no offline key"),
    ("isthmus promote", "the lab has no Kubernetes"),
    ("isthmus install", "the lab has no Kubernetes"),
    ("isthmus join", "the lab has no Kubernetes"),
    (
        "isthmus proxy status --context",
        "the lab has no Kubernetes",
    ),
    ("isthmus drain 192.0.2.7:15443", "the address is an example"),
    ("isthmus members remove 5", "the lab has three servers"),
    (
        "isthmus ca inspect ./east",
        "the files are those of a later guide",
    ),
    ("target/debug/isthmus-lab up", "the lab runs already"),
    (
        "target/debug/isthmus-lab stop",
        "other commands need the server",
    ),
    ("target/debug/isthmus-lab down", "the test stops the lab"),
];

/// The commands of a page, without comments.
fn commands(page: &str) -> anyhow::Result<Vec<String>> {
    let text = std::fs::read_to_string(root().join(page))
        .with_context(|| format!("cannot read {page}"))?;
    let blocks = code_blocks(&text)
        .into_iter()
        .filter(|(language, _)| language.is_empty());
    let mut found = Vec::new();

    for (_, block) in blocks {
        for line in block.replace("\\\n", " ").lines() {
            let line = line.trim();
            let is_ours =
                line.starts_with("isthmus ") || line.starts_with("target/debug/isthmus-lab ");

            // Hosts in `.example` do not exist.
            let is_runnable = !line.contains(".example") && !line.contains("localhost:7400");

            if is_ours && is_runnable && !SKIPPED.iter().any(|(begin, _)| line.starts_with(begin)) {
                let replaced = REPLACED
                    .iter()
                    .fold(line.to_owned(), |line, (from, to)| line.replace(from, to));
                found.push(replaced);
            }
        }
    }

    Ok(found)
}

/// A directory that looks like the repository, in which labs of the default name run.
struct Checkout {
    directory: tempfile::TempDir,
    programs: PathBuf,
}

impl Checkout {
    fn new() -> anyhow::Result<Self> {
        let isthmus = Binaries::locate()?.program("isthmus")?;
        let programs = isthmus
            .parent()
            .context("the program has no directory")?
            .to_owned();
        let directory = tempfile::tempdir()?;
        std::fs::create_dir(directory.path().join("target"))?;
        symlink(&programs, directory.path().join("target/debug"))?;

        Ok(Self {
            directory,
            programs,
        })
    }

    /// Runs a command of a page. `servers` are those of the lab.
    async fn run(&self, command: &str, servers: &str) -> anyhow::Result<String> {
        let running = Command::new("sh")
            .args(["-c", command])
            .current_dir(self.directory.path())
            .env(
                "PATH",
                format!("{}:{}", self.programs.display(), std::env::var("PATH")?),
            )
            .env("ISTHMUS_SERVERS", servers)
            .env("ISTHMUS_IDENTITY", Layout::admin_of(Path::new(".lab")))
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();

        let output = tokio::time::timeout(TIMEOUT, running).await;
        let output = output.with_context(|| format!("`{command}` does not end"))??;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();

        ensure!(
            output.status.success(),
            "`{command}` failed: {}{}",
            text(&output.stdout),
            text(&output.stderr)
        );
        Ok(text(&output.stdout))
    }

    /// Starts a lab, runs the commands of these pages in order, and stops the lab. Returns the
    /// number of commands.
    async fn run_pages(&self, up: &str, pages: &[String]) -> anyhow::Result<usize> {
        let started = self
            .run(&format!("{up} --random-ports -o json"), "")
            .await?;
        let result = self.run_commands(&started, pages).await;
        self.run("target/debug/isthmus-lab down", "").await?;
        result
    }

    async fn run_commands(&self, state: &str, pages: &[String]) -> anyhow::Result<usize> {
        let state: LabState = serde_json::from_str(state)?;
        let servers: Vec<String> = state
            .topology
            .api_addresses()
            .iter()
            .map(ToString::to_string)
            .collect();

        // Several pages print the same commands.
        let mut done = BTreeSet::new();

        for page in pages {
            for command in commands(page)? {
                if !done.insert(command.clone()) {
                    continue;
                }
                let began = Instant::now();
                self.run(&command, &servers.join(","))
                    .await
                    .with_context(|| page.clone())?;
                println!("{:>6} ms  {command}", began.elapsed().as_millis());
            }
        }

        Ok(done.len())
    }
}

fn runbooks() -> anyhow::Result<Vec<String>> {
    let mut pages = Vec::new();
    for entry in std::fs::read_dir(root().join("docs/runbooks"))? {
        pages.push(format!(
            "docs/runbooks/{}",
            entry?.file_name().to_string_lossy()
        ));
    }

    // Tests on kind follow these pages.
    pages.retain(|page| !page.ends_with("region-lost.md") && !page.ends_with("compromise.md"));
    pages.sort();
    Ok(pages)
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_guides_and_runbooks_work_in_the_lab() -> anyhow::Result<()> {
    let mut pages = [
        "README.md",
        "docs/tasks/geo-failover.md",
        "docs/tasks/spill-over.md",
        "docs/tasks/drain.md",
        "docs/operations/dashboard.md",
        "docs/tasks/telemetry.md",
    ]
    .map(String::from)
    .to_vec();

    pages.extend(runbooks()?);

    // Each needs the files of the first, and the last one removes clusters.
    pages.extend(["trust", "spiffe", "revoke"].map(|name| format!("docs/tasks/{name}.md")));

    let count = Checkout::new()?
        .run_pages("target/debug/isthmus-lab up --detach", &pages)
        .await?;
    ensure!(count > 30, "only {count} commands were found");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_the_latency_guide_work_in_the_lab() -> anyhow::Result<()> {
    let up = "target/debug/isthmus-lab up --detach --wan east-west=80ms,1% --wan east-south=30ms";
    let page = "docs/internals/links.md".to_owned();
    ensure!(
        std::fs::read_to_string(root().join(&page))?.contains(up),
        "the guide starts the lab in another way"
    );

    let count = Checkout::new()?.run_pages(up, &[page]).await?;
    ensure!(count > 5, "only {count} commands were found");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn export_line_of_the_lab_configures_the_cli() -> anyhow::Result<()> {
    let checkout = Checkout::new()?;
    let up = "target/debug/isthmus-lab up --detach --random-ports --servers 1";
    let printed = checkout.run(up, "").await?;

    // Another terminal, in another directory.
    let export = printed
        .lines()
        .find(|line| line.contains("export ISTHMUS_"));
    let script = format!(
        "unset ISTHMUS_SERVERS ISTHMUS_IDENTITY; PATH=/bin; cd /\n{}\nisthmus status",
        export.unwrap_or_default()
    );
    let status = checkout.run(&script, "").await;
    checkout.run("target/debug/isthmus-lab down", "").await?;

    ensure!(status?.contains("3 connected"), "{printed}");
    ensure!(printed.contains("Dashboard: http://"), "{printed}");
    Ok(())
}
