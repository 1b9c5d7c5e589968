//! The table `[source.kubernetes.imports]`: how pods without a proxy reach imports.

use agent_mcs::NamespacePattern;
use serde::Deserialize;

use super::problems::Problems;

/// The steps that move the pods of a cluster from VIPs to cluster IPs.
pub(crate) const LEAVE_VIPS: &str = "on release 0.5, set the chart value \
    imports.addresses=clusterIP, restart the clients that resolve a name only once, and set \
    imports.keepVips=false; then remove both values and upgrade";

/// How pods without a proxy reach imports.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ImportsConfig {
    /// Only `clusterIP` is valid. The chart sets it for agents of release 0.5, which default to
    /// VIPs.
    addresses: Option<String>,
    /// Removed. The agent rejects it, with the steps that end the use of VIPs.
    keep_vips: Option<bool>,
    /// Whether local clients connect directly to the local pods of all exports, and not only to
    /// those with a NetworkPolicy.
    pub direct: bool,
    /// Whether pods without a proxy follow the `trafficDistribution` of an import. Default: true.
    pub prefer_zone: bool,
    /// The namespaces that the agent creates if another cluster exports a service of them. An entry
    /// can end with `*`. Default: none.
    pub create_namespaces: Vec<NamespacePattern>,
}

impl Default for ImportsConfig {
    fn default() -> Self {
        Self {
            addresses: None,
            keep_vips: None,
            direct: false,
            prefer_zone: true,
            create_namespaces: Vec::new(),
        }
    }
}

impl ImportsConfig {
    pub(super) fn check(&self, problems: &mut Problems) {
        let problem = format!("pods cannot use VIPs in this release: {LEAVE_VIPS}");
        if self.addresses.as_ref().is_some_and(|it| it != "clusterIP") {
            problems.add("source.kubernetes.imports.addresses", &problem);
        }
        if self.keep_vips.is_some() {
            problems.add("source.kubernetes.imports.keep_vips", &problem);
        }
    }
}
