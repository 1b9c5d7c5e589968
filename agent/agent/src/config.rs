//! The configuration file (TOML). All invalid values are reported at once.
//!
//! Reading order: [`Config`] → [`kubernetes`] → [`environment`] (variables of the pod) → `raw`
//! (parsing).

mod authorizers;
mod connectivity;
pub mod environment;
pub(crate) mod global_hosts;
pub mod imports;
mod kubernetes;
mod limits;
mod problems;
mod raw;
pub mod replicas;
pub mod sidecars;
mod telemetry;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_dns::authoritative::AuthoritativeOptions;
use agent_imports::VipView;
use agent_objects::GLOBAL_NAMESPACE;
use agent_policy::ClusterDomain;
use agent_translate::ingress::global::GlobalHostSettings;
use agent_translate::{MeshSettings, Proxies};
use federation_client::Servers;
use federation_kit::config::ConfigError;
use federation_kit::exit::{Exit, Failure};
use federation_kit::grpc::LocalAddr;
use federation_model::{
    ClusterId, Gateway, IpFamily, NamedGateway, NetworkId, Region, TrustDomain, Zone,
};

use crate::ca::CaSource;
use crate::ca::workload_files::FileWorkload;

pub use self::limits::Limits;

pub use connectivity::ConnectivityConfig;
pub use environment::Environment;
pub use kubernetes::{AccountName, ControlConfig, KubernetesConfig};
pub use replicas::ReplicaConfig;
pub use sidecars::SidecarConfig;

/// A valid configuration.
#[derive(Debug, Clone)]
pub struct Config {
    /// This cluster.
    pub cluster: ClusterId,
    /// The clusterset, which is also the trust domain of the control plane.
    pub clusterset: TrustDomain,
    /// The trust domain of this cluster's workloads and gateways.
    pub trust_domain: TrustDomain,
    /// The DNS domain of the cluster's Services.
    pub cluster_domain: ClusterDomain,
    /// The network of the cluster's endpoints.
    pub network: NetworkId,
    /// The region of the cluster.
    pub region: Option<Region>,
    /// The zone of endpoints that have none.
    pub zone: Option<Zone>,
    /// Whether pods of headless exports get a VIP if they have a hostname, so that other networks
    /// reach them.
    pub pod_vips: bool,
    /// The directory for persistent data.
    pub data_dir: PathBuf,
    /// The limits that follow from the memory limit.
    pub limits: Limits,
    /// The servers of the federation. Addresses published by the servers replace the configured
    /// ones.
    pub servers: Servers,
    /// The file with the join token. Not needed after joining.
    pub token_file: Option<PathBuf>,
    /// The file with the encrypted clusterset CA, which `isthmus recover` needs.
    pub recovery_file: Option<PathBuf>,
    /// The source of the cluster's objects.
    pub source: SourceConfig,
    /// The listener for gateways and Envoys.
    pub local: LocalAddr,
    /// Whether standalone Envoys follow routes and policies.
    pub standalone_mesh: bool,
    /// Whether the Gateways in files are served.
    pub standalone_ingress: bool,
    /// The authoritative DNS listener for global hosts.
    pub global_dns: Option<AuthoritativeOptions>,
    /// Whether `isthmus-agent name-server` answers for that zone, instead of this process. It
    /// always does on Kubernetes, so that no public listener shares a process with the CA key.
    pub has_separate_name_server: bool,
    /// Which Gateways publish global hosts.
    pub global_hosts: GlobalHostSettings,
    /// The DNS listener.
    pub dns: SocketAddr,
    /// DNS servers for names outside of the clusterset.
    pub dns_upstream: Vec<SocketAddr>,
    /// The listener for status, metrics and probes.
    pub http: SocketAddr,
    /// The gateway addresses for other clusters. If empty on Kubernetes, they are taken from the
    /// gateways' Service.
    pub gateways: Vec<Gateway>,
    /// The same, for gateways with a host name.
    pub named_gateways: Vec<NamedGateway>,
    /// NAT, relays, private addresses and HTTP proxies.
    pub connectivity: ConnectivityConfig,
    /// The IP families of this cluster's pods, the preferred one first; never empty.
    pub families: Vec<IpFamily>,
    /// Maps the VIPs of the federation to local addresses.
    pub vip_view: VipView,
    /// The source of the cluster's CA.
    pub ca: CaSource,
    /// Lifetime of the certificates of gateways and workloads. They are renewed after half of it.
    pub certificate_lifetime: Duration,
    /// Whether the CA was requested with name constraints.
    pub expects_name_constraints: bool,
    /// Workloads that receive certificate files.
    pub workloads: Vec<FileWorkload>,
    /// The text of the file, for `/config`. It contains paths of secrets, but no secrets.
    pub text: String,
}

/// The source of the cluster's objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SourceConfig {
    /// A directory of YAML files.
    Files(PathBuf),
    /// The API server of the cluster.
    Kubernetes(Box<KubernetesConfig>),
}

impl fmt::Display for SourceConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Files(directory) => write!(f, "{}", directory.display()),
            Self::Kubernetes(_) => f.write_str("kubernetes"),
        }
    }
}

/// The configuration is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConfigProblem {
    /// The file cannot be read or parsed, or contains an unknown key or a value of the wrong type.
    #[error(transparent)]
    File(#[from] ConfigError),
    /// Some values are invalid.
    #[error("{}: {}", path.display(), problems.join("; "))]
    Values {
        /// The file.
        path: PathBuf,
        /// All problems, each with its key.
        problems: Vec<String>,
    },
}

impl From<ConfigProblem> for Failure {
    fn from(problem: ConfigProblem) -> Self {
        Self::new(Exit::Usage, problem)
    }
}

impl Config {
    /// Reads a file, and sets the cluster domain of this process. Defaults come from its
    /// environment.
    ///
    /// # Errors
    /// If the file cannot be parsed, or contains invalid values.
    pub fn load(path: &Path) -> Result<Self, ConfigProblem> {
        let bytes = federation_kit::files::read_bounded(path, federation_kit::config::MAX_BYTES)
            .map_err(ConfigError::File)?;
        let text = String::from_utf8(bytes).map_err(|_| ConfigError::NotText {
            path: path.to_owned(),
        })?;

        Self::parse_in(path, &text, &Environment::from_process())
    }

    /// Parses a text without an environment. `path` appears in errors only.
    ///
    /// # Errors
    /// See [`Config::load`].
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigProblem> {
        Self::parse_in(path, text, &Environment::default())
    }

    /// Parses a text. `path` appears in errors only.
    ///
    /// # Errors
    /// See [`Config::load`].
    pub fn parse_in(
        path: &Path,
        text: &str,
        environment: &Environment,
    ) -> Result<Self, ConfigProblem> {
        let raw: raw::Raw = federation_kit::config::parse(path, text)?;
        raw.validate(text, environment)
            .map_err(|problems| ConfigProblem::Values {
                path: path.to_owned(),
                problems,
            })
    }

    /// The settings of the translation.
    pub fn mesh_settings(&self) -> MeshSettings {
        let settings = match self.kubernetes() {
            Some(kubernetes) => kubernetes.mesh_settings(),
            None => MeshSettings {
                root: GLOBAL_NAMESPACE.parse().into_iter().collect(),
                ingress_namespace: if self.standalone_ingress {
                    GLOBAL_NAMESPACE.parse().ok()
                } else {
                    None
                },
                proxies: Proxies::None,
                ..MeshSettings::default()
            },
        };

        MeshSettings {
            global_hosts: self.global_hosts.clone(),
            cluster_domain: self.cluster_domain.clone(),
            proxies: if self.standalone_mesh {
                Proxies::All
            } else {
                settings.proxies
            },
            ..settings
        }
    }

    /// The configuration of this replica, unless the agent runs alone.
    pub fn replica(&self) -> Option<&ReplicaConfig> {
        self.kubernetes()?.replica.as_ref()
    }

    /// The Kubernetes configuration, if the API server is the source.
    pub fn kubernetes(&self) -> Option<&KubernetesConfig> {
        match &self.source {
            SourceConfig::Kubernetes(config) => Some(config),
            SourceConfig::Files(_) => None,
        }
    }
}
