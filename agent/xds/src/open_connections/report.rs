//! The statistic in which a sidecar names the clients of its open connections and requests.

use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::time::Duration;

use agent_envoy_api::io::prometheus::client::MetricFamily;
use agent_policy::{AccessPolicies, Call, Connection, PolicyTarget, Sent, Verdict};
use federation_model::data_plane::{GatewayConfig, ServicePortId};
use federation_model::sidecars::SidecarPod;
use federation_model::{Namespace, Revoked, SpiffeId};

use crate::build::inbound_capture::Chain;

/// The scope, the name and the tag of the counter.
pub(crate) const NAME: [&str; 3] = ["isthmus_inbound", "open_intervals", "client"];
/// How often an open connection is counted: at least once between two reports. Shorter connections cost nothing.
pub(crate) const INTERVAL: Duration = Duration::from_secs(4);
/// Maximum number of different clients and ports.
pub(crate) const MAX_SERIES: u32 = 4_096;

/// The value of the tag. The client chooses the SNI, so it comes last.
pub(crate) fn format(chain: &str, generation: u32) -> String {
    let client =
        "%DOWNSTREAM_PEER_URI_SAN%|%DOWNSTREAM_PEER_SERIAL%|%DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT%";
    format!("{chain}|{generation}|{client}|%DOWNSTREAM_LOCAL_ADDRESS%|%REQUESTED_SERVER_NAME%")
}

/// The connections of a sidecar that were open since its last report.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(super) connections: Vec<OpenConnection>,
    /// Whether there can be others.
    pub(super) is_truncated: bool,
}

impl Report {
    /// Reads one flush of the statistics, in which counters are differences.
    pub(crate) fn new(metrics: &[MetricFamily]) -> Self {
        let start = NAME.join(".") + ".";
        let series = metrics.iter().filter_map(|family| {
            let tag = family.name.as_deref()?.strip_prefix(&start)?;
            Some((tag, family.metric.first()?.counter?.value?))
        });
        let open = series.clone().filter(|(_, count)| *count > 0.0).take(MAX_SERIES as usize);
        Self {
            connections: open.filter_map(|(tag, _)| OpenConnection::parse(tag)).collect(),
            is_truncated: series.count() >= MAX_SERIES as usize,
        }
    }
}

/// The connections of one client to one port.
#[derive(Debug)]
pub(crate) struct OpenConnection {
    pub(super) chain: Chain,
    pub(super) generation: u32,
    client: Option<SpiffeId>,
    serial: String,
    source: IpAddr,
    destination: SocketAddr,
    server_name: String,
}

impl OpenConnection {
    pub(super) fn parse(tag: &str) -> Option<Self> {
        let fields: Vec<&str> = tag.splitn(7, '|').collect();
        let [chain, generation, client, serial, source, destination, server_name] = fields.try_into().ok()?;
        Some(Self {
            chain: Chain::ALL.into_iter().find(|known| known.name() == chain)?,
            generation: generation.parse().ok()?,
            client: client.parse().ok(),
            serial: serial.to_owned(),
            source: source.parse().ok()?,
            destination: destination.parse().ok()?,
            server_name: server_name.to_owned(),
        })
    }

    /// Whether the sidecar would deny the connection now, or all of its requests.
    pub(crate) fn is_denied(
        &self,
        config: &GatewayConfig,
        policies: &AccessPolicies,
        namespace: &Namespace,
        pod: &SidecarPod,
    ) -> bool {
        let Some(port) = NonZeroU16::new(self.destination.port()) else { return false };
        let call = Call {
            client: self.client.as_ref(),
            port,
            sent: if self.chain.is_http() { Sent::Any } else { Sent::Tcp },
            connection: Connection {
                source: Some(self.source),
                destination: Some(self.destination.ip()),
                server_name: Some(&self.server_name),
            },
        };
        let (own, workload) = (&config.trust_domain, PolicyTarget::Pod(Some(&pod.labels)));
        (call.is_plaintext(own) && pod.required.contains(port.get()))
            || call.client.is_some_and(|client| {
                self.is_revoked(client, config) || self.is_out_of_scope(client, config, pod)
            })
            || policies.decide(namespace, workload, own, call).verdict == Verdict::Refused
    }

    fn is_revoked(&self, client: &SpiffeId, config: &GatewayConfig) -> bool {
        let matches = |revoked: &Revoked| match revoked {
            Revoked::Identity(id) => id == client,
            Revoked::Certificate(serial) => serial.to_string() == self.serial,
        };
        config.bundles.get(client.trust_domain()).is_none_or(|bundle| bundle.revoked.iter().any(matches))
    }

    fn is_out_of_scope(&self, client: &SpiffeId, config: &GatewayConfig, pod: &SidecarPod) -> bool {
        let is_called = |id: &&ServicePortId| self.server_name.ends_with(&format!("_.{}", id.service.host()));
        let route = pod.services.iter().find(is_called).and_then(|id| config.ingress.get(id));
        let cluster =
            config.cluster_domains.get(client.trust_domain()).filter(|cluster| **cluster != config.cluster);
        route.zip(cluster).is_some_and(|(route, cluster)| !route.scope.includes(&config.cluster, cluster))
    }
}
