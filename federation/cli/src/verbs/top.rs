//! `top`: the nodes or edges of the service graph as a table.

use std::cmp::Reverse;
use std::io::IsTerminal;
use std::time::Duration;

use federation_api::federation::TrafficRequest;
use federation_model::edge::Security;
use federation_model::graph::{Graph, Node, Traffic};
use federation_model::traffic::TrafficReport;
use serde::Serialize;

use super::traffic::{UnavailableRow, silent_clusters_text, unavailable_rows};
use crate::arguments::{Format, TopArgs, TopOrder};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{
    Report, Table, format_bytes, format_count, format_micros, format_share, note, print_frame,
};

/// Agents report at this interval.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

/// The traffic within a time range.
#[derive(Debug, Serialize)]
pub struct Top<'a> {
    range: &'static str,
    /// Whether a limit dropped some traffic.
    truncated: bool,
    rows: Vec<Row<'a>>,
    /// Within the last minute. These imports have no traffic during their outages.
    unavailable: Vec<UnavailableRow>,
    /// Their agents do not report now, so their traffic is old or missing.
    silent_clusters: Vec<String>,
}

/// The traffic that a node serves: all of it, or that of one client.
#[derive(Debug, Serialize)]
struct Row<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    client: Option<Node<'a>>,
    #[serde(flatten)]
    node: Node<'a>,
    inbound: Traffic,
    #[serde(skip_serializing_if = "Option::is_none")]
    outbound: Option<Traffic>,
}

pub(super) async fn run(
    client: &Client,
    arguments: &TopArgs,
    format: Format,
) -> Result<(), Failure> {
    let clears = arguments.watch && format == Format::Table && std::io::stdout().is_terminal();

    loop {
        let clusters = client.call(client.admin.graph(arguments.range)).await?;
        let clusters: Result<Vec<_>, _> =
            clusters.into_iter().map(TrafficReport::try_from).collect();
        let clusters = clusters.map_err(|error| Failure::new(Kind::Refused, error.to_string()))?;

        let mut top = Top::new(&clusters, arguments);
        add_uncounted(&mut top, client, arguments).await?;
        let is_open = print_frame(&top, format, clears)?;

        if top.truncated {
            note(
                "warning: a cluster has more edges than the servers keep, so some traffic is missing; query Prometheus for it",
            );
        }

        if !(arguments.watch && is_open) {
            return Ok(());
        }

        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Adds what the service graph cannot show: outages, and clusters without reports.
async fn add_uncounted(
    top: &mut Top<'_>,
    client: &Client,
    arguments: &TopArgs,
) -> Result<(), Failure> {
    let caller = arguments.cluster.as_ref().map(ToString::to_string);
    let request = TrafficRequest {
        service: None,
        caller: caller.unwrap_or_default(),
    };
    let traffic = client.call(client.admin.traffic(request)).await?;

    let mut rows = unavailable_rows(&traffic.callers)?;
    if let Some(namespace) = &arguments.namespace {
        rows.retain(|row| row.service.starts_with(&format!("{namespace}/")));
    }

    top.unavailable = rows;
    top.silent_clusters = traffic.silent_clusters;
    Ok(())
}

impl<'a> Top<'a> {
    /// Creates the report from the response of a server.
    pub fn new(clusters: &'a [TrafficReport], arguments: &TopArgs) -> Self {
        let TopArgs {
            namespace, cluster, ..
        } = arguments;

        let graph = Graph::new(clusters, arguments.grouping, cluster.as_ref());
        let mut rows: Vec<Row<'a>> = if arguments.edges {
            let row = |((client, node), inbound)| Row {
                client: Some(client),
                node,
                inbound,
                outbound: None,
            };
            graph.edges.into_iter().map(row).collect()
        } else {
            let nodes = graph.nodes.into_iter();
            nodes
                .map(|(node, it)| Row {
                    client: None,
                    node,
                    inbound: it.inbound,
                    outbound: Some(it.outbound),
                })
                .collect()
        };

        let is_selected = |node: Node<'_>| {
            namespace
                .as_ref()
                .is_none_or(|namespace| node.namespace == namespace.as_str())
                && cluster
                    .as_ref()
                    .is_none_or(|cluster| ["", cluster.as_str()].contains(&node.cluster))
        };

        rows.retain(|row| is_selected(row.node) || row.client.is_some_and(is_selected));

        rows.sort_by_cached_key(|row| {
            let figures = row.inbound.figures();
            let first = match arguments.sort {
                TopOrder::Rate => 0,
                TopOrder::Failed => figures.failed_share,
                TopOrder::Latency => figures.latency_micros.map_or(0, |[_, p95, _]| p95),
            };
            Reverse((first, figures.whole_per_minute(), row.inbound.total))
        });

        Self {
            range: arguments.range.as_str(),
            truncated: clusters.iter().any(|cluster| cluster.is_truncated),
            rows,
            unavailable: Vec::new(),
            silent_clusters: Vec::new(),
        }
    }
}

impl Report for Top<'_> {
    fn to_text(&self) -> String {
        let mut text = String::from_iter(self.unavailable.iter().map(UnavailableRow::to_text));
        if !self.rows.is_empty() || text.is_empty() {
            text.push_str(&self.table_text());
        }
        text + &silent_clusters_text(&self.silent_clusters)
    }
}

impl Top<'_> {
    fn table_text(&self) -> String {
        let Some(first) = self.rows.first() else {
            return format!(
                "No traffic within {}. Sidecars report all their traffic only with the chart value telemetry.enabled\n",
                self.range
            );
        };

        let figures = [
            "RATE/MIN", "FAILED", "P50", "P95", "P99", "DATA/S", "OPEN", "MTLS",
        ];
        let mut table = Table::new(&match first.client {
            Some(_) => [&["CLIENT", "SERVER"][..], &figures].concat(),
            None => [&["NAME"][..], &figures, &["OUTBOUND/MIN"]].concat(),
        });

        for Row {
            client,
            node,
            inbound,
            outbound,
        } in &self.rows
        {
            let names = client.iter().chain([node]).map(ToString::to_string);
            table.row(
                names
                    .chain(cells(inbound))
                    .chain(outbound.as_ref().map(format_rate)),
            );
        }

        table.to_text()
    }
}

fn cells(traffic: &Traffic) -> [String; 8] {
    let figures = traffic.figures();
    let [p50, p95, p99] = figures
        .latency_micros
        .map(|all| all.map(format_micros))
        .unwrap_or_default();
    let data = Some(figures.bytes_per_second)
        .filter(|bytes| *bytes > 0)
        .map(format_bytes)
        .unwrap_or_default();

    let mtls = match traffic.security {
        Security::Mtls => "yes",
        Security::Gateway => "between clusters",
        Security::Plaintext
            if matches!(
                traffic.security_between_clusters,
                Security::Gateway | Security::Mtls
            ) =>
        {
            "between clusters"
        }
        Security::Plaintext => "no",
        Security::Unknown => "",
    };

    [
        format_rate(traffic),
        format_share(figures.failed_share),
        p50,
        p95,
        p99,
        data,
        format_count(figures.open_connections),
        mtls.to_owned(),
    ]
}

fn format_rate(traffic: &Traffic) -> String {
    format_count(traffic.figures().per_minute)
}
