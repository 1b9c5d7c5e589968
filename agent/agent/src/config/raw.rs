//! Parses and validates the configuration file.

mod values;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use agent_imports::vip_view::IpFamily;
use agent_policy::Hostname;
use federation_client::Servers;
use federation_model::{ClusterId, TrustDomain};
use serde::Deserialize;

use super::connectivity::RawConnectivity;
use super::environment::Environment;
use super::global_hosts::{RawGlobalDns, RawGlobalHosts};
use super::kubernetes::{RawControl, RawGatewayPorts, RawKubernetes, yes};
use super::problems::Problems;
use super::replicas::{self, RawReplicas};
use super::sidecars::RawSidecars;
use super::{Config, SourceConfig};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Raw {
    /// Name of this cluster, unique in the clusterset.
    cluster: String,
    /// Name of the clusterset.
    clusterset: String,
    /// Network of the pods. Clusters in one network reach the pods of each other's headless
    /// Services without a gateway. Default: the name of the cluster.
    network: Option<String>,
    /// Region of the cluster. Failover prefers clusters in the same region.
    region: Option<String>,
    /// Zone of endpoints that have none.
    zone: Option<String>,
    /// Whether the pods of headless exports get addresses for clusters in other networks. Default:
    /// true.
    #[serde(default = "yes")]
    pod_vips: bool,
    /// SPIFFE trust domain of the workloads. Default: `CLUSTER.CLUSTERSET`.
    trust_domain: Option<String>,
    /// DNS domain of the cluster's Services. Default: `cluster.local`.
    cluster_domain: Option<Hostname>,
    /// Directory for the identity, the CA and the last valid state.
    data_dir: PathBuf,
    /// Local address range for the VIPs, or one range for each IP family. Default: the VIPs
    /// themselves.
    vip_view: Option<OneOrMany>,
    /// `IPv4` and `IPv6`, the preferred one first. Default: those of the agent's pod, or both.
    ip_families: Option<Vec<IpFamily>>,
    /// How the agent reaches the federation servers.
    join: Join,
    /// Where the agent reads resources: either `files` or `kubernetes`.
    source: Source,
    /// The listener for gateways and Envoys on the same machine.
    #[serde(default)]
    local: Local,
    /// The DNS server.
    dns: Option<Dns>,
    /// The authoritative DNS server for global hosts. On Kubernetes, `isthmus-agent name-server`
    /// runs it in pods of its own.
    global_dns: Option<RawGlobalDns>,
    /// Which Gateways publish global hosts. They also do without `[global_dns]`.
    #[serde(default)]
    global_hosts: RawGlobalHosts,
    /// The listener for status, metrics and probes.
    http: Option<Listen>,
    /// Addresses of the east-west gateways for other clusters. Default on Kubernetes: those of
    /// their Service.
    #[serde(default)]
    gateways: Vec<RawGateway>,
    /// NAT, relays, private addresses and HTTP proxies.
    #[serde(default)]
    connectivity: RawConnectivity,
    /// Ports of the east-west gateways. Only on Kubernetes.
    gateway: Option<RawGatewayPorts>,
    /// The TLS listener for gateways and sidecars in other pods. Only on Kubernetes.
    control: Option<RawControl>,
    /// Enables sidecars. Only on Kubernetes.
    sidecars: Option<RawSidecars>,
    /// Lets several agents serve this cluster. Only on Kubernetes.
    replicas: Option<RawReplicas>,
    /// The CA of this cluster. Default: the agent creates one.
    #[serde(default)]
    ca: Ca,
    /// Certificate files for processes without a proxy.
    #[serde(default)]
    workloads: Vec<RawWorkload>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Join {
    /// Federation servers (`host:port`). After joining, the agent uses the addresses that the
    /// servers report.
    servers: Vec<String>,
    /// Addresses that the agent dials instead of those of some servers, such as
    /// `{ "lb.example:7400" = "10.0.0.5:7400" }`.
    #[serde(default)]
    server_overrides: BTreeMap<String, String>,
    /// File with the join token.
    token_file: Option<PathBuf>,
    /// File with the encrypted clusterset CA. The agent only reports whether it exists.
    recovery_file: Option<PathBuf>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Source {
    /// Directory with manifests.
    files: Option<PathBuf>,
    /// The API server of the cluster.
    kubernetes: Option<RawKubernetes>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Listen {
    /// Listen address. Default: `127.0.0.1:15014`.
    listen: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Local {
    /// `unix:PATH`, or a loopback address. Default: `agent.sock` in the data directory.
    listen: Option<String>,
    /// Whether standalone Envoys follow routes and policies.
    mesh: bool,
    /// Whether the Gateways in files configure Envoys. Requires `mesh`. Files have no Secrets, so
    /// no listener can terminate TLS.
    ingress: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Dns {
    /// Listen address. Default: `127.0.0.1:15053`.
    listen: Option<String>,
    /// DNS servers for names outside of `clusterset.local`.
    #[serde(default)]
    upstream: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawGateway {
    /// Address or host name, with the port.
    address: String,
    /// Zone of the gateway.
    zone: Option<String>,
    /// Share of the traffic, relative to the other gateways. Default: 1.
    weight: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Ca {
    /// PEM file with the CA certificate, followed by its issuers. The agent detects changes.
    cert: Option<PathBuf>,
    /// PEM file with its key.
    key: Option<PathBuf>,
    /// Command that signs the CA certificate, in place of `cert` and `key`.
    #[serde(default)]
    upstream: Vec<String>,
    /// Lifetime of the certificates of gateways and workloads. Default: one day.
    leaf_seconds: Option<u64>,
    /// Whether the agent reports a CA whose name constraints do not limit host names.
    #[serde(default)]
    expect_name_constraints: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawWorkload {
    /// Namespace of the identity.
    namespace: String,
    /// Service account of the identity.
    service_account: String,
    /// Receives `cert.pem`, `key.pem` and `bundle.pem`.
    directory: PathBuf,
}

impl Raw {
    pub(super) fn validate(
        self,
        text: &str,
        environment: &Environment,
    ) -> Result<Config, Vec<String>> {
        let mut problems = Problems::default();
        let config = self.parse(text, environment, &mut problems);
        problems.finish(config)
    }

    /// Returns `None` only if there is a problem. Checks all values before it returns.
    fn parse(
        self,
        text: &str,
        environment: &Environment,
        problems: &mut Problems,
    ) -> Option<Config> {
        let cluster = problems.parse("cluster", &self.cluster);
        let clusterset = problems.parse("clusterset", &self.clusterset);
        let network = problems.parse("network", self.network.as_deref().unwrap_or(&self.cluster));
        let region = problems.parse_some("region", self.region.as_deref());
        let zone = problems.parse_some("zone", self.zone.as_deref());
        let own_domain: Option<Option<TrustDomain>> =
            problems.parse_some("trust_domain", self.trust_domain.as_deref());
        let servers = self.join.parse_servers(problems);

        let local = self
            .local
            .listen
            .unwrap_or_else(|| default_socket(&self.data_dir));
        let local = problems.parse("local.listen", &local);
        let (dns_listen, upstream) = self
            .dns
            .map_or((None, vec![]), |dns| (dns.listen, dns.upstream));
        let dns = values::listen(problems, "dns.listen", dns_listen.as_deref(), 15_053);
        let dns_upstream = values::upstreams(problems, &upstream);
        let http = self.http.as_ref().map(|http| http.listen.as_str());
        let http = values::listen(problems, "http.listen", http, 15_014);

        let (gateways, named_gateways) = values::gateways(problems, &self.gateways);
        let is_from_files = self.source.kubernetes.is_none();
        let connectivity = self.connectivity.check(problems, !is_from_files);
        let global_dns = self.global_dns.map(|raw| raw.check(problems));
        let global_hosts = self.global_hosts.check(problems, is_from_files);

        if self.local.ingress && !(self.local.mesh && is_from_files) {
            problems.add("local.ingress", "requires `local.mesh` and `source.files`");
        }

        let families = values::families(problems, self.ip_families, environment);
        let vip_view = values::vip_view(problems, self.vip_view, &families);

        let mut source = values::source(
            problems,
            self.source,
            (self.control, self.gateway, self.sidecars),
            environment,
        );
        if let Some(replicas) = self.replicas {
            add_replicas(problems, replicas, source.as_mut(), environment);
        }

        let cluster = cluster?;
        let clusterset = clusterset?;
        let trust_domain = trust_domain(problems, own_domain?, &cluster, &clusterset)?;
        let workloads = values::workloads(problems, &trust_domain, self.workloads);
        if self.local.mesh
            && matches!(&source, Some(SourceConfig::Kubernetes(config)) if config.sidecars.is_none())
        {
            problems.add("local.mesh", "requires the table [sidecars] on Kubernetes");
        }

        Some(Config {
            cluster,
            clusterset,
            trust_domain,
            cluster_domain: self.cluster_domain.map(Into::into).unwrap_or_default(),
            network: network?,
            region: region?,
            zone: zone?,
            pod_vips: self.pod_vips,
            data_dir: self.data_dir,
            limits: super::Limits::new(environment),
            servers: servers?,
            token_file: self.join.token_file,
            recovery_file: self.join.recovery_file,
            source: source?,
            local: local?,
            standalone_mesh: self.local.mesh,
            standalone_ingress: self.local.ingress,
            global_dns,
            has_separate_name_server: !is_from_files || environment.has_separate_name_server,
            global_hosts,
            dns: dns?,
            dns_upstream,
            http: http?,
            gateways,
            named_gateways,
            connectivity,
            families,
            vip_view: vip_view?,
            certificate_lifetime: values::certificate_lifetime(problems, self.ca.leaf_seconds),
            expects_name_constraints: self.ca.expect_name_constraints,
            ca: values::ca_source(problems, self.ca),
            workloads,
            text: text.to_owned(),
        })
    }
}

impl Join {
    fn parse_servers(&self, problems: &mut Problems) -> Option<Servers> {
        let servers = problems.take("join.servers", Servers::new(self.servers.clone()))?;
        let overrides = self.server_overrides.clone();
        problems.take("join.server_overrides", servers.with_overrides(overrides))
    }
}

fn default_socket(data_dir: &Path) -> String {
    let path = values::absolute(data_dir).join("agent.sock");
    format!("unix:{}", path.display())
}

/// `source` is `None` if it is invalid.
fn add_replicas(
    problems: &mut Problems,
    raw: RawReplicas,
    source: Option<&mut SourceConfig>,
    environment: &Environment,
) {
    match source {
        Some(SourceConfig::Kubernetes(config)) => {
            config.replica = replicas::parse(raw, environment, problems)
        }
        Some(SourceConfig::Files(_)) => {
            problems.add("replicas", "is supported only with [source.kubernetes]")
        }
        None => {}
    }
}

/// The configured trust domain, or the default for the cluster.
fn trust_domain(
    problems: &mut Problems,
    configured: Option<TrustDomain>,
    cluster: &ClusterId,
    clusterset: &TrustDomain,
) -> Option<TrustDomain> {
    let trust_domain = match configured {
        Some(domain) => domain,
        None => problems.take("clusterset", TrustDomain::of_cluster(cluster, clusterset))?,
    };

    if trust_domain == *clusterset {
        // Otherwise the CA of this cluster could issue certificates for federation servers.
        problems.add(
            "trust_domain",
            "must differ from the domain of the clusterset",
        );
    }
    Some(trust_domain)
}
