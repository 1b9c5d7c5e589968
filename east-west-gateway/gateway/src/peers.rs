//! The sessions and the traffic of this gateway with other clusters.

pub mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_data_plane::GatewayConfig;
use east_west_gateway_data_path::link::PeerPath;
use federation_kit::http_proxy::HttpProxy;

use self::traffic::PeerTraffic;
use crate::probe::RemoteGateway;
use crate::tunnel::client::{Pool, PoolContext, PoolStatus};

/// The addresses of other clusters that this gateway has used.
#[derive(Debug)]
pub struct Peers {
    /// What their pools share.
    pub context: Arc<PoolContext>,
    /// The proxy in the environment. The configuration says whether it is used.
    pub http_proxy: Option<HttpProxy>,
    traffic: PeerTraffic,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    pools: BTreeMap<RemoteGateway, Arc<Pool>>,
    uses_http_proxy: bool,
    /// They are reached without the proxy.
    internal_addresses: BTreeSet<SocketAddr>,
}

impl Peers {
    /// Connections count their traffic in `traffic`.
    pub fn new(context: PoolContext, traffic: PeerTraffic) -> Self {
        Self {
            context: Arc::new(context),
            http_proxy: None,
            traffic,
            state: Mutex::default(),
        }
    }

    /// The sessions with an address.
    pub fn pool(&self, peer: &RemoteGateway) -> Arc<Pool> {
        let State {
            pools,
            uses_http_proxy,
            internal_addresses,
        } = &mut *self.lock();

        let create = || {
            let is_proxied = |proxy: &HttpProxy| {
                *uses_http_proxy
                    && !internal_addresses.contains(&peer.address)
                    && proxy.applies_to(&peer.address.ip().to_string(), peer.address.port())
            };

            let path = PeerPath::new(
                self.traffic.counters(&peer.cluster),
                self.http_proxy.clone().filter(is_proxied),
            );
            Arc::new(Pool::new(peer.address, path, Arc::clone(&self.context)))
        };

        Arc::clone(pools.entry(peer.clone()).or_insert_with(create))
    }

    /// The path to an address.
    pub fn path(&self, peer: &RemoteGateway) -> Arc<PeerPath> {
        Arc::clone(&self.pool(peer).path)
    }

    /// The sessions with an address, for the status page.
    pub fn status(&self, peer: &RemoteGateway) -> PoolStatus {
        self.lock()
            .pools
            .get(peer)
            .map(|pool| pool.status())
            .unwrap_or_default()
    }

    /// Forgets what the configuration does not name. Such sessions end with their last connection.
    pub fn retain(&self, config: &GatewayConfig) {
        let mut state = self.lock();
        if std::mem::replace(&mut state.uses_http_proxy, config.paths.uses_http_proxy)
            != config.paths.uses_http_proxy
        {
            state.pools.clear();
        }

        state
            .internal_addresses
            .clone_from(&config.paths.internal_addresses);

        state.pools.retain(|peer, _| {
            config
                .peers
                .get(&peer.cluster)
                .is_some_and(|all| all.contains(&peer.address))
        });

        self.traffic.retain(|cluster| {
            config
                .trust
                .cluster_domains
                .values()
                .any(|known| known == cluster)
        });
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
