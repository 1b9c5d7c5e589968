//! The exports that a pod accepts from the local east-west gateways without being their endpoint.
//!
//! A new selector, label or target port reaches the gateways and the proxies of the pods in any
//! order. A gateway forwards a connection only to an endpoint of the export that it names, so the
//! pod can leave that check to the gateway. The pod still checks the scope and its policies.

use std::collections::BTreeSet;
use std::net::IpAddr;

use agent_data_plane::{ClusterTag, ServicePortId};
use agent_policy::ExportScopes;
use federation_model::ClusterId;
use serde::{Deserialize, Serialize};

/// The exports of one namespace, and the gateways that may forward connections to them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ForwardedExports {
    /// The addresses of the gateways' pods. Those in the network of a node are left out, because
    /// NodePorts give other clients the same address.
    pub gateways: BTreeSet<IpAddr>,
    pub exports: ExportScopes,
}

impl ForwardedExports {
    /// Whether a local gateway has selected the pod as an endpoint of `export`.
    ///
    /// As a relay, a gateway also connects to addresses that another cluster has registered. The
    /// SNI then has the tag of that cluster.
    pub fn includes(
        &self,
        export: &ServicePortId,
        source: IpAddr,
        server_name: &str,
        local: &ClusterId,
    ) -> bool {
        self.gateways.contains(&source)
            && self.exports.contains_key(export)
            && ClusterTag::in_server_name(server_name)
                .is_none_or(|tag| tag == ClusterTag::of(local))
    }
}
