//! Connects a replica to its leader.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use agent_api::gateway_config::drains::connections_to_wire;
use agent_api::replica::leader_client::LeaderClient;
use agent_api::replica::{ConnectedGateway, FollowerUpdate};
use agent_kubernetes::lease::{Replica, Role};
use federation_health::measurements::Measurements;
use federation_kit::backoff::Backoff;
use federation_kit::channel::wait_until;
use federation_kit::drain::DrainWatcher;
use federation_kit::grpc::{ChannelTimeouts, connect_tls_with};
use federation_model::Revision;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::DataPlane;
use super::observations::Exchange;
use crate::control::GatewayStatus;
use crate::load::PeerRole;

/// Requests with a global rate limit wait for a frozen leader until a ping fails.
const TIMEOUTS: ChannelTimeouts = ChannelTimeouts {
    connect: Duration::from_secs(2),
    ping_interval: Duration::from_secs(1),
    ping_timeout: Duration::from_secs(3),
};

/// The part of a replica that reports to the leader.
#[derive(Debug)]
pub struct Follower {
    /// The name of this replica.
    pub name: String,
    /// Accepts only replicas of this agent.
    pub tls: Arc<ClientConfig>,
    /// What this replica knows.
    pub plane: DataPlane,
    /// The revision whose trust bundles its gateways and proxies have applied.
    pub trusted: watch::Receiver<Revision>,
    /// Its last measurements.
    pub measurements: watch::Receiver<Measurements>,
    /// Receives the connection.
    pub link: watch::Sender<Option<LeaderClient<Channel>>>,
}

impl Follower {
    /// Follows each leader until the drain.
    pub async fn run(mut self, mut roles: watch::Receiver<Role>, drain: DrainWatcher) {
        loop {
            let role = roles.borrow_and_update().clone();
            let follow = async {
                match &role {
                    Role::Follower(Some(leader)) => self.follow(leader).await,
                    _ => std::future::pending().await,
                }
            };

            tokio::select! {
                () = follow => {}
                () = wait_until(&mut roles, |next| *next != role) => {}
                () = drain.wait() => return,
            }

            self.link.send_replace(None);
        }
    }

    async fn follow(&mut self, leader: &Replica) {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
        for attempt in 0_u64.. {
            let Err(status) = self.exchange(leader).await;
            if self.link.send_replace(None).is_some() {
                backoff.reset();
            }

            // A few attempts fail whenever the leader changes.
            if attempt % 30 == 5 {
                tracing::warn!(
                    leader = leader.name,
                    address = leader.address,
                    error = status.message(),
                    "cannot reach the leader, retrying"
                );
            }

            backoff.wait().await;
        }
    }

    async fn exchange(&mut self, leader: &Replica) -> Result<Infallible, Status> {
        let ended = || Status::unavailable("the stream has ended");

        // The name is neither sent nor verified.
        let name = ServerName::from(std::net::IpAddr::from([127, 0, 0, 1]));
        let mut client = LeaderClient::new(connect_tls_with(
            TIMEOUTS,
            &leader.address,
            Arc::clone(&self.tls),
            name,
        ));

        let (updates, requests) = mpsc::channel(1);
        let mut exchange = Exchange::new(self.plane.clone(), leader.name.clone(), PeerRole::Leader);
        let mut update = FollowerUpdate::default();
        self.complete(&mut update);
        updates.send(update.clone()).await.map_err(|_| ended())?;

        let mut responses = client
            .exchange(ReceiverStream::new(requests))
            .await?
            .into_inner();
        self.link.send_replace(Some(client));
        self.measurements.mark_unchanged();

        loop {
            let mut next = FollowerUpdate::default();
            tokio::select! {
                response = responses.message() => {
                    exchange.receive(response?.ok_or_else(ended)?);
                    continue;
                }
                observations = exchange.next() => next.observations = Some(observations),
                Ok(()) = self.measurements.changed() => next.measurements = Some((&*self.measurements.borrow_and_update()).into()),
                Ok(()) = self.trusted.changed() => {}
                () = self.plane.gateways.wait_for(|all| connected(all) != update.gateways) => {}
            }

            self.complete(&mut next);
            update.gateways.clone_from(&next.gateways);
            updates.send(next).await.map_err(|_| ended())?;
        }
    }

    /// Sets the fields that each update has.
    fn complete(&mut self, update: &mut FollowerUpdate) {
        update.name.clone_from(&self.name);
        update.gateways = connected(&self.plane.gateways.all());
        update.rejected_resources = self.plane.rejected.all();
        update.trusted_revision = self.trusted.borrow_and_update().0;
    }
}

fn connected(gateways: &BTreeMap<String, GatewayStatus>) -> Vec<ConnectedGateway> {
    let own = gateways
        .iter()
        .filter(|(_, status)| status.open_watches > status.remote_watches);

    own.map(|(name, status)| ConnectedGateway {
        name: name.clone(),
        version: status.program_version.clone(),
        // Without these two, a leader of release 0.5 publishes no endpoint lists and no paths.
        selects_endpoints: true,
        knows_paths: true,
        keeps_connections: status.keeps_connections,
        filters_clients: status.filters_clients,
        config_version: status.version.clone().unwrap_or_default(),
        problems: status.problems.clone(),
        drained_connections: connections_to_wire(&status.drained_connections),
    })
    .collect()
}
