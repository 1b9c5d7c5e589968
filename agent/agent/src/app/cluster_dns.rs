//! Keeps the stub zone for `clusterset.local` in the configuration of the cluster's DNS, and checks that pods can use it.
//! Some providers revert changes of that configuration, for example k3s at each start of a server.

use std::path::Path;
use std::time::Duration;

use agent_dns::probe;
use agent_kubernetes::Client;
use agent_kubernetes::coredns::{self, CoreDnsError, CorefileChange, RestartPolicy};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_model::ServiceId;
use tokio::sync::watch;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// CoreDNS loads a changed configuration within about two minutes.
const MAX_LOAD_TIME: Duration = Duration::from_secs(150);
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// The cluster's DNS, as seen by the agent.
#[derive(Debug)]
pub(super) struct ClusterDns {
    pub(super) client: ApiClient,
    /// The Service of the agent's DNS server.
    pub(super) service: ServiceId,
    /// How to load the stub zone; `None`: an operator adds it.
    pub(super) manage: Option<RestartPolicy>,
    /// Whether this replica may change the configuration.
    pub(super) writes: watch::Receiver<bool>,
    /// Whether the agent runs in a pod, and can ask the cluster's DNS.
    pub(super) in_pod: bool,
    /// Why pods cannot resolve names under `clusterset.local`.
    pub(super) problem: watch::Sender<Option<String>>,
}

/// [`Client`], which has no debug output.
#[derive(Clone)]
pub(super) struct ApiClient(pub(super) Client);

impl std::fmt::Debug for ApiClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ApiClient")
    }
}

impl ClusterDns {
    /// Checks and repairs until the drain.
    pub(super) async fn run(mut self, drain: DrainWatcher) {
        let mut last_success = Instant::now();
        loop {
            let found = match self.configure().await {
                Err(error) => Some(format!("cannot configure the cluster's DNS: {}", chain(&error))),
                Ok(()) if !self.in_pod || self.is_forwarded().await => {
                    last_success = Instant::now();
                    None
                }
                Ok(()) if last_success.elapsed() < MAX_LOAD_TIME => self.problem.borrow().clone(),
                Ok(()) => Some(format!(
                    "the cluster's DNS does not forward clusterset.local to Service {}, so pods cannot resolve \
                     imported services; add the output of `isthmus-agent coredns print` to its configuration",
                    self.service
                )),
            };
            self.report(found);
            tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                Ok(()) = self.writes.changed() => {}
                () = drain.wait() => return,
            }
        }
    }

    async fn configure(&self) -> Result<(), CoreDnsError> {
        let Some(restart) = self.manage else { return Ok(()) };
        if !*self.writes.borrow() {
            return Ok(());
        }
        let address = coredns::service_address(&self.client.0, &self.service).await?;
        let edited = coredns::apply(&self.client.0, address, restart).await?;
        if edited.change != CorefileChange::None {
            tracing::info!(result = %edited, "configured the cluster's DNS");
        }
        Ok(())
    }

    async fn is_forwarded(&self) -> bool {
        let Ok(text) = tokio::fs::read_to_string(Path::new(RESOLV_CONF)).await else { return false };
        probe::is_zone_forwarded(&probe::name_servers(&text)).await
    }

    fn report(&self, found: Option<String>) {
        if send_if_changed(&self.problem, found.clone()) {
            match found {
                Some(problem) => tracing::warn!(problem, "names under clusterset.local do not resolve"),
                None => tracing::info!("names under clusterset.local resolve"),
            }
        }
    }
}
