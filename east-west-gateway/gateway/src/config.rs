//! The configuration file.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use federation_kit::config::{self, ConfigError};
use federation_model::trust_domain::TrustDomain;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::access_log::AccessLogMode;

pub use east_west_gateway_data_path::agent::AgentAddress;

/// Maximum length of a gateway's name, as for Kubernetes pods.
const MAX_NAME: usize = 253;
/// Maximum number of egress listen addresses.
const MAX_LISTEN: usize = 8;

/// The configuration file of `isthmus-gateway`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Name of this gateway in the agent's status. Defaults to the host name, which is the pod's
    /// name.
    #[serde(default = "hostname")]
    pub name: String,
    /// Address of the agent: `unix:/path`, a loopback address and port, or `https://host:port`.
    pub agent: AgentAddress,
    /// PEM file with the CA of an `https` agent. The gateway waits for the file, and reconnects
    /// when it changes.
    #[serde(default = "default_agent_ca")]
    pub agent_ca: PathBuf,
    /// Trust domain of the cluster. Defaults to the one that the certificates in `agent_ca` name.
    #[serde(default)]
    pub trust_domain: Option<TrustDomain>,
    /// Service-account token for an `https` agent. The file is read for each call.
    #[serde(default = "default_agent_token_file")]
    pub agent_token_file: PathBuf,
    /// Directory for the last good configuration and the certificate.
    pub data_dir: PathBuf,
    /// Listen address for mTLS connections from other clusters.
    #[serde(default = "default_listen")]
    pub listen: SocketAddr,
    /// Whether a load balancer puts a PROXY protocol header (version 1 or 2) before each connection
    /// from other clusters. Others are then refused.
    #[serde(default)]
    pub proxy_protocol: bool,
    /// The address ranges of the load balancers. Other peers are refused. Required with
    /// `proxy_protocol`.
    #[serde(default)]
    pub proxy_protocol_from: Vec<IpNet>,
    /// Listen address for HBONE: HTTP/2 with mTLS, in which each `CONNECT` request opens a
    /// connection to a service. Gateways use `listen` for that.
    #[serde(default)]
    pub hbone_listen: Option<SocketAddr>,
    /// Listen address for the proxies and the other gateways of this cluster, which need it for
    /// clusters behind NAT, for relaying and with an HTTP proxy. Other clusters must not reach it.
    #[serde(default)]
    pub internal_listen: Option<SocketAddr>,
    /// Listen address of the admin endpoint: `/livez`, `/readyz`, `/metrics`, `/config` and
    /// `/status`.
    #[serde(default = "default_http_listen")]
    pub http_listen: SocketAddr,
    /// Whether `/metrics` has Istio's standard TCP metrics for pods without a sidecar.
    #[serde(default)]
    pub standard_metrics: bool,
    /// Which connections get a line of JSON on standard output: `off`, `errors` (default) or
    /// `all`.
    #[serde(default)]
    pub access_log: AccessLogMode,
    /// `host:port` of the agent's listener for virtual machines. Absent: the gateway serves none.
    #[serde(default)]
    pub machine_agent: Option<String>,
    /// Listeners for local clients.
    #[serde(default)]
    pub egress: Egress,
    /// Limits and timeouts.
    #[serde(default)]
    pub limits: Limits,
}

/// The section `[egress]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Egress {
    /// Whether to listen for imported services.
    pub enabled: bool,
    /// Own addresses for listeners on a port that the agent assigns. Empty means all addresses.
    #[serde(deserialize_with = "one_or_more")]
    pub listen: Vec<IpAddr>,
    /// Address ranges that may use imports, besides the pods and nodes that an agent on Kubernetes
    /// lists. With other agents, all may.
    pub allow_from: Vec<IpNet>,
}

impl Default for Egress {
    fn default() -> Self {
        Self {
            enabled: true,
            listen: Vec::new(),
            allow_from: Vec::new(),
        }
    }
}

/// The section `[limits]`. All values are at least 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Maximum number of connections in each direction. It applies separately to UDP sessions, to
    /// end-to-end mTLS, and to the connections that a relay forwards.
    pub max_connections: usize,
    /// Maximum number of TLS handshakes at the public listeners, and again at the internal
    /// listener. A new one evicts an old one.
    pub max_handshakes: usize,
    /// Maximum number of connections from other clusters to each service port, separately for
    /// end-to-end mTLS; absent means unlimited.
    pub service_connections: Option<usize>,
    /// Maximum number of new ones in a second.
    pub service_connections_per_second: Option<u32>,
    /// Maximum number of connections from each other cluster, except those that are forwarded
    /// without terminating TLS.
    pub cluster_connections: Option<usize>,
    /// Maximum number of new ones in a second.
    pub cluster_connections_per_second: Option<u32>,
    /// Maximum number of connections that a relay forwards from each source address to each
    /// cluster.
    pub relay_connections: usize,
    /// Maximum number of new ones in a second.
    pub relay_connections_per_second: u32,
    /// Maximum time for a client to send its ClientHello, in seconds.
    pub hello_seconds: u64,
    /// Maximum time for the rest of the TLS handshake, in seconds. The client of an import waits as
    /// long for the agent to list its address.
    pub handshake_seconds: u64,
    /// Maximum time to connect to an upstream, and again for the TLS handshake with it, in seconds.
    /// Sidecars get three times as long, and eight round trips are added for other clusters.
    pub dial_seconds: u64,
    /// Idle timeout of a connection, in seconds; absent means unlimited. TCP keepalive detects dead
    /// peers.
    pub idle_seconds: Option<u64>,
    /// How long a client of a UDP service keeps its session without sending or receiving anything,
    /// in seconds.
    pub udp_idle_seconds: u64,
    /// Maximum lifetime of a connection, in seconds; absent means unlimited.
    pub lifetime_seconds: Option<u64>,
    /// Interval of the health probes to each gateway of other clusters, in seconds.
    pub probe_seconds: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_connections: 10_000,
            max_handshakes: 2_048,
            service_connections: None,
            service_connections_per_second: None,
            cluster_connections: None,
            cluster_connections_per_second: None,
            relay_connections: 5_000,
            relay_connections_per_second: 1_000,
            hello_seconds: 5,
            handshake_seconds: 10,
            dial_seconds: 3,
            idle_seconds: None,
            udp_idle_seconds: 60,
            lifetime_seconds: None,
            probe_seconds: 10,
        }
    }
}

impl Limits {
    /// Timeout for connecting to an upstream.
    pub fn dial(&self) -> Duration {
        Duration::from_secs(self.dial_seconds)
    }

    /// Idle timeout of a session of datagrams.
    pub fn udp_idle(&self) -> Duration {
        Duration::from_secs(self.udp_idle_seconds)
    }
}

impl Config {
    /// Reads and validates a configuration file.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        config::load::<Self>(path)?.checked(path)
    }

    fn checked(self, path: &Path) -> Result<Self, ConfigError> {
        if self.name.is_empty() || self.name.len() > MAX_NAME {
            return Err(ConfigError::invalid(
                path,
                "name",
                format!("must have 1 to {MAX_NAME} bytes"),
            ));
        }

        if self.proxy_protocol && self.proxy_protocol_from.is_empty() {
            return Err(ConfigError::invalid(
                path,
                "proxy_protocol_from",
                "is required with proxy_protocol, or any peer could name any source; set it to the \
                 address ranges of the load balancers",
            ));
        }

        let listen = &self.egress.listen;
        if listen.len() > MAX_LISTEN {
            return Err(ConfigError::invalid(
                path,
                "egress.listen",
                format!("at most {MAX_LISTEN} addresses"),
            ));
        }

        if let Some((_, twice)) = listen
            .iter()
            .enumerate()
            .find(|(at, ip)| listen.iter().take(*at).any(|o| o == *ip))
        {
            return Err(ConfigError::invalid(
                path,
                "egress.listen",
                format!("{twice} is listed twice"),
            ));
        }

        for (key, file) in [
            ("agent_ca", &self.agent_ca),
            ("agent_token_file", &self.agent_token_file),
        ] {
            if !file.is_absolute() {
                return Err(ConfigError::invalid(
                    path,
                    key,
                    format!("`{}` is not an absolute path", file.display()),
                ));
            }
        }

        self.check_limits(path)?;
        Ok(self)
    }

    fn check_limits(&self, path: &Path) -> Result<(), ConfigError> {
        let limits = &self.limits;
        let numbers = [
            ("limits.max_connections", limits.max_connections as u64),
            ("limits.max_handshakes", limits.max_handshakes as u64),
            (
                "limits.service_connections",
                limits.service_connections.unwrap_or(1) as u64,
            ),
            (
                "limits.service_connections_per_second",
                limits.service_connections_per_second.unwrap_or(1).into(),
            ),
            (
                "limits.cluster_connections",
                limits.cluster_connections.unwrap_or(1) as u64,
            ),
            (
                "limits.cluster_connections_per_second",
                limits.cluster_connections_per_second.unwrap_or(1).into(),
            ),
            ("limits.relay_connections", limits.relay_connections as u64),
            (
                "limits.relay_connections_per_second",
                limits.relay_connections_per_second.into(),
            ),
            ("limits.hello_seconds", limits.hello_seconds),
            ("limits.handshake_seconds", limits.handshake_seconds),
            ("limits.dial_seconds", limits.dial_seconds),
            ("limits.idle_seconds", limits.idle_seconds.unwrap_or(1)),
            ("limits.udp_idle_seconds", limits.udp_idle_seconds),
            (
                "limits.lifetime_seconds",
                limits.lifetime_seconds.unwrap_or(1),
            ),
            ("limits.probe_seconds", limits.probe_seconds),
        ];

        // Ten years at most, so that adding a duration never overflows a clock.
        match numbers
            .into_iter()
            .find(|(_, value)| !(1..=315_360_000).contains(value))
        {
            Some((key, _)) => Err(ConfigError::invalid(
                path,
                key,
                "must be between 1 and 315360000",
            )),
            None => Ok(()),
        }
    }
}

/// The host name. In Kubernetes this is the pod's name, unless the pod uses the host network.
fn hostname() -> String {
    nix::unistd::gethostname()
        .ok()
        .and_then(|name| name.into_string().ok())
        .unwrap_or_default()
}

fn default_agent_ca() -> PathBuf {
    PathBuf::from("/etc/isthmus/ca/ca.pem")
}

fn default_agent_token_file() -> PathBuf {
    PathBuf::from("/var/run/secrets/tokens/isthmus-agent")
}

/// Reads a single address or a list of addresses.
fn one_or_more<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<IpAddr>, D::Error> {
    #[derive(Deserialize)]
    #[serde(
        untagged,
        expecting = "an IP address such as \"0.0.0.0\", or a list of them"
    )]
    enum Listen {
        One(IpAddr),
        More(Vec<IpAddr>),
    }

    Ok(match Listen::deserialize(from)? {
        Listen::One(ip) => vec![ip],
        Listen::More(all) => all,
    })
}

fn default_listen() -> SocketAddr {
    SocketAddr::from(([0, 0, 0, 0], 15_443))
}

fn default_http_listen() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 15_020))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAST: &str = "name = \"gw\"\nagent = \"unix:/run/a.sock\"\ndata_dir = \"/var/lib/gw\"\n";

    fn read(text: &str) -> Result<Config, String> {
        let path = Path::new("gateway.toml");
        config::parse::<Config>(path, text)
            .and_then(|c| c.checked(path))
            .map_err(|e| e.to_string())
    }

    #[test]
    fn minimal_configuration_has_documented_defaults() {
        let config = read(LEAST).unwrap();
        assert_eq!(config.listen.to_string(), "0.0.0.0:15443");
        assert_eq!(config.http_listen.to_string(), "127.0.0.1:15020");
        assert!(config.egress.enabled);
        assert!(config.egress.listen.is_empty());
        assert_eq!(config.limits, Limits::default());

        let config = read(&LEAST.replace("name = \"gw\"\n", "")).unwrap();
        assert!(!config.name.is_empty(), "the host has a name");

        for listen in ["\"::\"", "[\"0.0.0.0\", \"::\"]"] {
            read(&format!("{LEAST}[egress]\nlisten = {listen}\n")).unwrap();
        }

        let pod = read(&LEAST.replace(
            "unix:/run/a.sock",
            "https://isthmus-agent.isthmus-system.svc:15012",
        ));

        let pod = pod.unwrap();
        assert_eq!(pod.agent_ca, Path::new("/etc/isthmus/ca/ca.pem"));
        assert_eq!(
            pod.agent_token_file,
            Path::new("/var/run/secrets/tokens/isthmus-agent")
        );

        // The output of `/config` is a valid configuration file.
        assert_eq!(read(&toml::to_string(&pod).unwrap()).unwrap(), pod);
    }

    #[test]
    fn configuration_error_names_key() {
        let cases = [
            (format!("{LEAST}lisen = \"0.0.0.0:1\"\n"), "lisen"),
            (LEAST.replace("\"gw\"", "\"\""), "name"),
            (LEAST.replace("unix:/run/a.sock", "unix:a.sock"), "agent"),
            (
                LEAST.replace("unix:/run/a.sock", "10.0.0.1:15010"),
                "loopback",
            ),
            (
                format!("{LEAST}[limits]\nidle_seconds = 0\n"),
                "idle_seconds",
            ),
            (
                format!("{LEAST}[limits]\nmax_connections = -1\n"),
                "max_connections",
            ),
            (format!("{LEAST}[egress]\nenable = true\n"), "enable"),
            (
                format!("{LEAST}proxy_protocol = true\n"),
                "proxy_protocol_from",
            ),
            (LEAST.replace("name", "title"), "title"),
            (
                LEAST.replace("unix:/run/a.sock", "http://agent:15012"),
                "write https://",
            ),
            (
                LEAST.replace("unix:/run/a.sock", "https://agent"),
                "https://host:port",
            ),
            (
                format!("trust_domain = \"East Lab\"\n{LEAST}"),
                "trust_domain",
            ),
            (format!("agent_ca = \"ca.pem\"\n{LEAST}"), "agent_ca"),
            (
                format!("agent_token_file = \"\"\n{LEAST}"),
                "agent_token_file",
            ),
            (
                format!("{LEAST}[egress]\nlisten = \"eth0\"\n"),
                "IP address",
            ),
            (
                format!("{LEAST}[egress]\nlisten = [\"::\", \"::\"]\n"),
                "twice",
            ),
        ];

        for (text, named) in cases {
            let error = read(&text).unwrap_err();
            assert!(error.contains(named), "{named}: {error}");
        }
    }
}
