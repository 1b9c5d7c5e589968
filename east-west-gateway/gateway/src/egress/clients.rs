//! Restricts the ports for imports to the pods and nodes of the cluster. Their clients have no
//! certificate, and act as the cluster.
//!
//! An agent on Kubernetes lists the addresses, and clients wait for its first list. With other
//! agents, the gateway allows all clients.

use std::collections::BTreeSet;
use std::iter::successors;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use agent_data_plane::ServicePortId;
use east_west_gateway_route::RefusalReason;
use federation_kit::readiness::ReadinessGate;
use ipnet::IpNet;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::policies::{self, ImportClient};
use crate::permits::{Permit, Permits};
use crate::proxy_state::ProxyState;
use crate::transport::Transport;
use crate::unverified::Step;

/// How long the agent may lack a list before the gateway reports it. A starting agent has to read
/// all pods first.
const LIST_GRACE: Duration = Duration::from_secs(60);
/// How long a denial is a problem of the gateway. It logs one denial in this time.
const REPORT_TIME: Duration = Duration::from_secs(60);

/// The addresses that may use imports.
#[derive(Debug, Default)]
pub(crate) struct LocalClients {
    /// `egress.allow_from`.
    pub(crate) configured: Vec<IpNet>,
    pub(crate) listed: watch::Sender<Option<BTreeSet<IpNet>>>,
    /// Since when the agent says that it has no current list.
    pub(crate) outdated_since: Mutex<Option<Instant>>,
    /// Held while the gateway awaits its first list.
    first_list: Mutex<Option<ReadinessGate>>,
    denial: Mutex<Option<(IpAddr, Instant)>>,
}

impl LocalClients {
    /// Allows only the configured ranges until [`Self::replace`], which releases `gate`.
    pub(crate) fn await_first_list(&mut self, gate: ReadinessGate) {
        self.listed.send_replace(Some(BTreeSet::new()));
        self.first_list = Mutex::new(Some(gate));
    }

    /// `None` allows all clients.
    pub(crate) fn replace(&self, listed: Option<BTreeSet<IpNet>>) {
        self.listed.send_replace(listed);
        *self
            .first_list
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = None;
    }

    pub(crate) fn allows(&self, client: SocketAddr) -> bool {
        let address = client.ip().to_canonical();
        let is_listed = |listed: &BTreeSet<IpNet>| {
            successors(Some(IpNet::from(address)), IpNet::supernet)
                .any(|range| listed.contains(&range))
        };
        self.configured.iter().any(|range| range.contains(&address))
            || self.listed.borrow().as_ref().is_none_or(is_listed)
    }

    /// An outdated list or a recent denial, for `isthmus check`.
    pub(crate) fn problem(&self) -> Option<String> {
        let outdated_since = *self
            .outdated_since
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if outdated_since.is_some_and(|since| since.elapsed() >= LIST_GRACE) {
            let effect = if self.listed.borrow().is_some() {
                "can be denied to new pods"
            } else {
                "are open to all addresses"
            };
            return Some(format!(
                "imports {effect}, because the agent cannot list pods and nodes; see its log"
            ));
        }

        let (address, at) = (*self.denial.lock().unwrap_or_else(PoisonError::into_inner))?;
        if at.elapsed() < REPORT_TIME {
            Some(format!(
                "denied imports to {address}, which is no pod or node of the cluster; \
                 to allow it, add its range to the chart value gateway.importsFrom"
            ))
        } else {
            None
        }
    }

    async fn wait_allowed(&self, client: SocketAddr) {
        let mut changes = self.listed.subscribe();
        while !self.allows(client) {
            let _sender_is_in_self = changes.changed().await;
        }
    }

    fn record_denial(&self, address: IpAddr) {
        let mut denial = self.denial.lock().unwrap_or_else(PoisonError::into_inner);
        if denial.is_none_or(|(_, at)| at.elapsed() >= REPORT_TIME) {
            *denial = Some((address, Instant::now()));
            tracing::warn!(client = %address, "import denied: the client is no pod or node, and not in egress.allow_from");
        }
    }
}

/// Takes one of `permits` for a local client. An unknown client waits without a permit, because a
/// container can start before the kubelet reports its address.
pub(crate) async fn admit(
    proxy: &ProxyState,
    permits: &Permits,
    transport: Transport,
    port: &ServicePortId,
    client: SocketAddr,
) -> Result<Permit, RefusalReason> {
    let clients = &proxy.local_clients;
    if !clients.allows(client) {
        let evicted = proxy.unverified.admit(Step::Unlisted, client.into());
        tokio::select! {
            () = clients.wait_allowed(client) => {}
            _ = timeout(Duration::from_secs(proxy.limits.handshake_seconds), evicted) => {
                clients.record_denial(client.ip().to_canonical());
                return Err(RefusalReason::NotLocal);
            }
        }
    }

    let import_client = ImportClient {
        transport,
        port,
        address: client.ip(),
    };
    // Boxed, because the task of each connection would keep its memory.
    Box::pin(policies::wait_for_groups(proxy, import_client, client)).await;

    permits
        .try_acquire(client.ip())
        .ok_or(RefusalReason::TooManyConnections)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn outdated_list_is_reported_with_its_effect() {
        let clients = LocalClients {
            outdated_since: Mutex::new(Some(Instant::now())),
            ..LocalClients::default()
        };
        assert_eq!(clients.problem(), None);

        tokio::time::advance(LIST_GRACE).await;
        assert!(clients.problem().unwrap().contains("open to all addresses"));

        clients.listed.send_replace(Some(BTreeSet::new()));
        assert!(clients.problem().unwrap().contains("denied to new pods"));
    }
}
