//! Elects the leader among the agent's replicas with a Lease (coordination.k8s.io/v1).
//!
//! Each write names the `resourceVersion` that was read, so that two replicas cannot both succeed.
//! Clocks are not compared: a Lease has expired when a replica has seen the same version for
//! [`DURATION`].

mod observation;

use std::time::Duration;

use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use http::{Method, StatusCode};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use self::observation::Observation;
use crate::call::{self, CallError, RequestError};
use crate::changes::Changes;
use crate::permissions::LEASE;

/// How long a Lease lasts without a renewal.
const DURATION: Duration = Duration::from_secs(8);
/// How long the leader writes without a renewal. The rest of [`DURATION`] is for requests that are
/// on their way.
const RENEW_DEADLINE: Duration = Duration::from_secs(6);
/// Time between two renewals.
const INTERVAL: Duration = Duration::from_secs(2);
/// The annotation with the address of the holder.
const ADDRESS: &str = "isthmus.dev/address";

/// A replica of the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// The name of its pod.
    pub name: String,
    /// Where other replicas connect to it: `ip:port`.
    pub address: String,
}

/// What a replica may do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Role {
    /// It holds the Lease, or runs without one.
    Leader,
    /// It was the last leader that it knows, but cannot renew the Lease.
    UnconfirmedLeader,
    /// Another replica holds the Lease, or none does.
    Follower(Option<Replica>),
}

impl Role {
    /// Whether the replica writes objects and advances CA rotations.
    pub fn writes(&self) -> bool {
        *self == Self::Leader
    }

    /// Whether the replica speaks for the cluster in the federation. An outage of the API server
    /// must not expire the cluster there.
    pub fn publishes(&self) -> bool {
        !matches!(self, Self::Follower(_))
    }

    /// The name in logs and on the status page.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::UnconfirmedLeader => "unconfirmed_leader",
            Self::Follower(_) => "follower",
        }
    }
}

/// The part of one replica in the election.
pub struct Election {
    pub client: Client,
    /// The namespace of the Lease.
    pub namespace: String,
    /// This replica.
    pub own: Replica,
    /// Whether the other replicas cannot reach it. It then gives up the Lease.
    pub is_isolated: watch::Receiver<bool>,
    /// Whether its previous process led. It then continues if the API server does not respond.
    pub was_leader: bool,
    /// Receives its role.
    pub role: watch::Sender<Role>,
}

impl Election {
    /// Takes and renews the Lease until the drain, and then releases it.
    pub async fn run(mut self, drain: DrainWatcher) {
        let renewed_at = watch::Sender::new(Instant::now());
        tokio::select! {
            () = step_back_without_renewal(renewed_at.subscribe(), self.role.clone()) => {}
            () = self.campaign(&renewed_at) => {}
            () = drain.wait() => {}
        }

        if self.role.send_replace(Role::Follower(None)).publishes()
            && !matches!(timeout(INTERVAL, self.release()).await, Ok(Ok(())))
        {
            tracing::warn!("cannot release the Lease; another replica takes it when it expires");
        }
    }

    async fn campaign(&mut self, renewed_at: &watch::Sender<Instant>) {
        let mut changes = Changes::of_name(self.client.clone(), &self.collection(), LEASE);
        let mut seen = Observation::default();
        let mut is_failing = false;

        loop {
            let started = Instant::now();
            let result = timeout(RENEW_DEADLINE, self.attempt(&mut seen)).await;
            let result = result.unwrap_or_else(|_| Err(CallError::Timeout.into()));
            let was_leader = std::mem::take(&mut self.was_leader);
            let was_failing = std::mem::replace(&mut is_failing, result.is_err());

            match result {
                Ok(Some(role)) => {
                    renewed_at.send_replace(started);
                    send_if_changed(&self.role, role);
                }
                // Another replica wrote first.
                Ok(None) => continue,
                Err(error) => {
                    if !was_failing {
                        tracing::warn!(error = %chain(&error), "cannot access the Lease, retrying");
                    }
                    // After an outage, the leader has the whole duration to renew.
                    seen = Observation::default();
                    if was_leader {
                        self.role.send_replace(Role::UnconfirmedLeader);
                    }
                }
            }

            let is_follower = !self.role.borrow().publishes();
            let expires_at = seen
                .expires_at()
                .filter(|at| is_follower && *at > Instant::now());

            tokio::select! {
                () = sleep_until(expires_at.into_iter().fold(started + INTERVAL, Instant::min)) => {}
                () = changes.next(), if is_follower => {}
            }
        }
    }

    /// Reads the Lease, and writes it if this replica may. `None` after a conflict.
    async fn attempt(&self, seen: &mut Observation) -> Result<Option<Role>, RequestError> {
        let mut lease = self.read().await?;
        let holder = seen.holder(&lease, Instant::now());
        let spec = lease.spec.get_or_insert_default();
        let now = MicroTime(Timestamp::now());

        let is_holder = spec.holder_identity.as_ref() == Some(&self.own.name);
        let is_isolated = *self.is_isolated.borrow();
        if is_holder && is_isolated {
            send_if_changed(&self.role, Role::Follower(None));
            self.release().await?;
            return Ok(Some(Role::Follower(None)));
        }

        if !is_holder {
            if holder.is_some() || is_isolated {
                return Ok(Some(Role::Follower(holder)));
            }

            spec.holder_identity = Some(self.own.name.clone());
            spec.acquire_time = Some(now.clone());
            spec.lease_transitions = Some(
                spec.lease_transitions
                    .map_or(0, |count| count.saturating_add(1)),
            );
        }

        spec.renew_time = Some(now);
        spec.lease_duration_seconds = DURATION.as_secs().try_into().ok();

        lease
            .metadata
            .annotations
            .get_or_insert_default()
            .insert(ADDRESS.to_owned(), self.own.address.clone());
        Ok(self.write(lease).await?.then_some(Role::Leader))
    }

    async fn release(&self) -> Result<(), RequestError> {
        loop {
            let mut lease = self.read().await?;
            let holder = &mut lease.spec.get_or_insert_default().holder_identity;
            // A renewal that was on its way causes a conflict.
            if holder.take_if(|name| *name == self.own.name).is_none() || self.write(lease).await? {
                return Ok(());
            }
        }
    }

    /// An empty Lease if there is none.
    async fn read(&self) -> Result<Lease, RequestError> {
        let response = call::get(&self.client, &format!("{}/{LEASE}", self.collection())).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(Lease::default());
        }
        Ok(response.require_success()?.object()?)
    }

    /// Returns false after a conflict.
    async fn write(&self, mut lease: Lease) -> Result<bool, RequestError> {
        lease.metadata.name = Some(LEASE.to_owned());
        let (method, path) = match lease.metadata.resource_version {
            Some(_) => (Method::PUT, format!("{}/{LEASE}", self.collection())),
            None => (Method::POST, self.collection()),
        };
        let body = serde_json::to_vec(&lease).map_err(CallError::Unreadable)?;
        let response =
            call::call(&self.client, method, &path, call::JSON, call::JSON, body).await?;
        Ok(response.status != StatusCode::CONFLICT && response.require_success().map(|_| true)?)
    }

    fn collection(&self) -> String {
        format!(
            "/apis/coordination.k8s.io/v1/namespaces/{}/leases",
            self.namespace
        )
    }
}

/// Runs beside the requests, because they can take longer than the deadline.
async fn step_back_without_renewal(
    mut renewed_at: watch::Receiver<Instant>,
    role: watch::Sender<Role>,
) {
    while renewed_at.changed().await.is_ok() {
        let deadline = *renewed_at.borrow() + RENEW_DEADLINE;
        tokio::select! {
            Ok(()) = renewed_at.changed() => renewed_at.mark_changed(),
            () = sleep_until(deadline) => if role.borrow().writes() {
                role.send_replace(Role::UnconfirmedLeader);
            },
        }
    }
}

impl std::fmt::Debug for Election {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Election")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}
