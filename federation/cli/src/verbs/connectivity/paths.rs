//! The checks `dns` and `import`: requests from the probe of one cluster to the probes of the
//! others.

use std::time::Duration;

use federation_model::{ClusterId, ServiceId};
use federation_trust::infra::gateway_id;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::site::Site;
use super::verdicts::{self, ForwardedZone, Outcome, Request, Route, Verdict};
use super::{Results, mesh};
use crate::catalog::CatalogView;
use crate::failure::Failure;
use crate::kubectl::AgentStatus;
use crate::kubernetes::ServiceImport;
use crate::setup::Progress;
use crate::setup::checks::Check;
use crate::verbs::probe::{Attempt, Calls};

/// After this time, the command says that it waits for DNS, and asks the agents for the cause.
const QUIET: Duration = Duration::from_secs(15);

/// The requests from a pod of one cluster to a pod of another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Path {
    /// The cluster of the client.
    pub from: ClusterId,
    /// The cluster of the server.
    pub to: ClusterId,
    /// The path in use: `direct`, `reverse`, `relay NAME`, or `local` within a cluster. Absent if
    /// the clusters have none.
    pub path: Option<String>,
    /// The median round trip between the east-west gateways on that path.
    pub round_trip_micros: Option<u32>,
    /// All data from the cluster of the client to that of the server within the last minute. Absent
    /// without a measurement.
    pub sent_bytes_per_second: Option<u64>,
    /// The same in the other direction.
    pub received_bytes_per_second: Option<u64>,
    /// The results. If the name does not resolve, the requests go to the address of the import.
    #[serde(flatten)]
    pub calls: Calls,
    /// Whether the connection arrived with the identity of the client's gateway.
    pub mtls: bool,
    /// What failed first.
    pub problem: Option<String>,
    /// What to do about it.
    pub next: Option<String>,
}

/// The requests of one probe, after their last attempt.
#[derive(Debug)]
pub(super) struct Sent<'a> {
    from: &'a Site<'a>,
    requests: Vec<(&'a Site<'a>, Request)>,
    zone: ForwardedZone,
}

/// Lets the probe of `from` call all others to which it has a path. A single one calls itself.
pub(super) async fn send<'a>(
    from: &'a Site<'a>,
    sites: &'a [Site<'a>],
    catalog: &CatalogView,
    progress: &Progress,
) -> Result<Sent<'a>, Failure> {
    let mut targets: Vec<&Site<'_>> = sites
        .iter()
        .filter(|site| site.runs(Check::Import))
        .collect();
    let is_alone = targets.len() == 1;
    targets.retain(|to| from.runs(Check::Import) && (to.name != from.name || is_alone));

    let client = catalog.view.clusters.get(&from.name);
    let expected = client.map(|client| gateway_id(&client.trust_domain).to_string());
    let request = |to: &Site<'_>| Request {
        from: from.name.to_string(),
        to: to.name.to_string(),
        route: route(from, to, catalog),
        identity: expected.clone(),
        ..Request::default()
    };

    let mut requests: Vec<_> = targets.into_iter().map(|to| (to, request(to))).collect();
    let mut zone = ForwardedZone {
        is_managed: from.setting("manage_coredns") == Some("true"),
        kubectl: from.probe.cluster.kubectl_text(),
        namespace: from.probe.cluster.namespace.clone(),
        reported: None,
    };

    if !requests.is_empty() {
        find_imports(from, &mut requests, progress).await?;
        call(from, &mut requests, &mut zone, progress).await?;
    }

    Ok(Sent {
        from,
        requests,
        zone,
    })
}

fn route(from: &Site<'_>, to: &Site<'_>, catalog: &CatalogView) -> Route {
    let service = format!("{}/{}", to.probe.cluster.namespace, to.probe.name())
        .parse::<ServiceId>()
        .ok();

    Route::find(
        catalog,
        [&from.name, &to.name],
        service.as_ref(),
        &to.probe.cluster.context,
    )
}

impl Sent<'_> {
    /// `catalog` is from after the requests: gateways measure the path through a relay only to
    /// clusters with an export.
    pub(super) fn into_results(self, catalog: &CatalogView) -> Results {
        let Self {
            from,
            requests,
            zone,
        } = self;

        let mut connectivity = Vec::new();
        let mut of_dns = Vec::new();
        let mut of_imports = Vec::new();

        for (to, mut request) in requests {
            if request.route.path().is_some() {
                request.route = route(from, to, catalog);
            }

            let dns = verdicts::dns(&request, &zone);
            let import = verdicts::import(&request);
            let failed = [&dns, &import]
                .into_iter()
                .find(|verdict| verdict.outcome == Outcome::Failed);

            let link = catalog
                .failover_inputs
                .get(&from.name)
                .and_then(|inputs| inputs.links.get(&to.name));
            let round_trip = link
                .filter(|link| link.is_reachable())
                .and_then(|link| link.round_trip);
            let path = request.route.path().map(ToString::to_string);

            connectivity.push(Path {
                from: from.name.clone(),
                to: to.name.clone(),
                path: if from.name == to.name {
                    Some("local".to_owned())
                } else {
                    path
                },
                round_trip_micros: round_trip.map(|percentiles| percentiles.p50.micros()),
                sent_bytes_per_second: catalog.bytes_per_second(&from.name, &to.name),
                received_bytes_per_second: catalog.bytes_per_second(&to.name, &from.name),
                mtls: request.has_identity(),
                calls: request.calls,
                problem: failed.and_then(|verdict| verdict.problem.clone()),
                next: failed.and_then(|verdict| verdict.next.clone()),
            });

            of_dns.push(dns);
            of_imports.push(import);
        }

        // All names have the same DNS servers, so one problem stands for the others.
        let dns = summarize(of_dns)
            .into_iter()
            .take(1)
            .map(|verdict| (Check::Dns, verdict));

        let imports = summarize(of_imports)
            .into_iter()
            .map(|verdict| (Check::Import, verdict));
        let experiments = dns
            .chain(imports)
            .filter_map(|(check, verdict)| from.result(check, verdict))
            .collect();

        Results {
            connectivity,
            experiments,
        }
    }
}

/// The verdicts with a problem, or else a single one.
fn summarize(mut verdicts: Vec<Verdict>) -> Vec<Verdict> {
    let single = if verdicts.contains(&Verdict::PASSED) {
        Verdict::PASSED
    } else {
        Verdict::SKIPPED
    };

    verdicts.retain(|verdict| verdict.problem.is_some());
    if verdicts.is_empty() {
        vec![single]
    } else {
        verdicts
    }
}

/// Waits for the addresses of the imports. An earlier lookup would leave a negative answer in the
/// caches of DNS.
async fn find_imports(
    from: &Site<'_>,
    requests: &mut [(&Site<'_>, Request)],
    progress: &Progress,
) -> Result<(), Failure> {
    let started = Instant::now();

    loop {
        let imports = from
            .probe
            .cluster
            .list::<ServiceImport>(&["serviceimports.multicluster.x-k8s.io"])
            .await?;

        for (to, request) in &mut *requests {
            let import = imports
                .iter()
                .find(|import| import.name() == to.probe.name());
            request.import = import.cloned().unwrap_or_default();
        }

        let mut missing = requests
            .iter()
            .map(|(_, it)| it)
            .filter(|request| request.address().is_none());
        if !missing.any(|request| {
            verdicts::import(request).can_change(started.elapsed(), progress.timeout)
        }) {
            return Ok(());
        }

        sleep(mesh::POLL_INTERVAL).await;
    }
}

/// Repeats the requests while a failure can still end by itself.
async fn call(
    from: &Site<'_>,
    requests: &mut [(&Site<'_>, Request)],
    zone: &mut ForwardedZone,
    progress: &Progress,
) -> Result<(), Failure> {
    let mut open: Vec<_> = requests
        .iter_mut()
        .map(|(to, request)| (*to, request))
        .collect();
    open.retain(|(_, request)| request.address().is_some() && request.route.path().is_some());

    let started = Instant::now();
    let mut is_first = true;
    let mut is_quiet = true;

    while !open.is_empty() {
        let mut hosts: Vec<String> = open
            .iter()
            .filter_map(|(_, it)| Some(it.address()?.to_owned()))
            .collect();

        if from.runs(Check::Dns) {
            hosts.extend(open.iter().map(|(to, _)| to.probe.host()));
        }

        let results: Vec<Calls> = from.probe.run(&["call", "--wait", "3"], &hosts).await?;
        let mut by_name = results.iter().skip(open.len());
        for ((to, request), by_address) in open.iter_mut().zip(&results) {
            request.calls = match by_name.next() {
                Some(calls) if calls.dns.error.is_none() => calls.clone(),
                failed => Calls {
                    dns: failed.map_or_else(Attempt::default, |it| it.dns.clone()),
                    ..by_address.clone()
                },
            };

            if is_first && request.calls.tcp.error.is_some() && to.name != from.name {
                request.denial = denial(from, to).await;
            }
        }

        is_first = false;

        if started.elapsed() >= QUIET && open.iter().any(|(_, it)| it.calls.dns.error.is_some()) {
            if std::mem::take(&mut is_quiet) {
                progress.step(format_args!(
                    "waiting until the DNS of {} forwards clusterset.local",
                    from.name
                ));
            }

            let pages = from.agent_pages("status").await;
            zone.reported = pages
                .iter()
                .find_map(|it| AgentStatus::decode(it).kubernetes.dns.problem);
        }

        open.retain(|(_, request)| {
            let verdicts = [verdicts::dns(request, zone), verdicts::import(request)];
            verdicts
                .iter()
                .any(|verdict| verdict.can_change(started.elapsed(), progress.timeout))
        });
    }

    Ok(())
}

/// Why the mesh policies of `to` deny the probe of `from`, as in `isthmus authz check`.
async fn denial(from: &Site<'_>, to: &Site<'_>) -> Option<String> {
    if !to.has(Check::Webhook) {
        return None;
    }

    let namespace = &to.probe.cluster.namespace;
    let name = to.probe.name();
    let pages = to
        .agent_pages(&format!(
            "access/{namespace}/{name}?client={}/none&tcp=",
            from.name
        ))
        .await;
    pages.iter().find_map(verdicts::denial)
}
