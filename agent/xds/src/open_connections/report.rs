//! The statistic in which a sidecar names the clients of its open connections and requests.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::time::Duration;

use agent_envoy_api::io::prometheus::client::MetricFamily;
use agent_policy::{Call, Connection, Sent};
use federation_model::SpiffeId;

use super::calls::{CalledPort, OpenCalls, busy_cluster, is_positive, newly_called, parse_pod};
use super::generations;

/// The scope, the name and the tag of the counter.
pub(crate) const NAME: [&str; 3] = ["isthmus_inbound", "open_intervals", "client"];
/// How often an open connection is counted: at least once between two reports. Shorter connections
/// cost nothing.
pub(crate) const INTERVAL: Duration = Duration::from_secs(4);
/// Maximum number of different clients and ports.
pub(crate) const MAX_SERIES: u32 = 4_096;
/// The gauges of the filter chains and listeners whose connections Envoy is about to close.
const DRAINING: [&[u8]; 2] = [
    b"listener_manager.total_filter_chains_draining",
    b"listener_manager.total_listeners_draining",
];

/// The value of the tag. The client chooses the SNI, so it comes last.
pub(crate) fn format(is_http: bool, identity: &str) -> String {
    let chain = format!(
        "%FILTER_CHAIN_NAME%|%FILTER_STATE({}:PLAIN)%",
        generations::KEY
    );
    let client = format!(
        "{identity}|%DOWNSTREAM_PEER_SERIAL%|%DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT%"
    );
    format!("{chain}|{is_http}|{client}|%DOWNSTREAM_LOCAL_ADDRESS%|%REQUESTED_SERVER_NAME%")
}

/// The connections of a sidecar that were open since its last report.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(super) connections: Vec<OpenConnection>,
    /// Whether there can be others.
    pub(super) is_truncated: bool,
    /// Those of its own clients that are open now.
    pub(super) calls: Vec<OpenCalls>,
    /// The same for addresses of pods.
    pub(super) called_pods: Vec<SocketAddr>,
    /// The ports to which its own clients have started calls.
    pub(super) newly_called: Vec<CalledPort>,
    /// Whether the Envoy removes the gauges of open calls from its reports, as a sidecar of release 0.5 does.
    pub(super) hides_calls: bool,
    pub(super) is_draining: bool,
}

impl Report {
    /// Reads one flush of the statistics, in which counters are differences.
    pub(crate) fn new(metrics: &[MetricFamily]) -> Self {
        let start = NAME.join(".") + ".";
        let series = metrics.iter().filter_map(|family| {
            let tag = family.name.as_deref()?.strip_prefix(start.as_bytes())?;
            Some((tag, family.metric.first()?.counter?.value?))
        });
        let open = series
            .clone()
            .filter(|(_, count)| *count > 0.0)
            .take(MAX_SERIES as usize);
        let busy = Vec::from_iter(metrics.iter().filter_map(busy_cluster));

        Self {
            connections: open
                .filter_map(|(tag, _)| OpenConnection::parse(&String::from_utf8_lossy(tag)))
                .collect(),
            is_truncated: series.count() >= MAX_SERIES as usize,
            calls: busy.iter().copied().filter_map(OpenCalls::parse).collect(),
            called_pods: busy.iter().copied().filter_map(parse_pod).collect(),
            newly_called: metrics.iter().filter_map(newly_called).collect(),
            // The report itself is an open call to the agent.
            hides_calls: busy.is_empty(),
            is_draining: metrics
                .iter()
                .any(|it| is_positive(it) && DRAINING.contains(&it.name())),
        }
    }
}

/// The connections of one client to one port.
#[derive(Debug)]
pub(crate) struct OpenConnection {
    pub(super) chain: String,
    pub(super) generation: u32,
    is_http: bool,
    client: Option<SpiffeId>,
    serial: String,
    source: IpAddr,
    destination: SocketAddr,
    server_name: String,
}

impl OpenConnection {
    pub(super) fn parse(tag: &str) -> Option<Self> {
        let fields: Vec<&str> = tag.splitn(8, '|').collect();
        let [
            chain,
            generation,
            is_http,
            client,
            serial,
            source,
            destination,
            server_name,
        ] = fields.try_into().ok()?;

        Some(Self {
            chain: chain.to_owned(),
            generation: generation.parse().unwrap_or_default(),
            is_http: is_http.parse().ok()?,
            client: client.parse().ok(),
            // Envoy writes the number zero with one digit.
            serial: format!("{serial:0>2}"),
            source: source.parse().ok()?,
            destination: destination.parse().ok()?,
            // Envoy writes a missing value as a hyphen.
            server_name: server_name.trim_start_matches('-').to_owned(),
        })
    }

    /// The connection, or any of its requests, as policies see it.
    pub(crate) fn call(&self) -> Call<'_> {
        Call {
            client: self.client.as_ref(),
            port: NonZeroU16::new(self.destination.port()).unwrap_or(NonZeroU16::MAX),
            sent: if self.is_http { Sent::Any } else { Sent::Tcp },
            connection: Connection {
                source: Some(self.source),
                destination: Some(self.destination.ip()),
                server_name: Some(&self.server_name),
                serial: Some(&self.serial),
            },
        }
    }

    /// Whether a gateway has terminated mTLS with the identities of the mesh.
    pub(crate) fn is_at_mesh_server(&self) -> bool {
        self.chain.starts_with(crate::ingress::MESH_CHAIN)
    }
}

#[cfg(test)]
mod tests {
    use agent_envoy_api::io::prometheus::client::{Gauge, Metric};

    use super::super::calls::OPEN_CALLS;
    use super::*;

    #[test]
    fn report_without_its_own_call_to_the_agent_hides_calls() {
        let own_call = MetricFamily {
            name: Some(format!("cluster.agent{OPEN_CALLS}").into()),
            metric: vec![Metric {
                gauge: Some(Gauge { value: Some(1.0) }),
                ..Metric::default()
            }],
        };

        assert!(!Report::new(&[own_call]).hides_calls);
        assert!(Report::new(&[]).hides_calls);
    }
}
