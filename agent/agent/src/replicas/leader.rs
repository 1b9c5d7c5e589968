//! The gRPC service `isthmus.replica.v1.Leader`. Every replica listens, and the leader answers.

use std::pin::Pin;

use agent_api::replica::leader_server::{Leader, LeaderServer};
use agent_api::replica::{
    ConnectedGateway, CountRequest, CountResponse, FollowerUpdate, Observations,
};
use agent_kubernetes::lease::Role;
use agent_xds::rejection::Reporter;
use federation_health::measurements::Measurements;
use federation_kit::channel::wait_until;
use federation_kit::drain::{DrainObserver, DrainWatcher};
use federation_kit::grpc::TlsIncoming;
use federation_model::Revision;
use federation_model::request_counts::Counted;
use futures::{Stream, stream};
use tokio::sync::watch;
use tokio::time::Duration;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use super::DataPlane;
use super::followers::{Followers, Registration};
use super::observations::Exchange;
use crate::control::RequestLimits;
use crate::control::gateways::GatewayWatch;
use crate::load::PeerRole;

/// Interval and timeout of HTTP/2 pings. They end the stream of a replica whose node has failed.
const KEEPALIVE: Duration = Duration::from_secs(3);

/// Serves the other replicas.
#[derive(Debug)]
pub struct LeaderService {
    /// The role of this replica.
    pub role: watch::Receiver<Role>,
    /// What this replica knows.
    pub plane: DataPlane,
    /// Receives the state of the other replicas.
    pub followers: Followers,
    /// Set if there are sidecars.
    pub limits: Option<RequestLimits>,
    /// Ends the streams.
    pub drain: DrainObserver,
}

impl LeaderService {
    /// Serves until the drain.
    ///
    /// # Errors
    /// If the server fails.
    pub async fn run(
        self,
        incoming: TlsIncoming,
        drain: DrainWatcher,
    ) -> Result<(), tonic::transport::Error> {
        let mut server = Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE));
        server
            .add_service(LeaderServer::new(self))
            .serve_with_incoming_shutdown(incoming, drain.wait())
            .await
    }

    fn require_leader(&self) -> Result<(), Status> {
        if self.role.borrow().publishes() {
            Ok(())
        } else {
            Err(Status::unavailable("this replica does not lead"))
        }
    }
}

/// The stream of one follower.
struct FollowerStream {
    updates: Streaming<FollowerUpdate>,
    exchange: Exchange,
    plane: DataPlane,
    registration: Registration,
    rejected: Reporter,
    gateways: (Vec<ConnectedGateway>, Vec<GatewayWatch>),
    role: watch::Receiver<Role>,
    drain: DrainObserver,
}

impl FollowerStream {
    async fn next(mut self) -> Option<(Result<Observations, Status>, Self)> {
        loop {
            tokio::select! {
                update = self.updates.message() => self.receive(update.ok()??),
                observations = self.exchange.next() => return Some((Ok(observations), self)),
                () = wait_until(&mut self.role, |role| !role.publishes()) => return None,
                () = self.drain.wait() => return None,
            }
        }
    }

    fn receive(&mut self, update: FollowerUpdate) {
        self.exchange
            .receive(update.observations.unwrap_or_default());

        if update.gateways != self.gateways.0 {
            // The new watches open before the old ones close, so that no gateway seems to
            // disconnect.
            let watches = update
                .gateways
                .iter()
                .filter_map(|gateway| self.plane.gateways.open_remote_watch(gateway.clone()));
            self.gateways = (update.gateways.clone(), watches.collect());
        }

        self.rejected.set(update.rejected_resources);
        self.registration
            .set_trusted(Revision(update.trusted_revision));

        match update.measurements.map(Measurements::try_from) {
            Some(Ok(mut measurements)) => {
                self.plane
                    .traffic
                    .add(&std::mem::take(&mut measurements.traffic));
                self.registration.set_measurements(measurements);
            }
            Some(Err(error)) => {
                tracing::warn!(%error, replica = update.name, "ignoring invalid measurements")
            }
            None => {}
        }
    }
}

#[tonic::async_trait]
impl Leader for LeaderService {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<Observations, Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<FollowerUpdate>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        self.require_leader()?;
        let mut updates = request.into_inner();
        let first = updates
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the stream has no update"))?;

        let mut follower = FollowerStream {
            updates,
            exchange: Exchange::new(self.plane.clone(), first.name.clone(), PeerRole::Follower),
            plane: self.plane.clone(),
            registration: self.followers.register(first.name.clone()),
            rejected: self.plane.rejected.reporter(),
            gateways: Default::default(),
            role: self.role.clone(),
            drain: self.drain.clone(),
        };

        follower.receive(first);
        Ok(Response::new(Box::pin(stream::unfold(
            follower,
            FollowerStream::next,
        ))))
    }

    async fn count(
        &self,
        request: Request<CountRequest>,
    ) -> Result<Response<CountResponse>, Status> {
        self.require_leader()?;
        let limits = self
            .limits
            .as_ref()
            .ok_or_else(|| Status::unimplemented("the leader has no sidecars"))?;

        let denied_until_unix_millis = match limits.count_locally(request.into_inner())? {
            Counted::Allowed => None,
            Counted::Refused(until) => Some(until.0),
            Counted::Full => {
                return Err(Status::resource_exhausted(
                    "there are too many clients to count",
                ));
            }
        };

        Ok(Response::new(CountResponse {
            denied_until_unix_millis,
        }))
    }
}
