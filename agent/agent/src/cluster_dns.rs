//! Keeps the stub zone for `clusterset.local` in the configuration of the cluster's DNS, and checks
//! that pods can use it. Some providers revert changes of that configuration, for example k3s at
//! each start of a server.
//!
//! A query through the pod's resolver decides whether there is a problem, so a zone that an
//! operator added counts, too.

use std::time::Duration;

use agent_dns::probe;
use agent_kubernetes::Client;
use agent_kubernetes::coredns::{self, CoreDnsError, RestartPolicy};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::readiness::Readiness;
use federation_model::ServiceId;
use tokio::sync::watch;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The kubelet updates a volume within 90 s, and CoreDNS checks its Corefile every 45 s at most.
/// Before that, the leader must notice that the zone is missing.
const LOAD_GRACE: Duration = Duration::from_secs(180);
/// If the agent cannot write the zone, there is no reload to wait for.
const ERROR_GRACE: Duration = Duration::from_secs(30);
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// The cluster's DNS, as seen by the agent.
#[derive(Debug)]
pub(crate) struct ClusterDns {
    pub(crate) client: ApiClient,
    /// The Service of the agent's DNS server.
    pub(crate) service: ServiceId,
    /// How to load the stub zone; `None`: an operator adds it.
    pub(crate) manage: Option<RestartPolicy>,
    /// Whether this replica may change the configuration.
    pub(crate) writes: watch::Receiver<bool>,
    /// Whether the agent asks the cluster's DNS, which it can do only in a pod. Otherwise, it
    /// reports no problem.
    pub(crate) probes: bool,
    /// Why pods cannot resolve names under `clusterset.local`, and the next step.
    pub(crate) problem: watch::Sender<Option<String>>,
}

/// [`Client`], which has no debug output.
#[derive(Clone)]
pub(crate) struct ApiClient(pub(crate) Client);

impl std::fmt::Debug for ApiClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ApiClient")
    }
}

/// Consecutive failed queries.
#[derive(Debug, Default)]
struct Outage {
    since: Option<Instant>,
    /// Since when the agent also fails to write the zone.
    error_since: Option<Instant>,
    is_reported: bool,
}

impl Outage {
    /// Records a failed query, and returns the problem once the grace period is over. `error` is
    /// why the zone could not be written.
    fn extend(&mut self, now: Instant, error: Option<&str>, service: &ServiceId) -> Option<String> {
        let since = *self.since.get_or_insert(now);
        self.error_since = error.map(|_| self.error_since.unwrap_or(now));
        self.is_reported |= now - since >= LOAD_GRACE
            || self
                .error_since
                .is_some_and(|since| now - since >= ERROR_GRACE);

        if self.is_reported {
            Some(match error {
                Some(error) => error.to_owned(),
                None => format!(
                    "the cluster's DNS does not forward the zone to Service {service}; add the output of `isthmus-agent \
                 coredns print` to its configuration (docs/tasks/dns.md), or set dns.coredns=none and call imports at \
                 NAME-clusterset.NAMESPACE.svc.cluster.local"
                ),
            })
        } else {
            None
        }
    }
}

impl ClusterDns {
    /// Checks and repairs until the drain.
    pub(crate) async fn run(mut self, readiness: Readiness, drain: DrainWatcher) {
        let mut outage = Outage::default();

        let mut last_error = None;
        loop {
            let error = self
                .configure()
                .await
                .err()
                .map(|error| chain(&error).to_string());

            if error != last_error
                && let Some(error) = &error
            {
                tracing::warn!(error, "cannot configure the cluster's DNS");
            }

            // The Service has no endpoint until an agent is ready, for example while it waits for a
            // join token.
            if self.probes && readiness.is_ready() && !self.is_forwarded().await {
                self.report(outage.extend(Instant::now(), error.as_deref(), &self.service));
            } else {
                outage = Outage::default();
                self.report(None);
            }

            last_error = error;
            tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                Ok(()) = self.writes.changed() => {}
                () = drain.wait() => return,
            }
        }
    }

    async fn configure(&self) -> Result<(), CoreDnsError> {
        let Some(restart) = self.manage else {
            return Ok(());
        };
        if !*self.writes.borrow() {
            return Ok(());
        }

        let address = coredns::service_address(&self.client.0, &self.service).await?;
        coredns::apply(&self.client.0, address, restart).await?;
        Ok(())
    }

    async fn is_forwarded(&self) -> bool {
        let Ok(text) = tokio::fs::read_to_string(RESOLV_CONF).await else {
            return false;
        };
        probe::is_zone_forwarded(&probe::name_servers(&text)).await
    }

    fn report(&self, found: Option<String>) {
        if send_if_changed(&self.problem, found.clone()) {
            match found {
                Some(problem) => {
                    tracing::warn!(problem, "names under clusterset.local do not resolve")
                }
                None => tracing::info!("names under clusterset.local resolve"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The problems after failed queries, each with its second and the error of the write before
    /// it.
    fn problems<const N: usize>(queries: [(u64, Option<&str>); N]) -> [Option<String>; N] {
        let start = Instant::now();
        let mut outage = Outage::default();
        let service = "isthmus-system/isthmus-dns".parse().unwrap();
        queries.map(|(second, error)| {
            outage.extend(start + Duration::from_secs(second), error, &service)
        })
    }

    #[test]
    fn agent_waits_for_a_reload_despite_single_errors() {
        let [early @ .., last] = problems([
            (0, Some("timeout")),
            (15, None),
            (30, Some("timeout")),
            (179, None),
            (180, None),
        ]);

        assert!(early.iter().all(Option::is_none), "{early:?}");
        assert!(last.unwrap().contains("isthmus-agent coredns print"));
    }

    #[test]
    fn lasting_error_is_reported_early_and_until_names_resolve() {
        let [first, second, third] =
            problems([(0, Some("denied")), (30, Some("denied")), (45, None)]);
        assert_eq!((first, second.as_deref()), (None, Some("denied")));
        assert!(third.is_some());
    }
}
