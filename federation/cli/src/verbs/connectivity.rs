//! The experiments of `install`, `join` and `check --connectivity`: real requests through DNS,
//! imports, the webhook and proxies.
//!
//! Reading order: [`site`] (what a cluster runs) → [`verdicts`] (pure) → [`paths`] (imports and
//! DNS) → [`mesh`] (webhook and proxies).

mod mesh;
mod paths;
mod site;
mod verdicts;

use std::time::Duration;

use federation_model::ClusterId;
use futures::future::try_join_all;
use serde::{Serialize, Serializer};

pub use self::paths::Path;
use self::site::Site;
pub use self::verdicts::{Outcome, Verdict};
use super::probe::Attempt;
use crate::arguments::{ClustersArgs, ConnectionArgs};
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::Failure;
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::output::{Table, format_bytes, format_micros};
use crate::setup::checks::Check;
use crate::setup::probes::{self, Probe};
use crate::setup::{Progress, abbreviate, problem};

/// Time for the pods to start, and again for the requests to succeed.
const DEFAULT_WAIT: Duration = Duration::from_secs(60);

/// The result of one check in one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Experiment {
    /// The cluster of the client.
    pub cluster: ClusterId,
    /// Its name for `--skip-check`.
    #[serde(serialize_with = "as_name")]
    pub check: Check,
    /// The result.
    #[serde(flatten)]
    pub verdict: Verdict,
}

fn as_name<S: Serializer>(check: &Check, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(check)
}

/// The results of all experiments.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Results {
    /// The requests between clusters.
    pub connectivity: Vec<Path>,
    /// The checks that apply to each cluster. A check of several paths appears once for each path
    /// with a problem.
    pub experiments: Vec<Experiment>,
}

/// `check --connectivity`.
pub(super) async fn check(
    connection: &ConnectionArgs,
    clusters: &ClustersArgs,
    skipped: &[Check],
    wait: Option<Duration>,
) -> Result<Results, Failure> {
    let clusters = Home::new(connection)
        .load()?
        .select(&clusters.contexts, clusters.system_namespace.as_deref())
        .await?;
    let progress = Progress::new(wait.unwrap_or(DEFAULT_WAIT).as_secs());
    with_probes(connection, &clusters, skipped, &progress).await
}

/// The end of `install`.
pub(super) async fn run(
    connection: &ConnectionArgs,
    clusters: &[Cluster],
    skipped: &[Check],
    progress: &Progress,
) -> Result<Results, Failure> {
    with_probes(connection, clusters, skipped, progress)
        .await
        .map(Results::before_manual_steps)
}

/// Runs all experiments in these clusters, and removes their pods.
async fn with_probes(
    connection: &ConnectionArgs,
    clusters: &[Cluster],
    skipped: &[Check],
    progress: &Progress,
) -> Result<Results, Failure> {
    let probes: Vec<Probe> = clusters.iter().map(Probe::new).collect();
    let work = async {
        let sites = try_join_all(probes.iter().map(|probe| Site::read(probe, skipped))).await?;
        progress.step("starting a probe in each cluster");

        try_join_all(
            sites
                .iter()
                .filter(|site| site.needs_probe())
                .map(|site| site.start(progress)),
        )
        .await?;
        experiment(connection, &sites, &sites, progress).await
    };

    probes::removing(&probes.iter().collect::<Vec<_>>(), work).await
}

/// Starts and exports a probe beside a running agent.
pub(super) async fn start(probe: &Probe, progress: &Progress) -> Result<(), Failure> {
    Site::read(probe, &[]).await?.start(progress).await
}

/// The end of `join`: the paths between exported probes, and the webhook and the proxies in the
/// cluster of the first probe.
pub(super) async fn test(
    connection: &ConnectionArgs,
    probes: &[(ClusterId, Probe)],
    skipped: &[Check],
    progress: &Progress,
) -> Result<Results, Failure> {
    let sites = try_join_all(probes.iter().map(|(_, probe)| Site::read(probe, skipped))).await?;
    let results = experiment(
        connection,
        &sites,
        sites.get(..1).unwrap_or_default(),
        progress,
    )
    .await?;
    Ok(results.before_manual_steps())
}

async fn experiment(
    connection: &ConnectionArgs,
    sites: &[Site<'_>],
    with_mesh: &[Site<'_>],
    progress: &Progress,
) -> Result<Results, Failure> {
    let names: Vec<String> = sites.iter().map(|site| site.name.to_string()).collect();
    progress.step(format_args!("sending requests in {}", abbreviate(&names)));

    let read_catalog = async || {
        let client = Client::connect(connection).await?;
        Ok(CatalogView {
            throughput: client.throughput(None).await,
            ..client.catalog(None).await?
        })
    };

    let between = async {
        let catalog = progress.retry(read_catalog).await?;
        let sent = try_join_all(
            sites
                .iter()
                .map(|from| paths::send(from, sites, &catalog, progress)),
        )
        .await?;

        let catalog = progress.retry(read_catalog).await?;
        Ok(Vec::from_iter(
            sent.into_iter().map(|sent| sent.into_results(&catalog)),
        ))
    };

    let within = try_join_all(with_mesh.iter().map(|site| mesh::test(site, progress)));
    let (between, within) = tokio::try_join!(between, within)?;

    let mut all = Results::default();
    for results in between {
        all.connectivity.extend(results.connectivity);
        all.experiments.extend(results.experiments);
    }

    all.experiments.extend(within.into_iter().flatten());
    all.experiments.sort_by(|a, b| a.cluster.cmp(&b.cluster));
    Ok(all)
}

impl Results {
    /// A step that needs the installation, such as the address of its DNS Service, does not fail
    /// that installation.
    fn before_manual_steps(mut self) -> Self {
        for experiment in self
            .experiments
            .iter_mut()
            .filter(|it| it.verdict.needs_manual_step)
        {
            experiment.verdict.outcome = Outcome::Inconclusive;
        }
        self
    }

    pub(super) fn failures(&self) -> Vec<Failure> {
        let failed = self
            .experiments
            .iter()
            .filter(|it| it.verdict.outcome == Outcome::Failed);
        let failure = |Experiment { check, verdict, .. }: &Experiment| {
            Some(check.failed(problem(verdict.problem.clone()?, verdict.next.clone()?)))
        };
        failed.filter_map(failure).collect()
    }

    pub(super) fn describe(&self) -> String {
        describe(&self.connectivity, &self.experiments)
    }
}

/// The tables of the paths and the checks, and their problems. Empty without results.
pub(super) fn describe(paths: &[Path], experiments: &[Experiment]) -> String {
    let mut text = String::new();
    if !paths.is_empty() {
        text += &(path_table(paths).to_text() + "\n");
    }
    if !experiments.is_empty() {
        text += &(check_table(experiments).to_text() + "\n");
    }

    text.extend(experiments.iter().filter_map(describe_problem));
    text
}

fn path_table(paths: &[Path]) -> Table {
    let cell = |attempt: &Attempt| match attempt.error {
        Some(_) => "failed".to_owned(),
        None => attempt.micros.map(format_micros).unwrap_or_default(),
    };

    let headings = [
        "FROM",
        "TO",
        "PATH",
        "RTT",
        "SENT/S",
        "RECEIVED/S",
        "DNS",
        "TCP",
        "UDP",
        "MTLS IDENTITY",
    ];

    let mut table = Table::new(&headings);

    for row @ Path {
        from, to, calls, ..
    } in paths
    {
        let [dns, tcp, udp] = [&calls.dns, &calls.tcp, &calls.udp].map(cell);
        let path = row.path.clone().unwrap_or_else(|| "none".to_owned());
        let round_trip = row.round_trip_micros.map(format_micros).unwrap_or_default();
        let [sent, received] = [row.sent_bytes_per_second, row.received_bytes_per_second]
            .map(|bytes| bytes.map(format_bytes).unwrap_or_default());
        let identity = calls.identity.clone();

        table.row([
            from.to_string(),
            to.to_string(),
            path,
            round_trip,
            sent,
            received,
            dns,
            tcp,
            udp,
            identity,
        ]);
    }

    table
}

fn check_table(experiments: &[Experiment]) -> Table {
    let mut table = Table::new(&["CLUSTER", "PASSED", "FAILED", "INCONCLUSIVE", "SKIPPED"]);
    for of_cluster in experiments.chunk_by(|a, b| a.cluster == b.cluster) {
        let names = |outcome| {
            let found = of_cluster.iter().filter(|it| it.verdict.outcome == outcome);
            let mut names: Vec<String> = found.map(|it| it.check.to_string()).collect();
            names.dedup();
            names.join(", ")
        };

        let cells = [
            Outcome::Passed,
            Outcome::Failed,
            Outcome::Inconclusive,
            Outcome::Skipped,
        ]
        .map(names);

        table.row(
            of_cluster
                .iter()
                .take(1)
                .map(|it| it.cluster.to_string())
                .chain(cells),
        );
    }

    table
}

fn describe_problem(Experiment { check, verdict, .. }: &Experiment) -> Option<String> {
    let problem = verdict.problem.as_ref()?;
    let next = verdict.next.as_ref()?;
    let start = if verdict.outcome == Outcome::Failed {
        "  "
    } else {
        "Note: "
    };

    Some(format!(
        "{start}{problem} (check {check})\n    next: {next}\n"
    ))
}

#[cfg(test)]
mod tests {
    use federation_model::testing;

    use super::verdicts::{ForwardedZone, Request};
    use super::*;

    #[test]
    fn table_shows_the_path_with_its_round_trip_and_bytes() {
        let relayed = Path {
            from: testing::parse("plant"),
            to: testing::parse("shop"),
            path: Some("relay south".to_owned()),
            round_trip_micros: Some(82_000),
            sent_bytes_per_second: Some(12_000),
            received_bytes_per_second: Some(300),
            calls: Request::default().calls,
            mtls: true,
            problem: None,
            next: None,
        };

        let text = describe(
            &[
                Path {
                    path: None,
                    round_trip_micros: None,
                    ..relayed.clone()
                },
                relayed,
            ],
            &[],
        );

        assert!(text.contains("shop  none         -      12 kB"), "{text}");
        assert!(
            text.contains("shop  relay south  82 ms  12 kB   300 B"),
            "{text}"
        );
    }

    #[test]
    fn manual_dns_step_fails_the_check_but_not_the_installation() {
        let results = |is_managed| {
            let mut request = Request::default();
            request.calls.dns.error = Some("no such name".to_owned());

            let verdict = verdicts::dns(
                &request,
                &ForwardedZone {
                    is_managed,
                    ..ForwardedZone::default()
                },
            );

            let experiment = Experiment {
                cluster: testing::parse("east"),
                check: Check::Dns,
                verdict,
            };

            Results {
                connectivity: Vec::new(),
                experiments: vec![experiment],
            }
        };

        assert!(
            results(false).failures()[0]
                .to_string()
                .contains("--skip-check dns")
        );
        assert_eq!(results(true).before_manual_steps().failures().len(), 1);

        let installed = results(false).before_manual_steps();
        assert!(
            installed.failures().is_empty() && installed.describe().contains("\nNote: pods in")
        );

        let json = &serde_json::json!(installed)["experiments"][0];
        assert_eq!(
            [&json["cluster"], &json["check"], &json["outcome"]],
            ["east", "dns", "inconclusive"]
        );
    }
}
