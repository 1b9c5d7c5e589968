//! Runs the HTTP health checks of this cluster's exports. Each replica runs all of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_exports::LocalView;
use agent_exports::local::FailingEndpoints;
use agent_policy::health_check::{CheckTarget, Verdict};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::ServiceId;
use tokio::sync::watch;

use crate::http_prober::HttpProber;

/// Maximum number of checked endpoints.
const MAX_TARGETS: usize = 1_024;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct HealthCheckResults {
    pub failing: FailingEndpoints,
    /// One sentence for each service whose checks do not all pass.
    pub problems: BTreeMap<ServiceId, String>,
}

/// Updates `results` until the drain.
pub(crate) async fn run(
    mut local: watch::Receiver<Arc<LocalView>>,
    results: watch::Sender<Arc<HealthCheckResults>>,
    drain: DrainWatcher,
) {
    let mut prober = HttpProber::default();

    loop {
        let targets = targets(&Arc::clone(&local.borrow_and_update()));
        prober.follow(
            &targets
                .iter()
                .take(MAX_TARGETS)
                .map(|(_, target)| target.clone())
                .collect(),
        );
        let next = summarize(&targets, prober.verdicts(), &results.borrow().failing);
        send_if_changed(&results, Arc::new(next));

        tokio::select! {
            Ok(()) = local.changed() => {}
            () = prober.changed() => {}
            () = drain.wait() => return,
        }
    }
}

/// Also the endpoints that are not ready, because the check may be the cause.
fn targets(local: &LocalView) -> Vec<(ServiceId, CheckTarget)> {
    let mut targets = Vec::new();

    for (service, own) in &local.exports {
        let Some(check) = &own.health_check else {
            continue;
        };

        for backend in own.backends.iter().filter(|it| it.port == check.port) {
            let target = CheckTarget {
                address: backend.address,
                host: service.host(),
                path: check.path.clone(),
                is_https: false,
            };
            targets.push((service.clone(), target));
        }
    }

    targets
}

fn summarize(
    targets: &[(ServiceId, CheckTarget)],
    verdicts: &BTreeMap<CheckTarget, Verdict>,
    failed_before: &FailingEndpoints,
) -> HealthCheckResults {
    let mut results = HealthCheckResults::default();

    for (service, target) in targets {
        let address = target.address;
        let has_failed = failed_before
            .get(service)
            .is_some_and(|failed| failed.contains(&address.ip()));
        let problem = match verdicts.get(target) {
            // After a restart, the last result holds until there is a new one.
            Some(Verdict::Pending) if has_failed => {
                results
                    .failing
                    .entry(service.clone())
                    .or_default()
                    .insert(address.ip());
                continue;
            }
            Some(Verdict::Pending | Verdict::Passing) => continue,
            Some(verdict) => {
                if verdict.is_failure() {
                    results
                        .failing
                        .entry(service.clone())
                        .or_default()
                        .insert(address.ip());
                }
                format!("{service}: the endpoint {address} {verdict}")
            }
            None => format!(
                "{service} is not checked, because the cluster has more than {MAX_TARGETS} checked endpoints"
            ),
        };

        results.problems.entry(service.clone()).or_insert(problem);
    }

    results
}
