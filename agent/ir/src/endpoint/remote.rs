//! The endpoints of other clusters, which a proxy reaches through their east-west gateways.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::endpoint_selector::{EndpointSelector, Tag};
use agent_data_plane::{ClusterTag, ServicePortId};
use federation_model::endpoint_list::{EndpointClass, stable_hash};
use federation_model::ids::PortName;

use crate::waypoint::ROUTABLE_LABEL;

/// Longest selector, in bytes. With an underscore, it is a DNS label of the SNI.
const MAX_SELECTOR: usize = 62;

/// A listed endpoint of another cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteEndpoint {
    /// The service port.
    pub port: ServicePortId,
    /// What the client names in the SNI.
    pub selector: EndpointSelector,
    /// Names its cluster in the SNI, if one of the gateways belongs to another cluster.
    pub cluster_tag: Option<ClusterTag>,
    /// The east-west gateways that lead to its cluster, in the order to try them.
    pub gateways: Vec<SocketAddr>,
    /// Whether the last of `gateways` belongs to another path than the first.
    pub has_standby: bool,
    /// The hostname of its pod.
    pub hostname: Option<PortName>,
    /// Its identity and labels.
    pub class: Arc<EndpointClass>,
    /// Whether changes of the list do not arrive at present, so that the pod may be unready or
    /// terminating.
    pub is_outdated: bool,
}

impl RemoteEndpoint {
    /// The SNI for connections to it.
    pub fn sni(&self) -> String {
        self.port.subset_sni(&ClusterTag::prepend(
            self.cluster_tag,
            &self.selector.to_string(),
        ))
    }

    /// The same endpoint for routed requests. Its selector requires [`ROUTABLE_LABEL`], so that the
    /// exporter's gateway checks the label for each connection, also if this list is outdated.
    /// `None` without the label, or without room for it in the SNI.
    pub(crate) fn for_waypoint(&self) -> Option<Self> {
        let label = Tag::of_label(self.class.labels.get_key_value(ROUTABLE_LABEL)?);
        let mut selector = self.selector.clone();
        selector.labels.as_mut()?.push(label);

        if selector.to_string().len() <= MAX_SELECTOR {
            Some(Self {
                selector,
                ..self.clone()
            })
        } else {
            None
        }
    }

    /// The address of its target. Envoy tells endpoints apart by their first address, and tries
    /// further ones if that fails. A TCP connection to this multicast address fails at once,
    /// without a packet. The address changes with the gateways of the path in use, so that Envoy
    /// stops using its connections to the former ones.
    pub fn placeholder(&self) -> SocketAddr {
        let in_use = self
            .gateways
            .iter()
            .take(self.gateways.len().saturating_sub(self.has_standby.into()));
        placeholder(&self.sni(), in_use)
    }
}

/// See [`RemoteEndpoint::placeholder`].
pub(super) fn placeholder<'a>(
    sni: &str,
    gateways: impl IntoIterator<Item = &'a SocketAddr>,
) -> SocketAddr {
    let gateways: Vec<String> = gateways.into_iter().map(ToString::to_string).collect();
    let [a, b, c, high, low, ..] = stable_hash(&[sni, &gateways.join(",")]).to_be_bytes();
    (
        Ipv4Addr::new(239, a, b, c),
        u16::from_be_bytes([high, low]).max(1),
    )
        .into()
}

/// Writes `db-0 via 192.0.2.1:15443`, or the id instead of the hostname.
impl fmt::Display for RemoteEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.hostname {
            Some(hostname) => hostname.fmt(f)?,
            None => self.selector.id.fmt(f)?,
        }
        self.gateways
            .first()
            .map_or(Ok(()), |gateway| write!(f, " via {gateway}"))
    }
}
