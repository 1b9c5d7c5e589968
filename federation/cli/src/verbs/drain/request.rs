//! What an operator asks for with `drain` or `undrain`.

use std::net::SocketAddr;

use federation_model::{Cluster, ClusterId, DrainOptions, DrainScope, FederationView, Traffic};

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
    /// Whether it gets no traffic even as the last resort; `None`: the default of the clusterset.
    pub is_fence: Option<bool>,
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
            is_fence: None,
            force: false,
        }
    }

    /// Whether it needs the call `StartDrain`, which servers of releases before 0.3 lack.
    pub fn needs_start_drain(&self) -> bool {
        self.scope != DrainScope::Cluster || !self.options.is_default() || self.is_fence.is_some()
    }

    /// Names the clusters whose agents ignore the drain of a service.
    pub fn warning(&self, view: &FederationView) -> Option<String> {
        let (DrainScope::Service(service), Traffic::NONE) = (&self.scope, self.traffic) else {
            return None;
        };
        let export = view.exports.get(service)?.get(&self.cluster)?;
        let ignores =
            |client: &&Cluster| client.connectivity.is_none() && export.visible_to(&client.id);
        let names: Vec<&str> = view
            .clusters
            .values()
            .filter(ignores)
            .map(|it| it.id.as_str())
            .collect();
        if names.is_empty() {
            return None;
        }

        Some(format!(
            "warning: clients in {} keep calling {}: their agents have an earlier release, which ignores the drain of a service",
            names.join(", "),
            self.subject()
        ))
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
