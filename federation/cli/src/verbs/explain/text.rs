//! An explanation as text.

use federation_model::RoundTrip;

use super::{Explanation, IgnoredRow, Outcome, PortRouting, capacity, endpoints, paths};
use crate::output::{Report, Table, format_age, format_share};

impl Report for Explanation {
    fn to_text(&self) -> String {
        let from = &self.from;
        let mut text = format!("{} (revision {})\n", self.summary(), self.revision);
        if let (Some(health), Some(reason)) = (self.health, &self.health_reason) {
            text.push_str(&format!("Health: {health}, because {reason}\n"));
        }

        for IgnoredRow { cluster, resource } in &self.causes.ignored {
            text.push_str(&format!("Warning: in {cluster}, {resource}\n"));
        }

        for note in &self.causes.notes {
            text.push_str(&format!("Note: {note}\n"));
        }

        // Otherwise, the error of the command has it.
        if let (Outcome::Reachable, Some(step)) = (self.outcome, &self.causes.next_step) {
            text.push_str(&format!("Next: {step}\n"));
        }

        if let Some(vip) = &self.vip {
            text.push_str(&format!(
                "VIP: {vip} (clients in {from} use the address in its ServiceImport, which can be another)\n"
            ));
        }

        if !self.conflicts.is_empty() {
            let conflicts = self.conflicts.join(", ");
            text.push_str(&format!(
                "Conflicting exports ({conflicts}): the oldest export applies\n"
            ));
        }

        if !self.exporters.is_empty() {
            text.push_str(&format!("\n{}", self.exporter_table().to_text()));
        }

        text.push_str(&capacity::to_text(self));
        text.push_str(&endpoints::to_text(&self.exporters));

        text.extend(self.ports.iter().map(|port| describe_port(port, from)));
        text.push_str(&paths::to_text(from, &self.ports));
        text
    }
}

impl Explanation {
    pub(super) fn summary(&self) -> String {
        let Self { host, from, .. } = self;
        match self.outcome {
            Outcome::Reachable => format!("{host} is reachable from cluster {from}"),
            Outcome::NotExported => format!("{host} is not exported by any cluster"),
            Outcome::OutOfScope => format!("{host} is not exported to cluster {from}"),
            Outcome::NoReadyEndpoints => {
                format!("{host} is exported to cluster {from} but has no healthy endpoints")
            }
            Outcome::NoUsableExporter => {
                format!("{host} is exported to cluster {from} but not reachable from there")
            }
            Outcome::CallsFail => format!("traffic from cluster {from} to {host} fails"),
            Outcome::NoNamespace => {
                format!("{host} does not resolve in cluster {from}, which lacks the namespace")
            }
            Outcome::NoLocalEndpoints => format!(
                "{} has no ready endpoints in cluster {from}",
                host.replace(".svc.clusterset.local", ".svc.cluster.local")
            ),
            Outcome::NoPort => format!(
                "{host} has no port {}",
                self.causes.requested_port.unwrap_or_default()
            ),
        }
    }

    fn exporter_table(&self) -> Table {
        let has_capacity = self
            .exporters
            .iter()
            .any(|exporter| exporter.capacity_per_second.is_some());

        let mut headings = vec!["EXPORTER", "SCOPE", "READY", "AGE", "VISIBLE"];
        if has_capacity {
            headings.push("CAPACITY");
        }

        let mut table = Table::new(&headings);
        for exporter in &self.exporters {
            let capacity = exporter
                .capacity_per_second
                .map(|it| it.0.to_string())
                .unwrap_or_default();

            let cells = [
                exporter.cluster.clone(),
                exporter
                    .scope
                    .as_ref()
                    .map_or_else(|| "all".to_owned(), |scope| scope.join(",")),
                format!("{}/{}", exporter.ready, exporter.total),
                format_age(exporter.age_millis),
                if exporter.visible { "yes" } else { "no" }.to_owned(),
            ];

            table.row(cells.into_iter().chain(has_capacity.then_some(capacity)));
        }

        table
    }
}

fn describe_port(port: &PortRouting, from: &str) -> String {
    if let Some(problem) = port.problem
        && port.order.is_empty()
    {
        return format!("\nPort {} is not reachable: {problem}\n", port.port);
    }

    let mut table = Table::new(&["TRAFFIC", "TIER", "CLUSTER", "RTT", "REASON", "GATEWAYS"]);

    for route in &port.order {
        let gateways = if route.cluster == *from {
            "direct".to_owned()
        } else {
            route.gateways.join(",")
        };

        let round_trip = route
            .round_trip_micros
            .map(|micros| RoundTrip::from(micros).to_string());

        table.row([
            format_share(route.share),
            route.tier.to_string(),
            route.cluster.clone(),
            round_trip.unwrap_or_default(),
            route.reason.clone(),
            gateways,
        ]);
    }

    let policy = match &port.policy {
        Some(scope) => format!("policy {scope}"),
        None => "default policy".to_owned(),
    };
    format!(
        "\nRouting of port {}, {} ({policy}):\n{}",
        port.port,
        port.application_protocol,
        table.to_text()
    )
}
