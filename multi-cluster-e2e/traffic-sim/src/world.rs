//! What is true: the workloads, the decisions of the operator, and the faults.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::testing::parse;
use federation_model::{ServiceId, UnixMillis};

use crate::workload::Workload;

/// A cluster, a service, or [`SERVERS`].
pub(crate) type Name = &'static str;

pub(crate) const CLUSTERS: [Name; 4] = ["east", "north", "south", "west"];
pub(crate) const SERVERS: Name = "servers";
pub(crate) const SERVICES: [Name; 4] = ["db", "ledger", "shop", "web"];
/// The services that fail over manually.
pub(crate) const DATABASES: [Name; 2] = ["db", "ledger"];
/// The cluster whose users also annotate their exports of the other services.
pub(crate) const TEST_CLUSTER: Name = "south";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DrainKind {
    LastResort,
    Fence,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    ServersDown,
    AgentDown(Name),
    GatewayDown(Name),
    Cut(Name, Name),
}

#[derive(Debug, Default)]
pub(crate) struct World {
    /// Virtual time in seconds.
    pub(crate) now: u64,
    /// By cluster and service.
    pub(crate) workloads: BTreeMap<(Name, Name), Workload>,
    /// The last promoted cluster of each database, or its first exporter.
    pub(crate) active: BTreeMap<Name, Name>,
    /// By cluster and service. Without a service, the whole cluster is drained.
    pub(crate) drains: BTreeMap<(Name, Option<Name>), DrainKind>,
    /// The cluster without a grant.
    pub(crate) denied: Option<Name>,
    pub(crate) removed: Option<Name>,
    pub(crate) revoked: Option<RevokedAgent>,
    pub(crate) faults: BTreeSet<Fault>,
    /// When a fault last began or ended.
    pub(crate) disturbed_at: u64,
}

#[derive(Debug)]
pub(crate) struct RevokedAgent {
    pub(crate) cluster: Name,
    /// The services whose exports stay in the catalog, without updates.
    pub(crate) published: BTreeSet<Name>,
}

impl World {
    pub(crate) fn time(&self) -> UnixMillis {
        UnixMillis(1_800_000_000_000 + self.now * 1_000)
    }

    pub(crate) fn has_agent(&self, cluster: Name) -> bool {
        !self.faults.contains(&Fault::AgentDown(cluster))
    }

    pub(crate) fn has_gateway(&self, cluster: Name) -> bool {
        !self.faults.contains(&Fault::GatewayDown(cluster))
    }

    pub(crate) fn has_servers(&self) -> bool {
        !self.faults.contains(&Fault::ServersDown)
    }

    pub(crate) fn has_link(&self, one: Name, other: Name) -> bool {
        !self.faults.contains(&Fault::Cut(one, other))
            && !self.faults.contains(&Fault::Cut(other, one))
    }

    /// Whether the cluster is neither removed nor revoked.
    pub(crate) fn is_trusted(&self, cluster: Name) -> bool {
        self.removed != Some(cluster)
            && self.revoked.as_ref().is_none_or(|it| it.cluster != cluster)
    }

    /// Whether the agent of the cluster has working streams to the servers.
    pub(crate) fn is_connected(&self, cluster: Name) -> bool {
        self.has_servers()
            && self.has_agent(cluster)
            && self.has_link(cluster, SERVERS)
            && self.is_trusted(cluster)
    }

    /// Whether each change must reach all clusters at once, with or without servers. Leases and
    /// timeouts get 30 s to follow a fault.
    pub(crate) fn is_calm(&self) -> bool {
        let affects_only_servers = self
            .faults
            .iter()
            .all(|fault| matches!(fault, Fault::ServersDown | Fault::Cut(_, SERVERS)));

        affects_only_servers && self.now >= self.disturbed_at + 30
    }

    /// Whether the cluster has an export with `failover: Manual`.
    pub(crate) fn is_annotated(&self, cluster: Name, service: Name) -> bool {
        let workload = self.workloads.get(&(cluster, service));
        workload.is_some_and(|it| it.term.is_some())
    }

    pub(crate) fn has_drain(&self, cluster: Name, service: Name, kind: DrainKind) -> bool {
        [None, Some(service)]
            .into_iter()
            .any(|scope| self.drains.get(&(cluster, scope)) == Some(&kind))
    }
}

pub(crate) fn service_id(service: Name) -> ServiceId {
    parse(&format!("default/{service}"))
}
