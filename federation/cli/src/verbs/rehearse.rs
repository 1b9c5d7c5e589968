//! `failover rehearse`: drains a cluster while a check runs, then undrains it.

mod check_log;

use std::process::Stdio;
use std::time::Duration;

use federation_model::{ClusterId, Traffic};
use serde::Serialize;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

pub use self::check_log::{AbortReason, CheckLog, Limits, PhaseSummary};
use super::drain::{self, Request, Wait};
use crate::arguments::RehearseArgs;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, Table, note};

/// Timeout of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long the check must succeed before the drain starts.
const BASELINE: Duration = Duration::from_secs(3);
/// The drain expires this long after its planned end, in case the command is killed.
const EXPIRY_MARGIN_SECONDS: u64 = 60;

/// Phase names, as in the JSON output.
const BEFORE: &str = "before";
const DRAINED: &str = "without";
const RESTORING: &str = "coming back";

/// Result of a rehearsal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Rehearsal {
    /// The drained cluster.
    pub cluster: String,
    /// Why the rehearsal was aborted; absent if it passed.
    #[serde(rename = "breach")]
    pub aborted: Option<String>,
    /// Check results by phase.
    pub phases: Vec<PhaseSummary>,
}

/// Runs a rehearsal. Undrains the cluster in any case.
pub async fn rehearse(client: &Client, arguments: &RehearseArgs) -> Result<Rehearsal, Failure> {
    let RehearseArgs {
        cluster,
        check,
        over,
        hold,
        failures,
        slowest,
    } = arguments;
    let limits = Limits {
        failures: *failures,
        slowest: slowest.map(Duration::from_millis),
    };
    ensure_not_drained(client, cluster).await?;
    let mut log = CheckLog::new(limits);
    check_during(&mut log, BEFORE, check, sleep(BASELINE)).await;
    if let Some(reason) = log.abort_reason() {
        return Err(
            Failure::new(Kind::Refused, format!("{reason} before the drain started"))
                .hint("fix the check or the application, then retry"),
        );
    }

    let drain = async {
        let drained = drain_with_expiry(client, cluster, *over, *hold).await;
        if drained.is_ok() {
            note(format_args!(
                "cluster {cluster} is drained; holding for {hold} s"
            ));
            sleep(Duration::from_secs(*hold)).await;
        }
        drained
    };
    let interrupted = tokio::signal::ctrl_c();
    let drained = tokio::select! {
        drained = check_during(&mut log, DRAINED, check, drain) => drained,
        _ = interrupted => {
            log.abort(AbortReason::Interrupted);
            None
        }
    };
    let drained = match drained {
        // The drain was rejected, or another operator has replaced it.
        Some(Err(refused)) if refused.kind() != Kind::Unreachable => return Err(refused),
        other => other,
    };
    // Undrains after an error as well: the servers may have started the drain before it.
    let immediately = log.abort_reason().is_some() || matches!(drained, Some(Err(_)));
    if immediately {
        note(format_args!("undraining cluster {cluster} immediately"));
    }
    let request = Request::new(
        cluster.clone(),
        Traffic::ALL,
        if immediately { 0 } else { *over },
    );
    let undrain = async {
        drain::wait(
            client,
            &request,
            drain::start(client, &request).await?,
            Wait::Moved,
        )
        .await
    };
    check_until_done(&mut log, RESTORING, check, undrain)
        .await
        .map_err(|failure| {
            failure.hint(format!(
                "cluster {cluster} may still be drained; run: isthmus undrain {cluster}"
            ))
        })?;
    drained.transpose()?;
    let aborted = log.abort_reason().map(|reason| reason.to_string());
    Ok(Rehearsal {
        cluster: cluster.to_string(),
        aborted,
        phases: log.phases(),
    })
}

/// Drains the cluster, and waits for the last step. Times are in seconds.
async fn drain_with_expiry(
    client: &Client,
    cluster: &ClusterId,
    over: u64,
    hold: u64,
) -> Result<(), Failure> {
    let mut request = Request::new(cluster.clone(), Traffic::NONE, over);
    request.options.expires_after_ms = Some((over + hold + EXPIRY_MARGIN_SECONDS) * 1_000);

    let revision = drain::start(client, &request).await?;
    drain::wait(client, &request, revision, Wait::Moved)
        .await
        .map(drop)
}

/// Fails if the cluster is drained already, since the rehearsal would end that drain.
async fn ensure_not_drained(client: &Client, cluster: &ClusterId) -> Result<(), Failure> {
    let view = client.catalog(None).await?.view;
    match view.clusters.get(cluster).map(|found| found.traffic) {
        Some(Traffic::ALL) => Ok(()),
        Some(traffic) => {
            let cause =
                format!("cluster {cluster} is being drained ({traffic} of its normal traffic)");
            Err(Failure::new(Kind::Refused, cause)
                .hint(format!("undrain it first: isthmus undrain {cluster}")))
        }
        None => Err(
            Failure::new(Kind::NotFound, format!("no cluster named {cluster}"))
                .hint("list clusters: isthmus clusters"),
        ),
    }
}

/// Repeats the check until `work` is done, and returns its result. Returns none if a limit is
/// exceeded first.
async fn check_during<T>(
    log: &mut CheckLog,
    phase: &'static str,
    check: &str,
    work: impl Future<Output = T>,
) -> Option<T> {
    let checks = async {
        while log.abort_reason().is_none() {
            run_check(log, phase, check).await;
        }
    };

    tokio::select! {
        result = work => Some(result),
        () = checks => None,
    }
}

/// Repeats the check until `work` is done, whatever its results.
async fn check_until_done<T>(
    log: &mut CheckLog,
    phase: &'static str,
    check: &str,
    work: impl Future<Output = T>,
) -> T {
    let checks = async {
        loop {
            run_check(log, phase, check).await;
        }
    };

    tokio::select! {
        result = work => result,
        never = checks => never,
    }
}

async fn run_check(log: &mut CheckLog, phase: &'static str, check: &str) {
    let started = Instant::now();
    let mut command = Command::new("sh");
    command.arg("-c").arg(check).kill_on_drop(true);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());

    let status = timeout(CHECK_TIMEOUT, command.status()).await;
    log.record(
        phase,
        matches!(status, Ok(Ok(status)) if status.success()),
        started.elapsed(),
    );
    sleep(CHECK_INTERVAL).await;
}

impl Rehearsal {
    /// Returns a failure if the rehearsal was aborted.
    pub fn to_result(&self) -> Result<(), Failure> {
        match &self.aborted {
            None => Ok(()),
            Some(reason) => {
                let cause = format!(
                    "rehearsal aborted: {reason}; cluster {} is undrained again",
                    self.cluster
                );
                Err(Failure::new(Kind::Refused, cause))
            }
        }
    }
}

impl Report for Rehearsal {
    fn to_text(&self) -> String {
        let mut table = Table::new(&["PHASE", "CHECKS", "FAILED", "P50", "P95"]);
        for phase in &self.phases {
            let name = match phase.name {
                DRAINED => "drained",
                RESTORING => "restoring",
                name => name,
            };

            table.row([
                name.to_owned(),
                phase.checks.to_string(),
                phase.failed.to_string(),
                format!("{} ms", phase.p50_millis),
                format!("{} ms", phase.p95_millis),
            ]);
        }

        let result = match &self.aborted {
            None => format!(
                "Rehearsal passed: cluster {} can be drained.\n",
                self.cluster
            ),
            Some(reason) => format!("Rehearsal aborted: {reason}.\n"),
        };
        format!("{}\n{result}", table.to_text())
    }
}
