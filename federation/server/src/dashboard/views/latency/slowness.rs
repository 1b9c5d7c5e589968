//! What is slower than usual: the network between two clusters, or the services behind it.

use federation_health::SlowLink;
use federation_model::ClusterId;
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;
use crate::history::links::{ClusterPair, SlowService};

#[derive(Debug, Serialize)]
pub(super) struct Slowness {
    slow_links: Vec<SlowLink>,
    /// Their link is as usual.
    slow_services: Vec<SlowServices>,
}

/// The services of one cluster, for the clients of another one.
#[derive(Debug, Serialize)]
struct SlowServices {
    from: ClusterId,
    to: ClusterId,
    #[serde(flatten)]
    latency: SlowService,
}

pub(super) fn slowness(snapshot: &DashboardSnapshot) -> Slowness {
    let to_row = |((from, to), latency): (&ClusterPair, SlowService)| SlowServices {
        from: from.clone(),
        to: to.clone(),
        latency,
    };

    let links = snapshot.past.links();
    Slowness {
        slow_links: snapshot.health.slow_links.clone(),
        slow_services: links.slow_services(snapshot.now).map(to_row).collect(),
    }
}
