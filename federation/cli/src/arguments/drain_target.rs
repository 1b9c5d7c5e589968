//! The target of `drain` and `undrain`: a cluster or one of its gateways.

use std::net::{AddrParseError, SocketAddr};
use std::str::FromStr;

use federation_model::ClusterId;
use federation_model::ids::InvalidId;

/// What to drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainTarget {
    /// All gateways of a cluster.
    Cluster(ClusterId),
    /// One gateway, by the address that other clusters dial.
    Gateway(SocketAddr),
    /// The same with its cluster, because private addresses repeat in different networks.
    ClusterGateway(ClusterId, SocketAddr),
}

/// Why a drain target was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDrainTarget {
    /// Not a cluster name.
    #[error(transparent)]
    Cluster(#[from] InvalidId),
    /// Not a gateway address.
    #[error("a gateway address has the form 192.0.2.7:15443")]
    Gateway(#[from] AddrParseError),
}

impl FromStr for DrainTarget {
    type Err = InvalidDrainTarget;
    fn from_str(text: &str) -> Result<Self, InvalidDrainTarget> {
        if let Some((cluster, address)) = text.split_once('/') {
            return Ok(Self::ClusterGateway(cluster.parse()?, address.parse()?));
        }

        // Cluster names have no colon; addresses with a port always do.
        if text.contains(':') {
            Ok(Self::Gateway(text.parse()?))
        } else {
            Ok(Self::Cluster(text.parse()?))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drain_target_is_a_cluster_or_a_gateway_address() {
        let gateway = |address: &str| Ok(DrainTarget::Gateway(address.parse().unwrap()));
        assert_eq!(
            "west".parse(),
            Ok(DrainTarget::Cluster("west".parse().unwrap()))
        );

        assert_eq!("192.0.2.7:15443".parse(), gateway("192.0.2.7:15443"));
        assert_eq!(
            "[2001:db8::7]:15443".parse(),
            gateway("[2001:db8::7]:15443")
        );

        let of_west =
            DrainTarget::ClusterGateway("west".parse().unwrap(), "10.0.0.5:15443".parse().unwrap());
        assert_eq!("west/10.0.0.5:15443".parse(), Ok(of_west));

        for invalid in [
            "",
            "West",
            "192.0.2.7",
            "west:15443",
            "west/",
            "/10.0.0.5:15443",
        ] {
            assert!(invalid.parse::<DrainTarget>().is_err(), "{invalid}");
        }
    }
}
