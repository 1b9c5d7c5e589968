//! Parses and validates the configuration file.

mod values;

use std::path::PathBuf;

use agent_plan::vip_view::IpFamily;
use federation_client::Servers;
use federation_model::TrustDomain;
use serde::Deserialize;

use super::environment::Environment;
use super::kubernetes::{RawControl, RawGatewayPorts, RawKubernetes};
use super::problems::Problems;
use super::replicas::{self, RawReplicas};
use super::sidecars::RawSidecars;
use super::{Config, SourceConfig};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Raw {
    cluster: String,
    clusterset: String,
    network: Option<String>,
    region: Option<String>,
    zone: Option<String>,
    #[serde(default)]
    pod_vips: bool,
    trust_domain: Option<String>,
    data_dir: PathBuf,
    vip_view: Option<OneOrMany>,
    ip_families: Option<Vec<IpFamily>>,
    join: Join,
    source: Source,
    #[serde(default)]
    local: Local,
    dns: Option<Dns>,
    http: Option<Listen>,
    #[serde(default)]
    gateways: Vec<RawGateway>,
    gateway: Option<RawGatewayPorts>,
    control: Option<RawControl>,
    sidecars: Option<RawSidecars>,
    replicas: Option<RawReplicas>,
    #[serde(default)]
    ca: Ca,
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
    servers: Vec<String>,
    token_file: Option<PathBuf>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Source {
    files: Option<PathBuf>,
    kubernetes: Option<RawKubernetes>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Listen {
    listen: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Local {
    listen: Option<String>,
    mesh: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Dns {
    listen: Option<String>,
    #[serde(default)]
    upstream: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawGateway {
    address: String,
    zone: Option<String>,
    weight: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Ca {
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    #[serde(default)]
    upstream: Vec<String>,
    leaf_seconds: Option<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawWorkload {
    namespace: String,
    service_account: String,
    directory: PathBuf,
}

impl Raw {
    pub(super) fn validate(self, text: &str, environment: &Environment) -> Result<Config, Vec<String>> {
        let mut problems = Problems::default();
        let config = self.parse(text, environment, &mut problems);
        problems.finish(config)
    }

    /// Returns `None` only if there is a problem. Checks all values before it returns.
    fn parse(self, text: &str, environment: &Environment, problems: &mut Problems) -> Option<Config> {
        let cluster = problems.parse("cluster", &self.cluster);
        let clusterset = problems.parse("clusterset", &self.clusterset);
        let network = problems.parse("network", self.network.as_deref().unwrap_or(&self.cluster));
        let region = problems.parse_some("region", self.region.as_deref());
        let zone = problems.parse_some("zone", self.zone.as_deref());
        let own_domain: Option<Option<TrustDomain>> =
            problems.parse_some("trust_domain", self.trust_domain.as_deref());
        let servers = problems.take("join.servers", Servers::new(self.join.servers));
        let default_local = format!("unix:{}", values::absolute(&self.data_dir).join("agent.sock").display());
        let local = self.local.listen.unwrap_or(default_local);
        let local = problems.parse("local.listen", &local);
        let (dns_listen, upstream) = self.dns.map_or((None, vec![]), |dns| (dns.listen, dns.upstream));
        let dns = values::listen(problems, "dns.listen", dns_listen.as_deref(), 15_053);
        let dns_upstream = values::upstreams(problems, &upstream);
        let http = values::listen(
            problems,
            "http.listen",
            self.http.as_ref().map(|http| http.listen.as_str()),
            15_014,
        );
        let (gateways, named_gateways) = values::gateways(problems, &self.gateways);
        let families = values::families(problems, self.ip_families, environment);
        let vip_view = values::vip_view(problems, self.vip_view, &families);
        let mut source =
            values::source(problems, self.source, (self.control, self.gateway, self.sidecars), environment);
        match (self.replicas, &mut source) {
            (Some(raw), Some(SourceConfig::Kubernetes(config))) => {
                config.replica = replicas::parse(raw, environment, problems)
            }
            (Some(_), Some(SourceConfig::Files(_))) => {
                problems.add("replicas", "is supported only with [source.kubernetes]")
            }
            _ => {}
        }
        let (cluster, clusterset) = (cluster?, clusterset?);
        let trust_domain = match own_domain? {
            Some(domain) => Some(domain),
            None => problems.take("clusterset", TrustDomain::of_cluster(&cluster, &clusterset)),
        }?;
        if trust_domain == clusterset {
            // Otherwise the CA of this cluster could issue certificates for federation servers.
            problems.add("trust_domain", "must differ from the domain of the clusterset");
        }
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
            network: network?,
            region: region?,
            zone: zone?,
            pod_vips: self.pod_vips,
            data_dir: self.data_dir,
            servers: servers?,
            token_file: self.join.token_file,
            source: source?,
            local: local?,
            standalone_mesh: self.local.mesh,
            dns: dns?,
            dns_upstream,
            http: http?,
            gateways,
            named_gateways,
            families,
            vip_view: vip_view?,
            certificate_lifetime: values::certificate_lifetime(problems, self.ca.leaf_seconds),
            ca: values::ca_source(problems, self.ca),
            workloads,
            text: text.to_owned(),
        })
    }
}
