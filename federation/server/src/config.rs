//! The configuration file of the server.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use federation_kit::config::{self, ConfigError};
use federation_kit::files::read_bounded;
use federation_kit::grpc::is_host_port;
use federation_model::{ServerId, TrustDomain, VipRanges};
use federation_raft::{Member, Timing};
use federation_trust::bundle_set::domain_in_pem;
use federation_trust::pem::text_of_file;
use ipnet::{Ipv4Net, Ipv6Net};
use serde::Deserialize;

/// The next step for a clusterset whose drains are fences with release 0.5.
pub(crate) const CONFIRM_LAST_RESORT: &str = "add --fence to each `isthmus drain` that must be a fence, \
    and then set drains_are_last_resort = true (the chart value server.drainsAreLastResort=true)";

use crate::https::HttpsConfig;
use crate::limits::Limits;
use crate::trust::MAX_PEM;

/// The configuration file, parsed.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Server ID, unique in the clusterset.
    pub id: ServerId,
    /// Name of the clusterset, and the trust domain of its servers, agents and operators.
    pub clusterset: TrustDomain,
    /// Directory of the Raft log and snapshots. It belongs to one server of one clusterset and
    /// cannot be reused for another.
    pub data_dir: PathBuf,
    /// gRPC address for agents and operators.
    pub api_listen: SocketAddr,
    /// gRPC address for the other servers (Raft).
    pub raft_listen: SocketAddr,
    /// Plain HTTP address: health, metrics, status and, on a loopback address, the dashboard.
    pub http_listen: SocketAddr,
    /// SPIFFE bundle endpoint for other trust domains. Absent: disabled.
    pub bundle_endpoint: Option<HttpsConfig>,
    /// Dashboard for other machines, over TLS, with links from `isthmus dashboard`. Absent:
    /// disabled.
    pub dashboard: Option<HttpsConfig>,
    /// URL of a Grafana with the dashboards of this release. The dashboard links to it.
    pub grafana_url: Option<String>,
    /// PEM file of CAs for bundle endpoints with the profile `https_web`. Absent: the system's CAs.
    pub web_roots: Option<PathBuf>,
    /// Files of the clusterset CA.
    pub ca: CaFiles,
    /// The initial voters, the same list on every server. A joining server lists existing servers
    /// and itself.
    pub members: Vec<MemberConfig>,
    /// Whether this server waits to be added to an existing group. It never founds one.
    #[serde(default)]
    pub join: bool,
    /// Whether this server waits for `isthmus recover` or `isthmus snapshot restore` while its data
    /// directory is empty, instead of starting with an empty catalog.
    #[serde(default)]
    pub await_restore: bool,
    /// Only true is valid. It confirms that a drain without `--fence` leaves its cluster as the last
    /// resort. A clusterset whose drains are fences with release 0.5 needs it during the upgrade.
    pub drains_are_last_resort: Option<bool>,
    /// Days after its expiry for which an agent can renew its certificate. A cluster that was off
    /// for longer needs a join token. Default: 0, which is no limit.
    #[serde(default)]
    pub max_offline_days: u32,
    /// YAML or JSON file that declares the members and their grants. The server reads changes
    /// without a restart. A missing file declares nothing.
    pub declaration: Option<PathBuf>,
    /// Ranges of the VIPs. Ignored once a VIP is allocated.
    #[serde(default)]
    pub vips: VipConfig,
    /// Addresses (`host:port`) of the servers that agents connect to. Absent: the API addresses of
    /// all members.
    pub advertise_servers: Option<Vec<String>>,
    /// Limits per cluster, and the memory limit of this server.
    #[serde(default)]
    pub limits: Limits,
    /// Minimum free disk space, in MiB. Below it the server hands over leadership and refuses
    /// writes, but serves reads. It resumes with a quarter more than this.
    #[serde(default = "min_free_mib")]
    pub min_free_mib: u64,
    /// Raft timeouts; not configurable in the file.
    #[serde(skip)]
    pub timing: Timing,
}

/// PEM files of the clusterset CA.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaFiles {
    /// CA certificate.
    pub cert: PathBuf,
    /// Private key.
    pub key: PathBuf,
    /// Certificates of CAs that are trusted but do not sign: the next or the previous one during a
    /// rotation.
    pub trusted: Option<PathBuf>,
    /// Certificate of the clusterset CA, if its key stays offline. `cert` is then an intermediate CA,
    /// and the server reads a renewed one without a restart. The clusterset CA is the direct issuer of
    /// `cert`, and may also follow it in that file.
    pub issuer: Option<PathBuf>,
}

/// A server of the group.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    /// Server ID.
    pub id: ServerId,
    /// Address (`host:port`) for agents and operators.
    pub api: String,
    /// Address (`host:port`) for the other servers.
    pub raft: String,
}

/// Ranges of the VIPs. Absent ranges have the default of new clustersets.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct VipConfig {
    /// IPv4 range.
    pub v4: Option<Ipv4Net>,
    /// IPv6 range.
    pub v6: Option<Ipv6Net>,
    /// Hours for which a service keeps its VIP after its last export was withdrawn. Shorter if the
    /// range is nearly exhausted.
    pub keep_hours: u32,
}

impl Default for VipConfig {
    fn default() -> Self {
        Self {
            v4: None,
            v6: None,
            keep_hours: 24,
        }
    }
}

impl VipConfig {
    /// How long a service keeps its VIP after its last export was withdrawn.
    #[must_use]
    pub fn keep(self) -> Duration {
        Duration::from_secs(u64::from(self.keep_hours) * 3_600)
    }

    /// The ranges for a clusterset without VIPs.
    #[must_use]
    pub fn ranges(self) -> VipRanges {
        let default = VipRanges::FOR_NEW_CLUSTERSETS;
        VipRanges {
            v4: self.v4.unwrap_or(default.v4),
            v6: self.v6.unwrap_or(default.v6),
        }
    }

    /// Whether a configured range is that of `present`.
    #[must_use]
    pub fn allows(self, present: VipRanges) -> bool {
        self.v4.is_none_or(|v4| v4 == present.v4) && self.v6.is_none_or(|v6| v6 == present.v6)
    }
}

/// Several times what the storage engine writes between two checks of the free space.
const fn min_free_mib() -> u64 {
    64
}

impl Config {
    /// Reads and validates the file.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let config: Self = config::load(path)?;
        match config.validation_error() {
            None => match config.clusterset_of_ca() {
                Some(found) if found != config.clusterset => {
                    let problem = format!(
                        "this is the CA of clusterset {found}, not {}",
                        config.clusterset
                    );
                    Err(ConfigError::invalid(path, "ca.cert", problem))
                }
                _ => Ok(config),
            },
            Some((key, problem)) => Err(ConfigError::invalid(path, key, problem)),
        }
    }

    /// The clusterset that the CA certificate names, if the file is readable here.
    fn clusterset_of_ca(&self) -> Option<TrustDomain> {
        let text = text_of_file(read_bounded(&self.ca.cert, MAX_PEM).ok()?).ok()?;
        domain_in_pem(&text).ok()?
    }

    /// The first violated rule that spans several keys: the key and the error.
    fn validation_error(&self) -> Option<(String, String)> {
        let mut seen = BTreeMap::new();
        for (index, member) in self.members.iter().enumerate() {
            for (key, address) in [("api", &member.api), ("raft", &member.raft)] {
                if !is_host_port(address) {
                    return Some((
                        format!("members[{index}].{key}"),
                        "is not host:port".to_owned(),
                    ));
                }
            }

            if seen.insert(member.id, index).is_some() {
                return Some((
                    format!("members[{index}].id"),
                    format!("server {} is listed twice", member.id),
                ));
            }
        }

        if !seen.contains_key(&self.id) {
            return Some((
                "members".to_owned(),
                format!("this server, {}, is not listed", self.id),
            ));
        }

        if self.drains_are_last_resort == Some(false) {
            return Some((
                "drains_are_last_resort".to_owned(),
                format!("cannot be false; {CONFIRM_LAST_RESORT}"),
            ));
        }

        if self.vips.ranges().capacity() == 0 {
            return Some((
                "vips".to_owned(),
                "a range has no room for any address".to_owned(),
            ));
        }

        // The dashboard shows it as a link, so other schemes could run scripts.
        let is_web = |url: &String| url.starts_with("https://") || url.starts_with("http://");
        if !self.grafana_url.iter().all(is_web) {
            return Some((
                "grafana_url".to_owned(),
                "is not an http:// or https:// URL".to_owned(),
            ));
        }

        let invalid = self
            .advertise_servers
            .iter()
            .flatten()
            .position(|address| !is_host_port(address));

        invalid.map(|index| {
            (
                format!("advertise_servers[{index}]"),
                "is not host:port".to_owned(),
            )
        })
    }

    /// The initial voters by ID.
    #[must_use]
    pub fn voters(&self) -> BTreeMap<ServerId, Member> {
        let member = |m: &MemberConfig| {
            (
                m.id,
                Member {
                    api: m.api.clone(),
                    raft: m.raft.clone(),
                },
            )
        };

        self.members.iter().map(member).collect()
    }

    /// The text of `/config`. The file holds no secrets.
    #[must_use]
    pub fn to_text(&self) -> String {
        format!("{self:#?}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
        id = 1
        clusterset = "lab"
        data_dir = "data"
        api_listen = "127.0.0.1:7400"
        raft_listen = "127.0.0.1:7401"
        http_listen = "127.0.0.1:7402"
        ca = { cert = "ca.pem", key = "ca.key" }
        members = [
            { id = 1, api = "a:1", raft = "a:2" },
            { id = 2, api = "b:1", raft = "b:2" },
        ]
    "#;

    fn load(text: &str) -> Result<Config, ConfigError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.toml");
        std::fs::write(&path, text).unwrap();
        Config::load(&path)
    }

    #[test]
    fn defaults_are_filled_in() {
        let config = load(GOOD).unwrap();
        assert_eq!(config.vips.ranges(), VipRanges::FOR_NEW_CLUSTERSETS);
        assert_eq!(
            (config.limits.exports, config.limits.memory_bytes),
            (5_000, None)
        );

        let config = load(&format!(
            "{GOOD}\nlimits = {{ exports = 7, memory_bytes = 1_000_000_000 }}"
        ))
        .unwrap();
        assert_eq!(
            (config.limits.exports, config.limits.memory_bytes),
            (7, Some(1_000_000_000))
        );
        assert!(!config.join && config.advertise_servers.is_none());
    }

    #[test]
    fn errors_name_the_key() {
        let cases = [
            (
                GOOD.replace("id = 1\n", "id = 7\n"),
                "this server, 7, is not listed",
            ),
            (GOOD.replace("id = 2", "id = 1"), "members[1].id"),
            (GOOD.replace("\"b:2\"", "\"b\""), "members[1].raft"),
            (GOOD.replace("\"b:1\"", "\"b:0\""), "members[1].api"),
            (
                format!("{GOOD}\nvips.v4 = \"10.0.0.0/32\""),
                "no room for any address",
            ),
            (format!("{GOOD}\nvip = 1"), "vip"),
            (
                format!("{GOOD}\nadvertise_servers = [\"x:1\", \"y\"]"),
                "advertise_servers[1]",
            ),
            (
                format!("{GOOD}\nlimits = {{ streams = 0 }}"),
                "expected a nonzero u32",
            ),
            (format!("{GOOD}\nlimits = {{ export = 1 }}"), "export"),
            (GOOD.replace("\"lab\"", "\"Lab\""), "clusterset"),
        ];

        for (text, expected) in cases {
            let error = load(&text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error} lacks {expected}");
        }
    }
}
