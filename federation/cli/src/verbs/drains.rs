//! `drains`: lists the drains of clusters, services, zones and gateways.

use std::collections::BTreeMap;

use federation_api::convert::drain::ActiveDrain;
use federation_model::{DrainScope, Traffic};
use serde::Serialize;

use super::drain::Drained;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, Table, format_age, format_share};

/// The drains, and the returns of traffic that are under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DrainList {
    /// Revision of the catalog.
    pub revision: u64,
    /// The leader's clock.
    pub now_unix_millis: u64,
    /// Sorted by cluster.
    pub drains: Vec<DrainRow>,
}

/// One drain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DrainRow {
    /// What is drained.
    #[serde(flatten)]
    pub target: Drained,
    /// Current share of the normal traffic, in percent.
    pub percent: u8,
    /// The share at the end. Unknown for gateways.
    pub target_percent: Option<u8>,
    /// When the traffic begins to return.
    pub expires_unix_millis: Option<u64>,
    /// The rise of failed calls above which the servers abort the drain, in thousandths.
    pub max_error_increase: Option<u32>,
    /// When the east-west gateways close the remaining connections.
    pub closes_unix_millis: Option<u64>,
    /// The connections that the east-west gateways still have to the drained endpoints, if the
    /// agent reports them.
    pub open_connections: Option<u32>,
}

/// A drain, as `status` and `check` mention it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DrainNote {
    #[serde(flatten)]
    pub target: Drained,
    /// The share of the normal traffic at the end, in percent.
    pub target_percent: u8,
}

/// Empty if the server does not list drains, because its health matters more.
pub(super) async fn fetch_notes(client: &Client) -> Vec<DrainNote> {
    let response = client.admin.drains().await.unwrap_or_default();
    let drains = response.drains.into_iter().map(ActiveDrain::try_from);

    let drains = drains.flatten().filter(|it| it.drain.to != Traffic::ALL);
    let notes = drains.map(|it| DrainNote {
        target: Drained::new(&it.cluster, &it.scope, None),
        target_percent: it.drain.to.get(),
    });
    notes.collect()
}

pub(super) fn describe_notes(notes: &[DrainNote]) -> String {
    let describe = |note: &DrainNote| {
        let part = note.target.part().map(|part| format!("{part} of "));
        format!(
            "Note: {}{} is drained to {} %\n",
            part.unwrap_or_default(),
            note.target.cluster,
            note.target_percent
        )
    };

    let mut text: String = notes.iter().map(describe).collect();
    if !text.is_empty() {
        text.push_str("    next: isthmus drains\n");
    }
    text
}

/// Reads the drains.
pub async fn fetch(client: &Client) -> Result<DrainList, Failure> {
    let drains = client.drains().await?;
    Ok(report(&CatalogView {
        drains,
        ..client.catalog(None).await?
    }))
}

/// Creates the report from the whole catalog and its drains.
pub fn report(catalog: &CatalogView) -> DrainList {
    let mut traffic = BTreeMap::new();
    for cluster in catalog.view.clusters.values() {
        let scopes = [(&DrainScope::Cluster, &cluster.traffic)]
            .into_iter()
            .chain(&cluster.partial_traffic);
        traffic.extend(scopes.map(|(scope, now)| (Drained::new(&cluster.id, scope, None), *now)));

        let gateway = |address| Drained::new(&cluster.id, &DrainScope::Cluster, Some(address));
        traffic.extend(
            cluster
                .gateway_traffic
                .iter()
                .map(|(address, now)| (gateway(*address), *now)),
        );
    }

    let listed = catalog
        .drains
        .iter()
        .map(|it| (Drained::new(&it.cluster, &it.scope, None), it));

    let listed: BTreeMap<_, _> = listed.collect();
    let row = |(target, now): (Drained, Traffic)| {
        let listed = listed.get(&target);
        let drain = listed.map(|listed| listed.drain);

        if now != Traffic::ALL || listed.is_some() {
            Some(DrainRow {
                target,
                percent: now.get(),
                target_percent: drain.map(|drain| drain.to.get()),
                expires_unix_millis: drain.and_then(|drain| drain.expires_at()).map(|at| at.0),
                max_error_increase: drain.and_then(|drain| drain.options.max_error_increase),
                closes_unix_millis: drain.and_then(|drain| drain.closes_at()).map(|at| at.0),
                open_connections: listed.and_then(|listed| listed.open_connections),
            })
        } else {
            None
        }
    };

    let drains = traffic.into_iter().filter_map(row).collect();
    DrainList {
        revision: catalog.view.revision.0,
        now_unix_millis: catalog.now.0,
        drains,
    }
}

impl Report for DrainList {
    fn to_text(&self) -> String {
        if self.drains.is_empty() {
            return "Nothing is drained.\n".to_owned();
        }

        let relative = |at: u64| match at.checked_sub(self.now_unix_millis) {
            Some(remaining) => format!("in {}", format_age(remaining)),
            None => format!("{} ago", format_age(self.now_unix_millis - at)),
        };

        let mut table = Table::new(&[
            "CLUSTER",
            "SCOPE",
            "TRAFFIC",
            "TARGET",
            "EXPIRES",
            "ABORT ABOVE",
            "CLOSES",
            "CONNECTIONS",
        ]);

        for row in &self.drains {
            table.row([
                row.target.cluster.clone(),
                row.target.part().unwrap_or_else(|| "cluster".to_owned()),
                format!("{} %", row.percent),
                row.target_percent
                    .map(|percent| format!("{percent} %"))
                    .unwrap_or_default(),
                row.expires_unix_millis.map(relative).unwrap_or_default(),
                row.max_error_increase.map(format_share).unwrap_or_default(),
                row.closes_unix_millis.map(relative).unwrap_or_default(),
                row.open_connections
                    .map(|open| open.to_string())
                    .unwrap_or_default(),
            ]);
        }

        table.to_text()
    }
}
