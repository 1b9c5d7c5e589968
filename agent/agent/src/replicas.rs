//! What the replicas of an agent share. All of them serve; the holder of a Lease also writes and
//! publishes.
//!
//! Each replica reads the API server and the federation itself. Only what it learns from its own
//! gateways and proxies passes through the leader, so a replica without a leader still follows
//! every change.
//!
//! Reading order: `observations` with `load_exchange` → [`follower`] → [`leader`] with
//! [`followers`] → [`state_backup`] → `node_faults` → `spreading` → `leadership` → `tasks`.

pub mod follower;
pub mod followers;
pub mod leader;
pub(crate) mod leadership;
mod load_exchange;
pub(crate) mod node_faults;
mod observations;
mod record_exchange;
pub(crate) mod spreading;
pub mod state_backup;
pub(crate) mod tasks;
#[cfg(test)]
mod testing;

use agent_api::replica::leader_client::LeaderClient;
use agent_xds::rejection::RejectedResources;
use agent_xds::{TrafficCollector, UsedClusters};
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::control::{Gateways, Probes};
use crate::load::Loads;
use crate::peer_records::PeerRecords;

/// The connection to the leader; `None` while this replica leads, or reaches no leader.
pub type LeaderLink = watch::Receiver<Option<LeaderClient<Channel>>>;

/// What one replica knows about the data plane.
#[derive(Debug, Clone, Default)]
pub struct DataPlane {
    /// The east-west gateways.
    pub gateways: Gateways,
    /// Their measurements of links.
    pub probes: Probes,
    /// The traffic of clients.
    pub traffic: TrafficCollector,
    /// Their demand for services with a capacity.
    pub loads: Loads,
    /// The services that workloads use.
    pub used: UsedClusters,
    /// The resources that Envoys reject.
    pub rejected: RejectedResources,
    /// The records that the gateways have fetched from other clusters.
    pub records: PeerRecords,
}
