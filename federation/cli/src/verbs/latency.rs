//! `latency`: the round-trip times between the east-west gateways of all clusters.

use std::collections::BTreeMap;

use federation_api::convert::measurements::link_from_wire;
use federation_api::federation::LinksResponse;
use federation_health::SlowLink;
use federation_health::measurements::LinkSample;
use federation_model::link::Percentiles;
use federation_model::{ClusterId, Link};
use serde::Serialize;

use crate::catalog::CatalogView;
use crate::client::{Client, invalid_response};
use crate::failure::Failure;
use crate::output::{Report, Table, format_age, format_micros};

/// The table has the age of a round trip from this age, in milliseconds.
const SHOWN_AGE_MILLIS: u32 = 15_000;

/// The matrix of round trips.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Latency {
    pub clusters: Vec<ClusterId>,
    /// One row for each direction that is measured.
    pub links: Vec<LinkRow>,
    /// The links that are far slower than usual.
    pub slow_links: Vec<SlowLink>,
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
    pub round_trip_micros: Option<Percentiles<u32>>,
    /// The time since the last round trip. If it is absent, the values are rounded and can be old.
    pub age_millis: Option<u32>,
    /// Unanswered probes, in percent.
    pub loss_percent: u8,
    /// The relay in use; absent for a direct link.
    pub relay: Option<ClusterId>,
}

/// Reads the links from the catalog, and their present measurements.
pub async fn fetch(client: &Client) -> Result<Latency, Failure> {
    let mut latency = report(&client.catalog(None).await?);
    latency.add_measurements(client.call(client.admin.links()).await?)?;
    Ok(latency)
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
        slow_links: Vec::new(),
    }
}

fn row(from: &ClusterId, to: &ClusterId, link: &Link) -> LinkRow {
    let reachable = link.is_reachable();
    let micros = link
        .round_trip
        .map(|Percentiles { p50, p90, p99 }| Percentiles {
            p50: p50.micros(),
            p90: p90.micros(),
            p99: p99.micros(),
        });

    LinkRow {
        from: from.clone(),
        to: to.clone(),
        reachable,
        round_trip_micros: if reachable { micros } else { None },
        age_millis: None,
        loss_percent: link.loss_percent,
        relay: link.relays.first().cloned(),
    }
}

impl Latency {
    /// Replaces the values of the catalog, which change only in large steps.
    pub fn add_measurements(&mut self, measured: LinksResponse) -> Result<(), Failure> {
        for cluster in measured.clusters {
            // A cluster without a running gateway measures nothing.
            if cluster.links.is_empty() {
                self.links
                    .retain(|row| row.from.as_str() != cluster.cluster);
            }

            let samples = cluster.links.into_iter().map(link_from_wire);
            let samples: Result<BTreeMap<_, _>, _> = samples.collect();
            let samples = samples.map_err(invalid_response)?;

            let rows = self.links.iter_mut();
            for row in rows.filter(|row| row.from.as_str() == cluster.cluster) {
                if let Some(sample) = samples.get(&row.to) {
                    row.set_measurement(sample);
                }
            }
        }

        let slow_links = measured.slow_links.into_iter().map(SlowLink::try_from);
        self.slow_links = slow_links
            .collect::<Result<_, _>>()
            .map_err(invalid_response)?;
        Ok(())
    }
}

impl LinkRow {
    fn set_measurement(&mut self, sample: &LinkSample) {
        let micros = sample.round_trip_micros;
        let micros = micros.map(|[p50, p90, p99]| Percentiles { p50, p90, p99 });

        self.reachable = sample.reachable;
        self.round_trip_micros = if sample.reachable { micros } else { None };
        self.age_millis = sample.age_ms;
        self.loss_percent = sample.loss_percent;
    }

    fn to_cell(&self) -> String {
        if !self.reachable {
            return "down".to_owned();
        }

        let mut parts = Vec::from_iter(self.round_trip_micros.map(|it| format_micros(it.p50)));
        parts.extend(self.relay.iter().map(|relay| format!("via {relay}")));
        if self.loss_percent > 0 {
            parts.push(format!("{} % lost", self.loss_percent));
        }

        match self.age_millis {
            Some(age @ SHOWN_AGE_MILLIS..) => parts.push(format!("{} old", format_age(age.into()))),
            None if self.round_trip_micros.is_some() => parts.push("age unknown".to_owned()),
            _ => {}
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

        let mut text = format!(
            "Median round trip between east-west gateways:\n{}",
            table.to_text()
        );
        text.extend(
            self.slow_links
                .iter()
                .map(|link| format!("Warning: {link}\n")),
        );
        text
    }
}
