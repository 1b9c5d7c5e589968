//! East-west gateways behind a host name, as with the load balancers of AWS. Each cluster resolves
//! the name with its own DNS.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Gateway, MAX_GATEWAYS};
use crate::drain::Traffic;
use crate::ids::{GatewayHost, Zone};

/// Maximum number of host names that one cluster publishes. Each name costs DNS queries in all
/// clusters.
pub const MAX_NAMED_GATEWAYS: usize = 8;

/// The last DNS answer for each host in the local cluster. No answer is empty.
pub type HostAddresses = BTreeMap<GatewayHost, BTreeSet<IpAddr>>;

/// Gateways that other clusters reach at a host name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NamedGateway {
    /// The host name.
    pub host: GatewayHost,
    pub port: NonZeroU16,
    /// The zone in which they run.
    pub zone: Option<Zone>,
    /// The weight of each address, as in [`Gateway`].
    pub weight: u32,
    /// The addresses of the host in its own cluster. [`Cluster::gateways`] contains them, too.
    pub published: BTreeSet<IpAddr>,
}

impl NamedGateway {
    /// A name with weight 1, and without a zone or addresses.
    pub fn new(host: GatewayHost, port: NonZeroU16) -> Self {
        Self {
            host,
            port,
            zone: None,
            weight: 1,
            published: BTreeSet::new(),
        }
    }

    fn socket_address(&self, ip: IpAddr) -> SocketAddr {
        (ip, self.port.get()).into()
    }

    fn gateway_at(&self, ip: IpAddr) -> Gateway {
        Gateway {
            address: self.socket_address(ip),
            zone: self.zone.clone(),
            weight: self.weight,
        }
    }

    /// The addresses that this name had in an earlier registration.
    fn published_in(&self, last: &Cluster) -> BTreeSet<IpAddr> {
        if last.named_gateways.is_empty() {
            return self.published_without_name(last);
        }

        let same = last
            .named_gateways
            .iter()
            .find(|named| named.host == self.host);
        same.map(|named| named.published.clone())
            .unwrap_or_default()
    }

    /// Releases before 0.3 store only addresses, so each address with this port counts.
    fn published_without_name(&self, last: &Cluster) -> BTreeSet<IpAddr> {
        let addresses = last.gateways.iter().map(|gateway| gateway.address);
        addresses
            .filter(|it| it.port() == self.port.get())
            .map(|it| it.ip())
            .collect()
    }
}

impl fmt::Display for NamedGateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// The gateways of the local cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnGateways {
    /// Gateways with an IP address.
    pub addresses: Vec<Gateway>,
    /// Gateways with a host name.
    pub named: Vec<NamedGateway>,
}

impl OwnGateways {
    /// Adds the addresses of the names, within the limits of a registration. A name without an
    /// answer keeps its addresses from `last`, so that a restart during a DNS outage does not
    /// disconnect the cluster.
    #[must_use]
    pub fn resolve(mut self, answers: &HostAddresses, last: Option<&Cluster>) -> Self {
        for named in &mut self.named {
            named.published = answers.get(&named.host).cloned().unwrap_or_default();
            self.addresses
                .extend(named.published.iter().map(|ip| named.gateway_at(*ip)));
        }

        for named in self
            .named
            .iter_mut()
            .filter(|named| named.published.is_empty())
        {
            let mut kept = last
                .map(|last| named.published_in(last))
                .unwrap_or_default();

            kept.retain(|ip| {
                self.addresses
                    .iter()
                    .all(|other| other.address != named.socket_address(*ip))
            });

            self.addresses
                .extend(kept.iter().map(|ip| named.gateway_at(*ip)));
            named.published = kept;
        }

        self.addresses.truncate(MAX_GATEWAYS);
        self.named.truncate(MAX_NAMED_GATEWAYS);
        self
    }
}

impl Cluster {
    /// This cluster as a caller dials it: the caller's `answers` replace the published addresses of
    /// each name. The published addresses stay if the name has no answer, or if all addresses of
    /// the answer are unreachable.
    #[must_use]
    pub fn resolve_gateways(
        &self,
        answers: &HostAddresses,
        is_unreachable: impl Fn(SocketAddr) -> bool,
    ) -> Self {
        let mut resolved = self.clone();
        for named in &self.named_gateways {
            let Some(answer) = answers.get(&named.host) else {
                continue;
            };

            if !answer
                .iter()
                .all(|ip| is_unreachable(named.socket_address(*ip)))
            {
                for replaced in named
                    .published
                    .difference(answer)
                    .map(|ip| named.gateway_at(*ip))
                {
                    // Only one entry, because another name or a fixed gateway can have the same
                    // address.
                    if let Some(index) = resolved
                        .gateways
                        .iter()
                        .position(|gateway| *gateway == replaced)
                    {
                        resolved.gateways.remove(index);
                    }
                }
            }

            let drained_to = self.drained_traffic(named);

            for added in answer
                .difference(&named.published)
                .map(|ip| named.gateway_at(*ip))
            {
                resolved
                    .gateway_traffic
                    .extend(drained_to.map(|traffic| (added.address, traffic)));
                resolved.gateways.push(added);
            }
        }

        resolved.gateways.truncate(MAX_GATEWAYS);
        resolved
    }

    /// The traffic of a name whose published addresses are all drained. Operators cannot drain
    /// addresses that only a caller knows.
    fn drained_traffic(&self, named: &NamedGateway) -> Option<Traffic> {
        let traffic = |ip: &IpAddr| {
            self.gateway_traffic
                .get(&named.socket_address(*ip))
                .copied()
                .unwrap_or_default()
        };

        named
            .published
            .iter()
            .map(traffic)
            .max()
            .filter(|traffic| *traffic != Traffic::ALL)
    }

    /// The host names and then the published addresses of its gateways, as `host:port`.
    pub fn gateway_host_ports(&self) -> Vec<String> {
        let names = self.named_gateways.iter().map(ToString::to_string);
        names
            .chain(
                self.gateways
                    .iter()
                    .map(|gateway| gateway.address.to_string()),
            )
            .collect()
    }
}

#[cfg(test)]
mod tests;
