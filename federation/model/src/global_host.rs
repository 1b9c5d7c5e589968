//! Public host names that the ingress gateways of several clusters serve.
//!
//! An agent publishes the hosts of its cluster, and an operator grants them. DNS answers need both,
//! so that no cluster can take over a name.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::{GatewayHost, InvalidId, check_label};

/// Maximum number of hosts that a cluster publishes, and of its grants.
pub const MAX_GLOBAL_HOSTS: usize = 256;
/// Maximum number of addresses of a host in one cluster. More would not fit into a DNS response of
/// 512 bytes.
pub const MAX_HOST_ADDRESSES: usize = 8;
/// Longest DNS name as text, in bytes.
const MAX_NAME: usize = 253;
const KIND: &str = "host name";

/// A DNS name in lower case without a final dot. `*.example.com` stands for all names below
/// `example.com`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct GlobalHost(String);

/// A host, as the ingress gateways of one cluster serve it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IngressHost {
    /// The public addresses; at most [`MAX_HOST_ADDRESSES`].
    pub addresses: BTreeSet<IpAddr>,
    /// The name of a load balancer that has no fixed addresses.
    pub alias: Option<GatewayHost>,
    /// Whether a gateway runs, and a route of the host has a backend.
    pub is_ready: bool,
}

/// The hosts that one cluster publishes.
pub type IngressHosts = BTreeMap<GlobalHost, IngressHost>;

/// Allows a cluster to serve a host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostGrant {
    /// The clusters with the lowest number are used while any of them is healthy.
    pub priority: u8,
    /// Its part of the answers within its priority. Without weights, the nearest cluster gets all
    /// answers.
    pub weight: Option<u32>,
}

impl GlobalHost {
    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it is a wildcard such as `*.com`.
    pub fn covers_top_level_domain(&self) -> bool {
        let domain = self.0.strip_prefix("*.");
        domain.is_some_and(|domain| !domain.contains('.'))
    }

    /// The entry of `entries` with the most specific name that covers this one.
    pub fn find_in<'a, T>(&self, entries: &'a BTreeMap<Self, T>) -> Option<(&'a Self, &'a T)> {
        self.patterns()
            .find_map(|pattern| entries.get_key_value(&pattern))
    }

    /// The name itself, and then the wildcards that cover it, the most specific first.
    pub fn patterns(&self) -> impl Iterator<Item = Self> {
        let parents = self
            .0
            .match_indices('.')
            .filter_map(|(at, _)| self.0.get(at..));
        let wildcards = parents
            .map(|parent| Self(format!("*{parent}")))
            .filter(move |it| it != self);
        std::iter::once(self.clone()).chain(wildcards)
    }
}

impl IngressHost {
    /// Whether a DNS answer can name it.
    pub fn has_address(&self) -> bool {
        !self.addresses.is_empty() || self.alias.is_some()
    }
}

impl FromStr for GlobalHost {
    type Err = InvalidId;
    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        if name.len() > MAX_NAME {
            return Err(InvalidId::TooLong {
                kind: KIND,
                len: name.len(),
                max: MAX_NAME,
            });
        }

        name.strip_prefix("*.")
            .unwrap_or(&name)
            .split('.')
            .try_for_each(|label| check_label(KIND, label))?;
        Ok(Self(name))
    }
}

impl fmt::Display for GlobalHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl TryFrom<String> for GlobalHost {
    type Error = InvalidId;
    fn try_from(text: String) -> Result<Self, InvalidId> {
        text.parse()
    }
}

impl From<GlobalHost> for String {
    fn from(host: GlobalHost) -> Self {
        host.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse;

    #[test]
    fn host_is_normalized_or_rejected() {
        assert_eq!(
            parse::<GlobalHost>("WWW.Example.com.").as_str(),
            "www.example.com"
        );

        for wrong in [
            "",
            "*",
            ".",
            "a..b",
            "a.*.b",
            "*a.b",
            "-a.b",
            "a b",
            &["a"; 128].join("."),
        ] {
            assert!(wrong.parse::<GlobalHost>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn most_specific_pattern_comes_first() {
        let patterns =
            |host: &str| Vec::from_iter(parse::<GlobalHost>(host).patterns().map(String::from));
        assert_eq!(
            patterns("a.example.com"),
            ["a.example.com", "*.example.com", "*.com"]
        );
        assert_eq!(patterns("*.example.com"), ["*.example.com", "*.com"]);
    }
}
