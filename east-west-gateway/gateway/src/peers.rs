//! The sessions and the traffic of this gateway with other clusters.

pub mod traffic;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_data_plane::GatewayConfig;
use east_west_gateway_data_path::link::PeerPath;

use self::traffic::PeerTraffic;
use crate::probe::RemoteGateway;
use crate::tunnel::client::{Pool, PoolContext, PoolStatus};

/// The addresses of other clusters that this gateway has used.
#[derive(Debug)]
pub struct Peers {
    /// What their pools share.
    pub context: Arc<PoolContext>,
    traffic: PeerTraffic,
    pools: Mutex<BTreeMap<RemoteGateway, Arc<Pool>>>,
}

impl Peers {
    /// Connections count their traffic in `traffic`.
    pub fn new(context: PoolContext, traffic: PeerTraffic) -> Self {
        Self { context: Arc::new(context), traffic, pools: Mutex::default() }
    }

    /// The sessions with an address.
    pub fn pool(&self, peer: &RemoteGateway) -> Arc<Pool> {
        let create = || {
            let path = PeerPath::new(self.traffic.counters(&peer.cluster));
            Arc::new(Pool::new(peer.address, path, Arc::clone(&self.context)))
        };
        Arc::clone(self.lock().entry(peer.clone()).or_insert_with(create))
    }

    /// The path to an address.
    pub fn path(&self, peer: &RemoteGateway) -> Arc<PeerPath> {
        Arc::clone(&self.pool(peer).path)
    }

    /// The sessions with an address, for the status page.
    pub fn status(&self, peer: &RemoteGateway) -> PoolStatus {
        self.lock().get(peer).map(|pool| pool.status()).unwrap_or_default()
    }

    /// Forgets what the configuration does not name. Such sessions end with their last connection.
    pub fn retain(&self, config: &GatewayConfig) {
        self.lock()
            .retain(|peer, _| config.peers.get(&peer.cluster).is_some_and(|all| all.contains(&peer.address)));
        self.traffic.retain(|cluster| config.trust.cluster_domains.values().any(|known| known == cluster));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<RemoteGateway, Arc<Pool>>> {
        self.pools.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
