//! Resolves the host names of this cluster's gateways, because other clusters need addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_plan::NamedGateway;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::Gateway;
use tokio::sync::watch;

/// Load balancers usually change their addresses with a TTL of a minute.
const INTERVAL: Duration = Duration::from_secs(30);

type Addresses = BTreeMap<String, BTreeSet<IpAddr>>;

/// The addresses of the hosts that the planner asks for.
#[derive(Debug)]
pub(super) struct GatewayHosts {
    wanted: watch::Sender<BTreeSet<String>>,
    resolved: watch::Receiver<Arc<Addresses>>,
}

/// The task that resolves the hosts.
#[derive(Debug)]
pub(super) struct HostResolver {
    wanted: watch::Receiver<BTreeSet<String>>,
    resolved: watch::Sender<Arc<Addresses>>,
}

impl GatewayHosts {
    pub(super) fn new() -> (Self, HostResolver) {
        let (wanted, wanted_seen) = watch::channel(BTreeSet::new());
        let (resolved, resolved_seen) = watch::channel(Arc::default());
        let hosts = Self { wanted, resolved: resolved_seen };
        (hosts, HostResolver { wanted: wanted_seen, resolved })
    }

    /// The gateways at the present addresses of their hosts; `None` until all hosts were resolved once.
    pub(super) fn resolve(&mut self, named: &[NamedGateway]) -> Option<Vec<Gateway>> {
        let hosts: BTreeSet<String> = named.iter().map(|gateway| gateway.host.clone()).collect();
        send_if_changed(&self.wanted, hosts);
        let resolved = self.resolved.borrow_and_update();
        let mut gateways = Vec::new();
        for gateway in named {
            gateways.extend(resolved.get(&gateway.host)?.iter().map(|address| gateway.at(*address)));
        }
        Some(gateways)
    }

    /// Waits until an address has changed.
    pub(super) async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        self.resolved.changed().await
    }
}

impl HostResolver {
    /// Runs until the drain. While a name cannot be resolved, its last addresses stay in use.
    pub(super) async fn run(mut self, drain: DrainWatcher) {
        loop {
            let hosts = self.wanted.borrow_and_update().clone();
            let mut addresses = Addresses::new();
            for host in hosts {
                let last = self.resolved.borrow().get(&host).cloned();
                let found = match tokio::net::lookup_host((host.as_str(), 0)).await {
                    Ok(found) => found.map(|address| address.ip()).collect(),
                    Err(error) => {
                        tracing::warn!(host, %error, "the host name of a gateway cannot be resolved");
                        BTreeSet::new()
                    }
                };
                let current = Some(found).filter(|found| !found.is_empty()).or(last);
                addresses.extend(current.map(|current| (host, current)));
            }
            send_if_changed(&self.resolved, Arc::new(addresses));
            tokio::select! {
                () = tokio::time::sleep(INTERVAL) => {}
                Ok(()) = self.wanted.changed() => {}
                () = drain.wait() => return,
            }
        }
    }
}
