//! The traffic as tables.

use super::{Traffic, TrafficRow, UnavailableRow, silent_clusters_text};
use crate::output::{Report, Table, format_bytes, format_count, format_micros, format_share};

/// Maximum number of workloads in a cell.
const MAX_WORKLOADS: usize = 2;

#[rustfmt::skip]
const HEADINGS: [&str; 14] = [
    "FROM", "SERVICE", "SERVED BY", "RATE/MIN", "REQ/MIN", "CONN/MIN", "FAILED", "P50", "P95", "P99",
    "SENT/S", "RECEIVED/S", "OPEN", "CLIENTS",
];

impl Report for Traffic {
    fn to_text(&self) -> String {
        let calls = self.calls_text() + &silent_clusters_text(&self.silent_clusters);
        if self.links.is_empty() {
            return calls;
        }

        let mut links = Table::new(&["FROM", "TO", "BYTES/S", "RETRANSMITTED"]);
        for link in &self.links {
            let retransmitted = link
                .retransmitted_ppm
                .map(|ppm| format!("{:.2} %", f64::from(ppm) / 10_000.0));

            links.row([
                link.from.clone(),
                link.to.clone(),
                format_bytes(link.bytes_per_second),
                retransmitted.unwrap_or_default(),
            ]);
        }

        format!("{calls}\nBetween clusters:\n{}", links.to_text())
    }
}

impl Traffic {
    fn calls_text(&self) -> String {
        if self.calls.is_empty() && self.unavailable.is_empty() {
            return "No traffic in the last minute\n".to_owned();
        }

        let mut table = Table::new(&HEADINGS);
        for row in &self.calls {
            let is_unavailable = self.unavailable.iter().any(|it| it.is_about(row));
            table.row(cells(row, is_unavailable));
        }

        for outage in &self.unavailable {
            if !self.calls.iter().any(|row| outage.is_about(row)) {
                table.row(outage.cells());
            }
        }

        let mut text = table.to_text();
        text.extend(self.unavailable.iter().map(UnavailableRow::to_text));
        text
    }
}

impl UnavailableRow {
    fn is_about(&self, row: &TrafficRow) -> bool {
        self.from == row.from && self.service == row.service
    }

    fn cells(&self) -> [String; 14] {
        HEADINGS.map(|heading| match heading {
            "FROM" => self.from.clone(),
            "SERVICE" => self.service.clone(),
            "FAILED" => "unavailable".to_owned(),
            _ => String::new(),
        })
    }
}

fn cells(row: &TrafficRow, is_unavailable: bool) -> [String; 14] {
    let time = |micros: Option<u32>| micros.map(format_micros).unwrap_or_default();
    let requests = Some(row.requests_per_minute).filter(|requests| *requests > 0);
    let failed = if is_unavailable {
        "unavailable".to_owned()
    } else {
        format_share(row.failed_share)
    };

    let mut workloads = Vec::from_iter(row.workloads.iter().take(MAX_WORKLOADS).cloned());
    if row.workloads.len() > MAX_WORKLOADS {
        workloads.push(format!("+{}", row.workloads.len() - MAX_WORKLOADS));
    }

    [
        row.from.clone(),
        row.service.clone(),
        row.served_by.clone().unwrap_or_default(),
        row.per_minute.to_string(),
        requests.map(|it| it.to_string()).unwrap_or_default(),
        row.connections_per_minute.to_string(),
        failed,
        time(row.p50_micros),
        time(row.p95_micros),
        time(row.p99_micros),
        format_bytes(row.sent_bytes_per_second),
        format_bytes(row.received_bytes_per_second),
        format_count(row.open_connections),
        workloads.join(","),
    ]
}
