//! `latency`: the round-trip times between the east-west gateways of all clusters.

use federation_model::link::Percentiles;
use federation_model::{ClusterId, Link, RoundTrip};
use serde::Serialize;

use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, Table};

/// The matrix of round trips.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Latency {
    pub clusters: Vec<ClusterId>,
    /// One row for each direction that is measured.
    pub links: Vec<LinkRow>,
}

/// What the probes of one cluster measure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LinkRow {
    /// The cluster that measures.
    pub from: ClusterId,
    /// The cluster that responds.
    pub to: ClusterId,
    pub reachable: bool,
    /// In microseconds; absent while the link is down.
    pub round_trip_micros: Option<Percentiles>,
    /// Unanswered probes, in percent.
    pub loss_percent: u8,
    /// The relay in use; absent for a direct link.
    pub relay: Option<ClusterId>,
}

/// Reads the links from the catalog.
pub async fn fetch(client: &Client) -> Result<Latency, Failure> {
    Ok(report(&client.catalog(None).await?))
}

/// Creates the report from the whole catalog. The last measurements of an expired cluster are left
/// out.
pub fn report(catalog: &CatalogView) -> Latency {
    let clusters = &catalog.view.clusters;
    let mut links = Vec::new();
    for (from, inputs) in &catalog.failover_inputs {
        if clusters
            .get(from)
            .is_some_and(|cluster| cluster.lease.is_held())
        {
            let of_members = inputs
                .links
                .iter()
                .filter(|(to, _)| clusters.contains_key(*to));
            links.extend(of_members.map(|(to, link)| row(from, to, link)));
        }
    }

    Latency {
        clusters: clusters.keys().cloned().collect(),
        links,
    }
}

fn row(from: &ClusterId, to: &ClusterId, link: &Link) -> LinkRow {
    let reachable = link.is_reachable();
    LinkRow {
        from: from.clone(),
        to: to.clone(),
        reachable,
        round_trip_micros: if reachable { link.round_trip } else { None },
        loss_percent: link.loss_percent,
        relay: link.relays.first().cloned(),
    }
}

impl LinkRow {
    fn to_cell(&self) -> String {
        if !self.reachable {
            return "down".to_owned();
        }

        let median: Option<RoundTrip> = self.round_trip_micros.map(|it| it.p50);
        let mut parts = Vec::from_iter(median.map(|median| median.to_string()));
        parts.extend(self.relay.iter().map(|relay| format!("via {relay}")));
        if self.loss_percent > 0 {
            parts.push(format!("{} % lost", self.loss_percent));
        }

        parts.join(", ")
    }
}

impl Report for Latency {
    fn to_text(&self) -> String {
        if self.links.is_empty() {
            return "No round trips are measured. That needs two clusters with east-west gateways\n".to_owned();
        }

        let mut headings = vec!["FROM \\ TO"];
        headings.extend(self.clusters.iter().map(ClusterId::as_str));

        let mut table = Table::new(&headings);
        for from in &self.clusters {
            let own: Vec<&LinkRow> = self.links.iter().filter(|it| it.from == *from).collect();
            let cell = |to: &ClusterId| own.iter().find(|it| it.to == *to).map(|it| it.to_cell());
            let cells = self.clusters.iter().map(|to| cell(to).unwrap_or_default());
            table.row([from.to_string()].into_iter().chain(cells));
        }

        format!(
            "Median round trip between east-west gateways:\n{}",
            table.to_text()
        )
    }
}
