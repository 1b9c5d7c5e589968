//! The transfers of a period with the regions of their clusters, for the CLI and the dashboard.

use std::collections::BTreeMap;

use federation_model::{ClusterId, State, UnixMillis};
use serde::Serialize;

use super::{Counts, Period};

#[derive(Debug, Serialize)]
pub(crate) struct TransferReport {
    pub(crate) from: UnixMillis,
    pub(crate) to: UnixMillis,
    /// The most bytes first, and then the sum of the small ones.
    pub(crate) transfers: Vec<Transfer>,
    /// The time without reports, by client cluster.
    pub(crate) unrecorded_millis: BTreeMap<String, u64>,
}

/// Unknown names are empty.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Transfer {
    pub(crate) service: String,
    pub(crate) client_cluster: String,
    pub(crate) client_region: String,
    pub(crate) server_cluster: String,
    pub(crate) server_region: String,
    #[serde(flatten)]
    pub(crate) counts: Counts,
}

pub(crate) fn report(mut sum: Period, state: &State) -> TransferReport {
    let region = |id: &ClusterId| {
        let region = state
            .cluster(id)
            .and_then(|cluster| cluster.region.as_ref());
        region.map(ToString::to_string).unwrap_or_default()
    };

    sum.limit_rows();
    let rows = sum.rows.iter().map(|(route, counts)| Transfer {
        service: route.service.to_string(),
        client_cluster: route.client.to_string(),
        client_region: region(&route.client),
        server_cluster: route
            .server
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        server_region: route.server.as_ref().map(region).unwrap_or_default(),
        counts: *counts,
    });

    let mut transfers: Vec<Transfer> = rows.collect();
    if sum.others != Counts::default() {
        transfers.push(Transfer {
            counts: sum.others,
            ..Transfer::default()
        });
    }

    let gaps = state
        .clusters()
        .map(|it| (it.id.to_string(), sum.unrecorded_ms(&it.id)));
    TransferReport {
        from: sum.from,
        to: sum.to,
        transfers,
        unrecorded_millis: gaps.filter(|(_, millis)| *millis > 0).collect(),
    }
}
