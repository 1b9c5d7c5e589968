//! The load that a scenario puts on each cluster, and on each declared capacity.

use std::collections::BTreeMap;

use federation_model::capacity::Utilization;
use federation_model::failover::routing::ExporterLoad;
use federation_model::failover::{Routing, TOTAL_SHARE};
use federation_model::{ClusterId, Rate, ServiceId};
use serde::Serialize;

use super::routes::Route;
use crate::catalog::declares_capacity;
use crate::output::{PerSecond, Table, format_share};

/// Load that a cluster can take, in percent of its current load. A cluster keeps its full share
/// with only 70 % of its endpoints ready, so all of its endpoints together are expected to handle 1
/// / 0.7 of that load.
const MAX_LOAD_PERCENT: u32 = 100 * 100 / 70;

/// The load now and in the scenario.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Load {
    /// Whether it follows from measured calls. Otherwise, every cluster sends the same number of
    /// requests to every reachable service.
    pub is_measured: bool,
    /// Load of each cluster.
    #[serde(rename = "load")]
    pub clusters: Vec<LoadChange>,
    /// Load of each export that declares a capacity. Empty without measured calls.
    pub capacity: Vec<CapacityChange>,
}

/// Load of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LoadChange {
    /// Name of the cluster.
    pub cluster: String,
    /// Current share of all requests, in thousandths.
    pub before: u32,
    /// Share in the scenario.
    pub after: u32,
    /// Whether the cluster would exceed [`MAX_LOAD_PERCENT`] of its current load.
    #[serde(rename = "strained")]
    pub overloaded: bool,
    /// Its current calls, if measured.
    pub calls_per_second_before: Option<PerSecond>,
    /// Its calls in the scenario.
    pub calls_per_second_after: Option<PerSecond>,
}

/// Load of one export that declares a capacity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CapacityChange {
    pub service: String,
    /// The exporting cluster.
    pub cluster: String,
    /// Its current calls.
    pub calls_per_second_before: PerSecond,
    /// Its calls in the scenario.
    pub calls_per_second_after: PerSecond,
    /// What its ready endpoints can take now.
    pub capacity_per_second_before: PerSecond,
    /// What its ready endpoints can take in the scenario.
    pub capacity_per_second_after: PerSecond,
    /// The current calls in percent of the capacity; absent without ready endpoints.
    pub percent_before: Option<u32>,
    /// The percentage in the scenario.
    pub percent_after: Option<u32>,
}

impl Load {
    pub(super) fn new(
        before: &Routing,
        after: &Routing,
        services: &[&ServiceId],
        routes: &[Route<'_>],
    ) -> Self {
        let measured = |route: &Route<'_>| before.demand_of(route.service, &route.from);
        let served = || routes.iter().filter(|route| !route.before.is_empty());
        let is_measured = served().any(|route| measured(route) > Rate::ZERO);

        let demand = |route: &Route<'_>| {
            if is_measured {
                measured(route)
            } else {
                Rate::per_second(1)
            }
        };

        let total: Rate = served().map(demand).sum();
        let mut calls = BTreeMap::<&ClusterId, [Rate; 2]>::new();

        for route in routes {
            for (index, exporters) in [&route.before, &route.after].into_iter().enumerate() {
                for exporter in exporters {
                    if let Some(sum) = calls.entry(&exporter.cluster).or_default().get_mut(index) {
                        *sum = [*sum, demand(route).scale(exporter.share, TOTAL_SHARE)]
                            .into_iter()
                            .sum();
                    }
                }
            }
        }

        let share = |calls: Rate| {
            u32::try_from(calls.millis() * u64::from(TOTAL_SHARE) / total.millis().max(1))
                .unwrap_or(u32::MAX)
        };

        let change = |(cluster, calls): (&ClusterId, [Rate; 2])| {
            let [before, after] = calls.map(share);
            let [calls_per_second_before, calls_per_second_after] =
                calls.map(|calls| is_measured.then_some(PerSecond(calls)));
            LoadChange {
                cluster: cluster.to_string(),
                before,
                after,
                overloaded: u64::from(after) * 100
                    > u64::from(before) * u64::from(MAX_LOAD_PERCENT),
                calls_per_second_before,
                calls_per_second_after,
            }
        };

        let services = if is_measured { services } else { &[] };
        let capacity = services
            .iter()
            .flat_map(|service| CapacityChange::all(before, after, service))
            .collect();

        Self {
            is_measured,
            clusters: calls.into_iter().map(change).collect(),
            capacity,
        }
    }

    pub(super) fn to_text(&self) -> String {
        let cell = |share: u32, calls: Option<PerSecond>| match calls {
            Some(calls) if share > 0 => format!("{} ({})", format_share(share), calls.0),
            _ => format_share(share),
        };

        let mut table = Table::new(&["CLUSTER", "CURRENT LOAD", "SIMULATED LOAD"]);
        for load in &self.clusters {
            let before = cell(load.before, load.calls_per_second_before);
            table.row([
                load.cluster.clone(),
                before,
                cell(load.after, load.calls_per_second_after),
            ]);
        }

        let basis = if self.is_measured {
            "from the measured traffic"
        } else {
            "assuming equal traffic between all clusters and services"
        };

        let mut text = format!("\nLoad, {basis}:\n{}", table.to_text());
        for load in self.clusters.iter().filter(|load| load.overloaded) {
            text.push_str(&format!(
                "Warning: {} would get {} of its current load; check its capacity\n",
                load.cluster,
                // Without any load today, there is no percentage.
                match load.before {
                    0 => "a multiple".to_owned(),
                    before => format!("{} %", u64::from(load.after) * 100 / u64::from(before)),
                }
            ));
        }

        text + &self.capacity_text()
    }

    fn capacity_text(&self) -> String {
        if self.capacity.is_empty() {
            return String::new();
        }

        let cell = |percent: Option<u32>, calls: PerSecond, capacity: PerSecond| {
            percent
                .map(|percent| format!("{percent} % ({} of {})", calls.0, capacity.0))
                .unwrap_or_default()
        };

        let mut table = Table::new(&["SERVICE", "CLUSTER", "CURRENT USE", "SIMULATED USE"]);
        let mut warnings = String::new();

        for it in &self.capacity {
            let CapacityChange {
                service, cluster, ..
            } = it;

            let before = cell(
                it.percent_before,
                it.calls_per_second_before,
                it.capacity_per_second_before,
            );

            let after = cell(
                it.percent_after,
                it.calls_per_second_after,
                it.capacity_per_second_after,
            );
            table.row([service.clone(), cluster.clone(), before, after]);

            if let Some(percent) = it
                .percent_after
                .filter(|percent| *percent > Utilization::FULL.percent())
            {
                warnings.push_str(&format!(
                    "Warning: {cluster} would get {percent} % of its capacity for {service}\n"
                ));
            }
        }

        format!("\nDeclared capacity:\n{}{warnings}", table.to_text())
    }
}

impl CapacityChange {
    /// One for each exporter of `service` that declares a capacity.
    fn all(before: &Routing, after: &Routing, service: &ServiceId) -> Vec<Self> {
        if !declares_capacity(&before.view, service) {
            return Vec::new();
        }

        let after = after.load(service).exporters;
        let change = |(cluster, before): (ClusterId, ExporterLoad)| {
            let after = after.get(&cluster)?;
            Some(Self {
                service: service.to_string(),
                cluster: cluster.to_string(),
                calls_per_second_before: PerSecond(before.calls),
                calls_per_second_after: PerSecond(after.calls),
                capacity_per_second_before: PerSecond(before.capacity?),
                capacity_per_second_after: PerSecond(after.capacity?),
                percent_before: before.utilization().map(Utilization::percent),
                percent_after: after.utilization().map(Utilization::percent),
            })
        };

        before
            .load(service)
            .exporters
            .into_iter()
            .filter_map(change)
            .collect()
    }
}
