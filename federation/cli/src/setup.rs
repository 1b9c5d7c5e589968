//! The steps of `install`, `join`, `upgrade` and `uninstall`. `helm` applies the chart, and each
//! step can be repeated.
//!
//! Reading order: [`helm`] → [`facts`], [`platforms`] and [`balancers`] → [`checks`], [`preflight`]
//! and [`admission`] → [`target`] → [`server`], [`cluster_ca`], [`agent`] and [`inbound`] →
//! [`rollout`] → [`probes`] → [`crds`] and [`leftovers`].

pub(crate) mod admission;
pub(crate) mod agent;
pub(crate) mod balancers;
pub(crate) mod checks;
mod clocks;
pub(crate) mod cluster_ca;
pub(crate) mod crds;
pub(crate) mod facts;
pub(crate) mod helm;
pub(crate) mod inbound;
pub(crate) mod leftovers;
pub(crate) mod offline_root;
pub(crate) mod platforms;
pub(crate) mod preflight;
pub(crate) mod probes;
pub(crate) mod removed_values;
pub(crate) mod rollout;
pub(crate) mod sealed_ca;
pub(crate) mod server;
pub(crate) mod synced;
pub(crate) mod target;

use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::failure::{Failure, Kind};
use crate::output::{Report, note};

/// Names of the workloads, and their label `app.kubernetes.io/name`.
pub(crate) const AGENT: &str = "isthmus-agent";
pub(crate) const GATEWAY: &str = "isthmus-gateway";
pub(crate) const SERVER: &str = "isthmus-server";

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Prints the steps of a command, and limits how long each one waits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Progress {
    started: Instant,
    pub(crate) timeout: Duration,
}

impl Progress {
    pub(crate) fn new(timeout_seconds: u64) -> Self {
        Self {
            started: Instant::now(),
            timeout: Duration::from_secs(timeout_seconds),
        }
    }

    pub(crate) fn step(&self, text: impl Display) {
        note(format_args!(
            "{:>4} s  {text}",
            self.started.elapsed().as_secs()
        ));
    }

    /// Repeats an attempt until it succeeds, or returns its last failure after the timeout. Waiting
    /// does not correct arguments.
    pub(crate) async fn retry<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let started = Instant::now();

        loop {
            match attempt().await {
                Err(failure)
                    if started.elapsed() < self.timeout
                        && !matches!(failure.kind(), Kind::Usage | Kind::NotAuthorized) =>
                {
                    sleep(POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }
}

/// A failure with its next step.
pub(crate) fn problem(cause: impl Into<String>, next: impl Into<String>) -> Failure {
    Failure::new(Kind::Refused, cause).hint(next)
}

/// Reports all problems; the last one ends the command.
pub(crate) fn report_all(mut problems: Vec<Failure>) -> Result<(), Failure> {
    let last = problems.pop();
    problems
        .iter()
        .for_each(|problem| note(problem.to_string().trim_end()));
    last.map_or(Ok(()), Err)
}

/// The first names of a list, and how many more there are.
pub(crate) fn abbreviate(names: &[String]) -> String {
    match names.split_at_checked(5) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// The output of `--dry-run`.
#[derive(Debug, Serialize)]
pub(crate) struct Manifests {
    /// The rows of the table of platforms that apply.
    pub(crate) platform: Vec<&'static str>,
    pub(crate) manifests: String,
}

impl Report for Manifests {
    fn to_text(&self) -> String {
        self.manifests.clone()
    }
}
