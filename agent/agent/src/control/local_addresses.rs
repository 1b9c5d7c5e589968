//! The gRPC service `isthmus.gateway.v1.LocalAddresses`.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use agent_api::gateway::local_addresses_server::LocalAddresses;
use agent_api::gateway::{AddressChanges, LocalAddressesRequest};
use agent_kubernetes::Client;
use agent_kubernetes::local_addresses::{self, AddressIndex};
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

/// Tells the east-west gateways which addresses may use imports.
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
    not_before: Instant,
}

impl Watch {
    async fn next(mut self) -> Option<(AddressChanges, Self)> {
        sleep_until(self.not_before).await;
        self.index.changed().await.ok()?;
        self.not_before = Instant::now() + MIN_INTERVAL;

        let ranges = self.index.borrow_and_update().ranges();
        let changes = ranges.as_ref().map(|ranges| AddressChanges {
            is_complete: true,
            added: ranges
                .difference(&self.sent)
                .map(IpNet::to_string)
                .collect(),
            removed: self.sent.difference(ranges).map(IpNet::to_string).collect(),
        });
        self.sent = ranges.unwrap_or_default();
        Some((changes.unwrap_or_default(), self))
    }
}
