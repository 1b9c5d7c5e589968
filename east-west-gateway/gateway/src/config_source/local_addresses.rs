//! Receives the addresses of pods and nodes from the agent. The last list stays in use without the
//! agent, and after a restart.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use agent_api::MAX_LOCAL_MESSAGE_BYTES;
use agent_api::gateway::local_addresses_client::LocalAddressesClient;
use agent_api::gateway::{AddressChanges, LocalAddressesRequest, PodAddress};
use east_west_gateway_data_path::agent::AgentChannel;
use federation_kit::exit::chain;
use federation_model::edge::WorkloadId;
use ipnet::IpNet;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::Store;
use crate::proxy_state::ProxyState;

const RECONNECT_DELAY: Duration = Duration::from_secs(3);
/// Minimum time between two writes of the list, which changes with each pod.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// Loads the stored list, if there is one.
pub(super) fn restore(proxy: &ProxyState, store: &Store) {
    match store.load_local_addresses() {
        Ok(None) => {}
        Ok(listed) => replace(proxy, listed),
        Err(error) => {
            tracing::warn!(error = %chain(&error), "cannot read the stored addresses of pods and nodes")
        }
    }
}

/// Keeps the list current during one session with the agent.
pub(super) async fn follow(proxy: Arc<ProxyState>, channel: AgentChannel, store: Store) {
    let changes = proxy.local_clients.listed.subscribe();
    tokio::join!(subscribe(&proxy, channel), save(changes, store));
}

async fn subscribe(proxy: &ProxyState, channel: AgentChannel) {
    let mut agent =
        LocalAddressesClient::new(channel).max_decoding_message_size(MAX_LOCAL_MESSAGE_BYTES);

    loop {
        match receive(proxy, &mut agent).await {
            // The agent reads files, so it would never list a new pod.
            Err(status) if status.code() == Code::Unimplemented => {
                replace(proxy, None);
                set_outdated(proxy, false);
                return;
            }
            Err(status) => {
                tracing::warn!(%status, "cannot watch the addresses of pods and nodes, retrying")
            }
            Ok(()) => {}
        }

        set_outdated(proxy, true);
        sleep(RECONNECT_DELAY).await;
    }
}

async fn receive(
    proxy: &ProxyState,
    agent: &mut LocalAddressesClient<AgentChannel>,
) -> Result<(), Status> {
    let mut stream = agent.watch(LocalAddressesRequest {}).await?.into_inner();

    let mut has_base = false;
    while let Some(AddressChanges {
        is_complete,
        added,
        removed,
        workloads,
    }) = stream.message().await?
    {
        // First, because a waiting client continues when its address is listed.
        if is_complete {
            update_workloads(proxy, &workloads, has_base);
        }

        if is_complete && has_base {
            proxy.local_clients.listed.send_modify(|listed| {
                let listed = listed.get_or_insert_default();
                for range in parse_ranges(&removed) {
                    listed.remove(&range);
                }
                listed.extend(parse_ranges(&added));
            });
        } else if is_complete {
            replace(proxy, Some(parse_ranges(&added).collect()));
        }

        has_base = is_complete;
        set_outdated(proxy, !is_complete);
    }

    Ok(())
}

fn update_workloads(proxy: &ProxyState, changes: &[PodAddress], has_base: bool) {
    let workloads = &proxy.traffic.workloads;
    let mut workloads = workloads.write().unwrap_or_else(PoisonError::into_inner);
    if !has_base {
        workloads.clear();
    }

    for pod in changes {
        let Ok(address) = pod.address.parse() else {
            continue;
        };

        if pod.workload.is_empty() {
            workloads.remove(&address);
        } else {
            workloads.insert(
                address,
                WorkloadId::new(None, &pod.namespace, &pod.workload),
            );
        }
    }
}

fn parse_ranges(ranges: &[String]) -> impl Iterator<Item = IpNet> {
    ranges.iter().filter_map(|range| range.parse().ok())
}

fn replace(proxy: &ProxyState, listed: Option<BTreeSet<IpNet>>) {
    let is_restricted = listed.is_some();
    proxy.local_clients.replace(listed);
    proxy.metrics.imports_restricted.set(is_restricted.into());
}

fn set_outdated(proxy: &ProxyState, is_outdated: bool) {
    let mut since = proxy
        .local_clients
        .outdated_since
        .lock()
        .unwrap_or_else(PoisonError::into_inner);

    if is_outdated {
        since.get_or_insert_with(Instant::now);
    } else {
        *since = None;
    }
}

async fn save(mut changes: watch::Receiver<Option<BTreeSet<IpNet>>>, store: Store) {
    while changes.changed().await.is_ok() {
        let listed = changes.borrow_and_update().clone();
        let store = store.clone();
        let saved =
            tokio::task::spawn_blocking(move || store.save_local_addresses(listed.as_ref())).await;
        if let Ok(Err(error)) = saved {
            tracing::warn!(error = %chain(&error), "cannot store the addresses of pods and nodes");
        }
        sleep(SAVE_INTERVAL).await;
    }
}
