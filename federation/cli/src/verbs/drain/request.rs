//! What an operator asks for with `drain` or `undrain`.

use std::net::SocketAddr;

use federation_api::federation as wire;
use federation_model::{Cluster, ClusterId, DrainOptions, DrainScope, Traffic};

/// A drain or undrain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The cluster to drain.
    pub cluster: ClusterId,
    /// Drains this gateway only. A gateway has no scope and no options.
    pub gateway: Option<SocketAddr>,
    /// The part of the cluster.
    pub scope: DrainScope,
    /// Target share of the normal traffic.
    pub traffic: Traffic,
    /// Duration of the change.
    pub over_seconds: u64,
    /// What happens later.
    pub options: DrainOptions,
    /// Whether it gets no traffic even as the last resort.
    pub is_fence: bool,
    /// Whether to drain although a client loses its last target.
    pub force: bool,
}

impl Request {
    /// A request for the whole cluster, without options.
    pub fn new(cluster: ClusterId, traffic: Traffic, over_seconds: u64) -> Self {
        let (scope, options) = Default::default();
        Self {
            cluster,
            gateway: None,
            scope,
            traffic,
            over_seconds,
            options,
            is_fence: false,
            force: false,
        }
    }

    /// The message for a cluster, a service or a zone.
    pub fn to_start_drain(&self) -> wire::StartDrainRequest {
        // A server of release 0.5 can default to fences. Servers reject an undrain with options.
        let fence = if self.traffic == Traffic::ALL {
            None
        } else {
            Some(self.is_fence)
        };

        wire::StartDrainRequest {
            cluster: self.cluster.to_string(),
            scope: self.scope.to_string(),
            percent: self.traffic.get().into(),
            over_seconds: self.over_seconds,
            force: self.force,
            options: Some(wire::DrainOptions {
                fence,
                ..(&self.options).into()
            }),
        }
    }

    /// The target, as the audit log names it.
    pub(super) fn subject(&self) -> String {
        match self.gateway {
            Some(gateway) => format!("{gateway} of {}", self.cluster),
            None => self.scope.describe(&self.cluster),
        }
    }

    /// The present traffic of the target.
    pub(super) fn traffic_in(&self, cluster: &Cluster) -> Traffic {
        match self.gateway {
            Some(gateway) => cluster
                .gateway_traffic
                .get(&gateway)
                .copied()
                .unwrap_or_default(),
            None => cluster.traffic_in(&self.scope),
        }
    }
}
