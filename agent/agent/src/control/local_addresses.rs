//! The gRPC service `isthmus.gateway.v1.LocalAddresses`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use agent_api::gateway::local_addresses_server::LocalAddresses;
use agent_api::gateway::{AddressChanges, LocalAddressesRequest, PodAddress};
use agent_kubernetes::Client;
use agent_kubernetes::local_addresses::{self, AddressIndex};
use federation_model::edge::WorkloadId;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, future, stream};
use ipnet::IpNet;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::authorizer::AuthorizedCall;

/// Each message compares all addresses, so the changes of a rollout share messages.
const MIN_INTERVAL: Duration = Duration::from_millis(200);

/// Tells the east-west gateways which addresses may use imports, and their workloads.
#[derive(Clone)]
pub(super) struct LocalAddressService {
    client: Client,
    index: watch::Sender<AddressIndex>,
    stop: CancellationToken,
}

impl LocalAddressService {
    pub(super) fn new(client: Client, stop: CancellationToken) -> Self {
        Self {
            client,
            index: watch::Sender::default(),
            stop,
        }
    }

    /// Watches the API server until `stop`.
    pub(super) async fn run(self) {
        self.stop
            .run_until_cancelled(local_addresses::run(self.client, self.index))
            .await;
    }
}

impl fmt::Debug for LocalAddressService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalAddressService")
            .finish_non_exhaustive()
    }
}

#[tonic::async_trait]
impl LocalAddresses for LocalAddressService {
    type WatchStream = BoxStream<'static, Result<AddressChanges, Status>>;

    async fn watch(
        &self,
        request: Request<LocalAddressesRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let revoked = match request.extensions().get::<AuthorizedCall>() {
            Some(call) => call.clone().revoked().boxed(),
            None => future::pending().boxed(),
        };

        let mut index = self.index.subscribe();
        index.mark_changed();
        let watch = Watch {
            index,
            sent: BTreeSet::new(),
            sent_workloads: BTreeMap::new(),
            not_before: Instant::now(),
        };
        let changes = stream::unfold(watch, Watch::next).map(Ok);
        Ok(Response::new(
            changes
                .take_until(revoked)
                .take_until(self.stop.clone().cancelled_owned())
                .boxed(),
        ))
    }
}

/// The stream of one gateway.
struct Watch {
    index: watch::Receiver<AddressIndex>,
    sent: BTreeSet<IpNet>,
    sent_workloads: BTreeMap<IpAddr, WorkloadId>,
    not_before: Instant,
}

impl Watch {
    async fn next(mut self) -> Option<(AddressChanges, Self)> {
        sleep_until(self.not_before).await;
        self.index.changed().await.ok()?;
        self.not_before = Instant::now() + MIN_INTERVAL;

        let index = self.index.borrow_and_update();
        let ranges = index.ranges();
        let workloads = index.workloads();
        drop(index);

        let Some(ranges) = ranges else {
            self.sent.clear();
            self.sent_workloads.clear();
            return Some((AddressChanges::default(), self));
        };

        let changes = AddressChanges {
            is_complete: true,
            added: ranges
                .difference(&self.sent)
                .map(IpNet::to_string)
                .collect(),
            removed: self
                .sent
                .difference(&ranges)
                .map(IpNet::to_string)
                .collect(),
            workloads: workload_changes(&self.sent_workloads, &workloads),
        };

        self.sent = ranges;
        self.sent_workloads = workloads;
        Some((changes, self))
    }
}

fn workload_changes(
    before: &BTreeMap<IpAddr, WorkloadId>,
    now: &BTreeMap<IpAddr, WorkloadId>,
) -> Vec<PodAddress> {
    let unknown = WorkloadId::default();
    let changed = now.iter().filter(|(ip, it)| before.get(ip) != Some(it));
    let removed = before.keys().filter(|ip| !now.contains_key(ip));

    changed
        .chain(removed.map(|address| (address, &unknown)))
        .map(|(address, workload)| PodAddress {
            address: address.to_string(),
            namespace: workload.namespace.as_str().to_owned(),
            workload: workload.name.as_str().to_owned(),
        })
        .collect()
}
