//! The table `[source.kubernetes.imports]`: how pods without a proxy reach imports.

use agent_imports::pod_access::AddressMode;
use agent_mcs::NamespacePattern;
use serde::Deserialize;

/// How pods without a proxy reach imports.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ImportsConfig {
    /// What the name of an import resolves to: `vip` (default), `clusterIP`, or `auto`, which is
    /// `clusterIP` unless the installation is older than this key.
    addresses: Addresses,
    /// Whether imports that have a VIP keep it beside their cluster IP. Default: true.
    keep_vips: bool,
    /// Whether local clients connect directly to the local pods of all exports, and not only to
    /// those with a NetworkPolicy.
    pub direct: bool,
    /// Whether pods without a proxy follow the `trafficDistribution` of an import. Default: false.
    pub prefer_zone: bool,
    /// The namespaces that the agent creates if another cluster exports a service of them. An entry
    /// can end with `*`. Default: none.
    pub create_namespaces: Vec<NamespacePattern>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Addresses {
    Vip,
    #[serde(rename = "clusterIP")]
    ClusterIp,
    Auto,
}

impl Default for ImportsConfig {
    fn default() -> Self {
        Self {
            addresses: Addresses::Vip,
            keep_vips: true,
            direct: false,
            prefer_zone: false,
            create_namespaces: Vec::new(),
        }
    }
}

impl ImportsConfig {
    /// The mode of an installation with the given default.
    pub fn mode(&self, defaults_to_cluster_ips: bool) -> AddressMode {
        match self.addresses {
            Addresses::Vip => AddressMode::Vip,
            Addresses::Auto if !defaults_to_cluster_ips => AddressMode::Vip,
            Addresses::Auto | Addresses::ClusterIp => AddressMode::ClusterIp {
                keep_vips: self.keep_vips,
            },
        }
    }
}
