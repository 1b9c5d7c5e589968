//! A lab whose servers, clusters and operator each have a clock that a test can set, by
//! libfaketime.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use federation_model::UnixMillis;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::state::write_atomically;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::start_lab;
use serde_json::Value;
use tokio::process::Command;

pub(super) const HOUR: i64 = 3_600;
pub(super) const DAY: i64 = 24 * HOUR;
pub(super) const YEAR: i64 = 365 * DAY;

/// The guarantee is one minute. Tests share their machine, so they allow more.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(150);
const SITES: [&str; 5] = ["server", "operator", "east", "west", "south"];

/// What a change of the time does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// Only wall clocks jump, as after a sleep or a correction.
    WallClock,
    /// Timers fire too, as if the time had passed. It must not go back.
    TimePasses,
}

pub(super) struct ClockLab {
    pub(super) lab: Arc<Lab>,
    clocks: Clocks,
}

struct Clocks {
    directory: tempfile::TempDir,
    library: PathBuf,
    change: Change,
}

impl Clocks {
    fn environment(&self, site: &str) -> Vec<(String, String)> {
        let keeps_monotonic = u8::from(self.change == Change::WallClock);
        [
            ("LD_PRELOAD", self.library.display().to_string()),
            (
                "FAKETIME_TIMESTAMP_FILE",
                self.file(site).display().to_string(),
            ),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", keeps_monotonic.to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
        .into()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn set(&self, sites: &[&str], offset_seconds: i64) -> anyhow::Result<()> {
        for site in sites {
            write_atomically(&self.file(site), format!("{offset_seconds:+}\n").as_bytes())?;
        }
        Ok(())
    }
}

fn find_library() -> Option<PathBuf> {
    let architectures = std::fs::read_dir("/usr/lib")
        .ok()?
        .flatten()
        .map(|it| it.path());
    architectures
        .chain(["/usr/lib", "/usr/lib64"].map(PathBuf::from))
        .map(|directory| directory.join("faketime/libfaketimeMT.so.1"))
        .find(|library| library.exists())
}

impl ClockLab {
    /// `None` if the test is skipped.
    pub(super) async fn start(
        change: Change,
        clusters: &[&str],
        mut spec: LabSpec,
    ) -> anyhow::Result<Option<Self>> {
        let Some(library) = find_library() else {
            federation_testkit::skip("libfaketime is missing; run: make network-tools");
            return Ok(None);
        };

        let directory = tempfile::tempdir()?;
        let clocks = Clocks {
            directory,
            library,
            change,
        };
        clocks.set(&SITES, 0)?;

        spec.server_environment = clocks.environment("server");
        for cluster in clusters {
            spec.environment
                .insert(cluster.parse()?, clocks.environment(cluster));
        }
        let lab = start_lab(clusters, spec).await?;

        // The layout of `isthmus install`, in which the CLI renews its certificate.
        let copy = |from: &Path, to| std::fs::copy(from, clocks.file(to));
        copy(&lab.layout().ca().join("cert.pem"), "ca.pem")?;
        copy(&lab.layout().ca().join("key.pem"), "ca-key.pem")?;

        let started = Self { lab, clocks };
        started
            .isthmus(&["ca", "admin", "--clusterset=lab", "--ca=.", "--out=admin"])
            .await?;
        Ok(Some(started))
    }

    /// Sets the clocks of `sites` to the real time plus an offset.
    pub(super) fn set_clocks(&self, sites: &[&str], offset_seconds: i64) -> anyhow::Result<()> {
        self.clocks.set(sites, offset_seconds)
    }

    pub(super) fn set_all_clocks(&self, offset_seconds: i64) -> anyhow::Result<()> {
        self.clocks.set(&SITES, offset_seconds)
    }

    /// Runs `isthmus` with the operator's clock, and returns its JSON output, also after a failure.
    pub(super) async fn isthmus(&self, args: &[&str]) -> anyhow::Result<Value> {
        let server = self
            .lab
            .topology()
            .servers
            .first()
            .context("no server")?
            .api;
        let output = Command::new(self.lab.binaries().program("isthmus")?)
            .args([
                "--servers",
                &server.to_string(),
                "--identity=admin",
                "--output=json",
            ])
            .args(args)
            .envs(self.clocks.environment("operator"))
            .current_dir(self.clocks.directory.path())
            .output()
            .await?;

        let stderr = String::from_utf8_lossy(&output.stderr);
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("isthmus {args:?}: {stderr}"))
    }

    /// Repeats `attempt` until it succeeds.
    pub(super) async fn until(
        &self,
        what: &str,
        attempt: impl AsyncFn() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let check = || async { Ok(Condition::from_result(attempt().await)) };
        wait_until(what, RECOVERY_TIMEOUT, check).await.map(drop)
    }

    /// Waits until `isthmus check` reports a problem with this code and text.
    pub(super) async fn wait_problem(&self, code: &str, text: &str) -> anyhow::Result<()> {
        self.until(code, async || {
            let check = self.isthmus(&["check"]).await?;
            let matches = |it: &Value| {
                it["problem"] == code && it["text"].as_str().is_some_and(|it| it.contains(text))
            };
            ensure!(
                check["problems"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .any(matches),
                "{check}"
            );
            Ok(())
        })
        .await
    }

    /// Waits until the certificates of the server, east and west are valid and recent, and east
    /// reaches west.
    pub(super) async fn wait_working(&self) -> anyhow::Result<()> {
        let mut components = Vec::new();
        for server in &self.lab.topology().servers {
            components.push((server.http, "server"));
        }
        for name in ["east", "west"] {
            let cluster = self.lab.cluster(name)?;
            components.extend([
                (cluster.agent_http, "agent"),
                (cluster.gateway_http, "gateway"),
            ]);
        }

        self.until("valid certificates and a call", async || {
            for (address, kind) in &components {
                let metrics = self.lab.observer().get(*address, "/metrics").await?;
                let prefix =
                    format!("isthmus_certificate_remaining_seconds{{certificate=\"{kind}\"}} ");
                let value = metrics.lines().find_map(|line| line.strip_prefix(&prefix));
                let seconds: f64 = value.context("no certificate")?.parse()?;
                ensure!(
                    0.0 < seconds && seconds <= DAY as f64,
                    "{kind} at {address}: {seconds} s"
                );
            }

            let url = "http://west-only.demo.svc.clusterset.local:8080/";
            ensure!(self.lab.curl("east", url).await?.backend()?.cluster == "west");
            Ok(())
        })
        .await
    }

    /// Also waits until `isthmus check` finds nothing, and the clusterset's clock has this offset.
    pub(super) async fn wait_healthy(&self, offset_seconds: i64) -> anyhow::Result<()> {
        self.wait_working().await?;

        self.until("a healthy clusterset", async || {
            let check = self.isthmus(&["check"]).await?;
            let problems = check["problems"].as_array().context("no problems")?;
            // Pings that span a jump of the clock, or wait for a busy CPU, look like lost packets.
            let is_healthy = problems.iter().all(|it| it["problem"] == "link_lossy");
            ensure!(is_healthy, "{check}");

            self.isthmus(&["token", "create", "--cluster=west"]).await?;
            let audit = self.isthmus(&["audit"]).await?;
            let last = audit["changes"]
                .as_array()
                .and_then(|all| all.last())
                .context("no record")?;
            let recorded = UnixMillis(last["at_unix_millis"].as_u64().context("no time")?);
            let seconds = recorded.offset_from(UnixMillis::of(SystemTime::now())) / 1_000;
            ensure!(
                (seconds - offset_seconds).abs() < 120,
                "the clusterset's clock is at {seconds:+} s"
            );
            Ok(())
        })
        .await
    }
}
