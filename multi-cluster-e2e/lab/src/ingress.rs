//! An ingress gateway with one global host in each cluster, and the answers of the authoritative
//! name servers.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use anyhow::{Context, bail};
use federation_model::ClusterId;

use crate::client::connection::call;
use crate::client::dns::{self, DnsAnswer};
use crate::deployment::{Deployment, next_pod_address, wait_listening};
use crate::envoy::{self, EnvoySpec};
use crate::lab::Lab;
use crate::ports::{PortChoice, Ports};
use crate::samples::NAMESPACE;
use crate::wait::{Condition, wait_until};

/// The global host, in [`GLOBAL_ZONE`](crate::topology::GLOBAL_ZONE).
pub const HOST: &str = "www.global.example.com";
/// The local service behind the host.
const SERVICE: &str = "web";
/// How long an answer may take to change.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The ingress gateways of all clusters. Their processes are named `CLUSTER-ingress`.
#[derive(Debug)]
pub struct GlobalIngress<'a> {
    lab: &'a Lab,
    /// Each has its own port, because an ingress gateway listens on all addresses.
    gateways: Vec<(ClusterId, SocketAddr)>,
    /// The backends of the host, in the order of the clusters.
    pub backends: Vec<Deployment<'a>>,
}

impl<'a> GlobalIngress<'a> {
    /// Starts a backend and an ingress gateway in each cluster. The lab needs `global_dns`.
    pub async fn start(lab: &'a Lab) -> anyhow::Result<Self> {
        let mut gateways = Vec::new();

        let mut backends = Vec::new();
        for cluster in &lab.topology().clusters {
            let mut backend = Deployment::new(lab, cluster.id.as_str(), SERVICE)?;
            backend.add_pod().await?;
            backends.push(backend);

            let ip = next_pod_address(lab, cluster)?;
            let mut ports = Ports::new(PortChoice::Random);
            let address = SocketAddr::new(ip, ports.pick(Ipv4Addr::UNSPECIFIED.into(), 0)?.port());

            let yaml = include_str!("render/ingress.yaml")
                .replace("$ADDRESS", &ip.to_string())
                .replace("$LISTENER_PORT", &address.port().to_string())
                .replace("$HOST", HOST)
                .replace("$SERVICE", SERVICE);

            lab.save_manifest_text(cluster.id.as_str(), "ingress.yaml", &yaml)?;
            let meta = NodeMeta {
                gateway: true,
                pod_ips: Some(ip.to_string()),
                namespace: Some(NAMESPACE.parse()?),
                service_account: Some("edge-isthmus".to_owned()),
                ..NodeMeta::default()
            };

            let name = format!("{}-ingress", cluster.id);
            let admin = ports.pick(ip, 0)?;

            let spec = EnvoySpec {
                name: name.clone(),
                admin,
                meta,
                protocol: XdsProtocol::Delta,
            };

            envoy::start(lab, cluster, spec)?;
            wait_listening(lab, &name, address).await?;
            gateways.push((cluster.id.clone(), address));
        }

        Ok(Self {
            lab,
            gateways,
            backends,
        })
    }

    /// Queries the name server of `cluster` for the host.
    pub async fn query(&self, cluster: &str) -> anyhow::Result<DnsAnswer> {
        let server = self
            .lab
            .cluster(cluster)?
            .global_dns
            .context("the lab has no authoritative name servers")?;
        dns::query(server, HOST, "A").await
    }

    /// The cluster to which an answer leads. An error unless it has exactly one address, of an
    /// ingress gateway.
    pub fn cluster_in(&self, answer: &DnsAnswer) -> anyhow::Result<&str> {
        self.gateway_in(answer).map(|(cluster, _)| cluster.as_str())
    }

    /// Requests the host at the address in an answer, and returns the cluster whose backend
    /// responded.
    pub async fn call(&self, answer: &DnsAnswer) -> anyhow::Result<String> {
        Ok(call(self.gateway_in(answer)?.1, HOST).await?.cluster)
    }

    fn gateway_in(&self, answer: &DnsAnswer) -> anyhow::Result<&(ClusterId, SocketAddr)> {
        let found = self
            .gateways
            .iter()
            .find(|(_, address)| answer.addresses() == [address.ip()]);
        found.with_context(|| format!("the answer is not one ingress gateway: {}", answer.brief()))
    }

    /// Waits until all name servers know a grant of the host.
    pub async fn wait_granted(&self) -> anyhow::Result<()> {
        for (cluster, _) in &self.gateways {
            let poll = || async {
                let answer = self.query(cluster.as_str()).await;
                Ok(Condition::from_result(
                    answer.and_then(|answer| self.cluster_in(&answer).map(drop)),
                ))
            };
            wait_until(&format!("{cluster} to answer for {HOST}"), TIMEOUT, poll).await?;
        }

        Ok(())
    }

    /// Waits until the name server of the first cluster of each pair answers with the second, ten
    /// times in a row. Fails at once if an answer is empty. SERVFAIL is not: resolvers then ask
    /// another name server.
    pub async fn wait_answers(&self, expected: &[(&str, &str)]) -> anyhow::Result<()> {
        let poll = || async {
            for (server, cluster) in std::iter::repeat_n(expected, 10).flatten() {
                let state = match self.query(server).await {
                    Err(error) => format!("{error:#}"),
                    Ok(answer) if answer.status == "SERVFAIL" => answer.brief(),
                    Ok(answer) => match self.cluster_in(&answer) {
                        Ok(found) if found == *cluster => continue,
                        Ok(found) => found.to_owned(),
                        Err(error) => bail!("{server}: {error}"),
                    },
                };

                return Ok(Condition::NotMet(format!("{server}: {state}")));
            }

            Ok(Condition::Met(()))
        };

        wait_until(&format!("the answers {expected:?}"), TIMEOUT, poll)
            .await
            .map(drop)
    }
}
