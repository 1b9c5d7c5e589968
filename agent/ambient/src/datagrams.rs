//! The policies for the datagrams of a pod with a sidecar. The sidecar does not see UDP, so the node
//! proxy applies them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use agent_data_plane::sidecars::PortSet;
use agent_ir::{DataPlaneMode, Ir, Workload};
use serde::{Deserialize, Serialize};

use crate::ConnectionPolicy;

/// The clients that may send datagrams to a pod. An open policy lets the node proxy remove its
/// earlier rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatagramPolicy {
    pub policy: ConnectionPolicy,
    /// The east-west gateways, which apply the policies to their datagrams themselves.
    pub gateways: BTreeSet<IpAddr>,
}

impl DatagramPolicy {
    /// `None` for a pod without a sidecar.
    pub(crate) fn new(ir: &Ir, pod: &Workload) -> Option<Self> {
        if pod.mode != DataPlaneMode::Sidecar {
            return None;
        }

        let policies = ir.policies.get(&pod.class());
        let forwarded = ir.forwarded_exports.get(&pod.namespace);
        Some(Self {
            policy: ConnectionPolicy::new(&policies, PortSet::default(), BTreeSet::new()),
            gateways: forwarded.map(|it| it.gateways.clone()).unwrap_or_default(),
        })
    }
}
