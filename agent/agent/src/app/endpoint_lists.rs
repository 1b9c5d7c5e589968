//! Decides whether exports list their endpoints. During an upgrade they do not, because east-west gateways of earlier releases refuse
//! clients that name an endpoint.

use std::collections::BTreeMap;
use std::time::Duration;

use federation_kit::drain::DrainWatcher;
use federation_model::{ClusterId, FederationView};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::control::gateways::{GatewayStatus, Gateways};

/// The time within which a running gateway connects to its agent again.
const RECONNECT_TIME: Duration = Duration::from_secs(10);

/// Whether the lists can be published before the gateways have connected: unless an agent of this cluster has published exports
/// without them.
pub(super) fn are_allowed_at_start(view: &FederationView, cluster: &ClusterId) -> bool {
    let own = view.exports.values().filter_map(|exporters| exporters.get(cluster));
    let mut own =
        own.filter(|export| export.endpoints.is_empty() && export.visible_to_other_clusters()).peekable();
    own.peek().is_none() || own.any(|export| export.endpoint_list.is_some())
}

/// Keeps `allowed` up to date until the drain.
pub(super) async fn follow_gateways(gateways: Gateways, allowed: watch::Sender<bool>, drain: DrainWatcher) {
    let has_old = |all: &BTreeMap<String, GatewayStatus>| {
        all.values().any(|it| it.open_watches > 0 && !it.selects_endpoints)
    };
    let follow = async {
        loop {
            if timeout(RECONNECT_TIME, gateways.wait_for(has_old)).await.is_err() {
                allowed.send_if_modified(|allowed| !std::mem::replace(allowed, true));
                gateways.wait_for(has_old).await;
            }
            if allowed.send_if_modified(|allowed| std::mem::replace(allowed, false)) {
                tracing::info!("exports do not list their endpoints while a gateway runs an earlier release");
            }
            gateways.wait_for(|all| !has_old(all)).await;
        }
    };
    tokio::select! {
        () = follow => {}
        () = drain.wait() => {}
    }
}
