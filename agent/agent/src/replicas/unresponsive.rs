//! Removes agents and east-west gateways from their Services when their node fails. Kubernetes
//! takes about 50 s for that, and sends connections and DNS queries to them meanwhile.
//!
//! Every replica does this, because the leader can be on that node. A running kubelet makes its pod
//! ready again.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_kubernetes::Client;
use agent_kubernetes::system_pods::{self, Component, SystemPod};
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// Interval and timeout of the requests for `/livez`.
const INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive failures after which a pod is unresponsive.
const FAILURES: u32 = 4;

/// The consecutive failures of the pods that have responded before. Others may be hidden by a
/// NetworkPolicy.
#[derive(Debug, Default)]
struct Failures(BTreeMap<String, u32>);

impl Failures {
    /// Records whether each ready pod responded. Returns the unresponsive ones whose traffic
    /// another pod can take.
    fn record<'a>(&mut self, round: &[(&'a SystemPod, bool)]) -> Vec<&'a str> {
        let count = |(pod, responds): &(&SystemPod, bool)| {
            let failures = if *responds {
                0
            } else {
                self.0.get(&pod.name)?.saturating_add(1)
            };
            Some((pod.name.clone(), failures))
        };

        self.0 = round.iter().filter_map(count).collect();
        let has_spare = |pod: &SystemPod| {
            round
                .iter()
                .any(|(other, responds)| *responds && other.component == pod.component)
        };

        let is_down = |pod: &SystemPod| {
            self.0
                .get(&pod.name)
                .is_some_and(|failures| *failures >= FAILURES)
        };

        round
            .iter()
            .filter(|(pod, _)| is_down(pod) && has_spare(pod))
            .map(|(pod, _)| pod.name.as_str())
            .collect()
    }
}

/// Checks the pods in `namespace` until the drain. `own` is the name of this replica.
///
/// # Errors
/// If the HTTP client cannot be created.
pub async fn run(
    client: Client,
    (namespace, own): (String, String),
    pods: watch::Receiver<Option<Vec<SystemPod>>>,
    drain: DrainWatcher,
) -> Result<(), reqwest::Error> {
    let http = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .timeout(INTERVAL)
        .build()?;

    let mut failures = Failures::default();
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let check = async {
        loop {
            ticks.tick().await;

            let pods = pods.borrow().clone().unwrap_or_default();
            let ready = pods
                .iter()
                .filter(|pod| pod.is_ready && pod.component != Component::SoleAgent);
            let requests = ready
                .filter_map(|pod| Some((pod, http.get(format!("http://{}/livez", pod.admin?)))));
            let round =
                join_all(requests.map(async |(pod, request)| (pod, request.send().await.is_ok())))
                    .await;

            for pod in failures.record(&round) {
                let message = format!("no response to {own} for {FAILURES} s");
                match system_pods::mark_not_ready(&client, &namespace, pod, &message).await {
                    Ok(()) => {
                        tracing::warn!(pod, "removed an unresponsive pod from its Services");
                        failures.0.remove(pod);
                    }
                    Err(error) => {
                        tracing::warn!(pod, error = %chain(&error), "cannot mark an unresponsive pod as not ready")
                    }
                }
            }
        }
    };

    tokio::select! {
        () = check => {}
        () = drain.wait() => {}
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_is_removed_only_if_it_has_responded_and_another_one_does() {
        let pod = |name: &str, component| SystemPod {
            knows_only_vips: false,
            name: name.to_owned(),
            component,
            is_ready: true,
            admin: None,
        };

        let gateways = ["failing", "hidden", "spare"].map(|name| pod(name, Component::Gateway));
        let [failing, hidden, spare] = &gateways;
        let last_agent = pod("agent", Component::Replica);
        let mut failures = Failures::default();

        let mut round = |healthy| {
            failures
                .record(&[
                    (failing, healthy),
                    (hidden, false),
                    (spare, true),
                    (&last_agent, healthy),
                ])
                .join(",")
        };

        let removed = [true, false, false, false, true, false, false, false, false].map(&mut round);
        assert_eq!(removed, ["", "", "", "", "", "", "", "", "failing"]);
    }
}
