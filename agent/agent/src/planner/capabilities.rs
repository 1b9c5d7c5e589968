//! Follows what all east-west gateways of the cluster support.

use std::collections::BTreeMap;
use std::time::Duration;

use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_model::{ClusterId, FederationView};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::control::gateways::{GatewayStatus, Gateways};

/// The time within which a running gateway connects to its agent again.
const RECONNECT_TIME: Duration = Duration::from_secs(10);

/// What the agent may rely on only if all gateways do it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Capability {
    /// The idle HTTP/1.1 connections of Envoys stay open. A gateway with a short
    /// `limits.idle_seconds` closes them.
    KeepsConnections,
    /// The gateways apply NetworkPolicies to local clients. Otherwise these clients connect directly
    /// to the isolated pods of an active cluster. Gateways of release 0.5 lack it.
    FiltersClients,
}

impl Capability {
    /// Whether it can be published before the gateways have connected: unless an agent of this
    /// cluster has published without it.
    pub(crate) fn is_assumed_at_start(self, view: &FederationView, cluster: &ClusterId) -> bool {
        let own = view
            .exports
            .values()
            .filter_map(|exporters| exporters.get(cluster));
        let mut own = own
            .filter(|export| export.endpoints.is_empty() && export.visible_to_other_clusters())
            .peekable();
        let has_no_exports = own.peek().is_none();
        let mut lists = own.filter_map(|export| export.endpoint_list.as_ref());

        match self {
            Self::KeepsConnections => {
                has_no_exports
                    || lists.any(|list| {
                        list.endpoints()
                            .values()
                            .any(|it| it.class.keeps_connections())
                    })
            }
            Self::FiltersClients => true,
        }
    }

    fn is_supported_by(self, gateway: &GatewayStatus) -> bool {
        match self {
            Self::KeepsConnections => gateway.keeps_connections,
            Self::FiltersClients => gateway.filters_clients,
        }
    }

    /// Starts to follow the gateways. The result tells whether the capability can be published.
    pub(crate) fn start(
        self,
        at_start: bool,
        gateways: Gateways,
        process: &Process,
    ) -> watch::Receiver<bool> {
        let (allowed, allowed_seen) = watch::channel(at_start);
        let follow = self.follow_gateways(gateways, allowed, process.drain.clone());
        process.tasks.spawn("gateway capability", follow);
        allowed_seen
    }

    /// Keeps `allowed` up to date until the drain.
    async fn follow_gateways(
        self,
        gateways: Gateways,
        allowed: watch::Sender<bool>,
        drain: DrainWatcher,
    ) {
        let is_missing = |all: &BTreeMap<String, GatewayStatus>| {
            all.values()
                .any(|it| it.open_watches > 0 && !self.is_supported_by(it))
        };

        let follow = async {
            loop {
                if timeout(RECONNECT_TIME, gateways.wait_for(is_missing))
                    .await
                    .is_err()
                {
                    allowed.send_if_modified(|allowed| !std::mem::replace(allowed, true));
                    gateways.wait_for(is_missing).await;
                }

                if allowed.send_if_modified(|allowed| std::mem::replace(allowed, false)) {
                    tracing::info!(capability = ?self, "not publishing a capability while a gateway lacks it");
                }

                gateways.wait_for(|all| !is_missing(all)).await;
            }
        };

        tokio::select! {
            () = follow => {}
            () = drain.wait() => {}
        }
    }
}
