//! Fetches the records of the clusters that the agent asks for.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_api::gateway::peer_records_client::PeerRecordsClient;
use agent_api::gateway::{PeerRecord, WantedRequest};
use east_west_gateway_data_path::agent::AgentChannel;
use federation_model::{ClusterId, TrustDomain};
use futures::stream::{self, StreamExt};
use rand::seq::IteratorRandom;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamMap;
use tonic::Status;

use crate::probe::records::{self, RecordHash};
use crate::probe::{RemoteGateway, ping};
use crate::proxy_state::ProxyState;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Timeout of one request. The other agent holds it for up to 5 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Minimum time between two requests on a connection, whatever the other cluster does.
const PAUSE: Duration = Duration::from_millis(250);

type Agent = PeerRecordsClient<AgentChannel>;

/// Runs during one session with the agent.
pub(super) async fn follow(proxy: Arc<ProxyState>, channel: AgentChannel) {
    let agent = Agent::new(channel);
    proxy.records.set_agent(agent.clone());

    loop {
        if let Err(status) = fetch_wanted(&proxy, agent.clone()).await {
            tracing::debug!(%status, "cannot watch which records the agent needs");
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn fetch_wanted(proxy: &ProxyState, mut agent: Agent) -> Result<(), Status> {
    let mut messages = agent.wanted(WantedRequest {}).await?.into_inner();
    let mut fetches = StreamMap::new();

    loop {
        let message = tokio::select! {
            message = messages.message() => message?,
            Some((_, never)) = fetches.next() => match never {},
        };
        let Some(message) = message else {
            return Ok(());
        };

        let mut wanted: BTreeSet<ClusterId> = message
            .clusters
            .iter()
            .filter_map(|it| it.parse().ok())
            .collect();
        let running: Vec<ClusterId> = fetches.keys().cloned().collect();
        for cluster in running {
            if !wanted.remove(&cluster) {
                fetches.remove(&cluster);
            }
        }
        for cluster in wanted {
            let fetch = fetch_repeatedly(proxy, cluster.clone(), agent.clone());
            fetches.insert(cluster, stream::once(fetch).boxed());
        }
    }
}

async fn fetch_repeatedly(proxy: &ProxyState, cluster: ClusterId, mut agent: Agent) -> Infallible {
    let mut known = RecordHash::default();

    loop {
        if let Some((peer, domain)) = reachable_gateway(proxy, &cluster) {
            let Err(error) = fetch(proxy, &peer, &domain, &mut agent, &mut known).await;
            tracing::debug!(%cluster, %error, "the connection for records has ended");
        }
        sleep(RETRY_DELAY).await;
    }
}

/// A random one, because some may have no agent.
fn reachable_gateway(
    proxy: &ProxyState,
    cluster: &ClusterId,
) -> Option<(RemoteGateway, TrustDomain)> {
    let applied = proxy.current()?;
    let (domain, _) = applied
        .config
        .trust
        .cluster_domains
        .iter()
        .find(|(_, owner)| *owner == cluster)?;

    let links = proxy.links.subscribe();
    let links = links.borrow();
    let reachable = links
        .iter()
        .filter(|(peer, link)| peer.cluster == *cluster && link.is_reachable() == Some(true));
    let (peer, _) = reachable.choose(&mut rand::rng())?;

    Some((peer.clone(), domain.clone()))
}

/// Passes records to the agent until the connection ends.
async fn fetch(
    proxy: &ProxyState,
    peer: &RemoteGateway,
    domain: &TrustDomain,
    agent: &mut Agent,
    known: &mut RecordHash,
) -> io::Result<Infallible> {
    let path = proxy.peers.path(peer);
    let mut stream = ping::connect(proxy, &path, peer, domain)
        .await
        .map_err(io::Error::other)?;

    loop {
        let content = timeout(REQUEST_TIMEOUT, records::request(&mut stream, known)).await??;

        // The handshake was before a revocation, but the probes make new ones.
        if proxy
            .links
            .subscribe()
            .borrow()
            .get(peer)
            .is_none_or(|link| link.is_down())
        {
            return Err(io::ErrorKind::NotConnected.into());
        }

        let record = PeerRecord {
            cluster: peer.cluster.to_string(),
            content,
        };
        let response = agent.put(record).await.map_err(io::Error::other)?;
        *known = response
            .into_inner()
            .known_hash
            .try_into()
            .unwrap_or_default();

        sleep(PAUSE).await;
    }
}
