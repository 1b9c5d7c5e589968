//! Makes the kernel refuse the connections that are known to fail, as without a proxy. libpq and
//! other clients try their next host only then.
//!
//! The configuration names the Services without endpoints. Other destinations are refused after a
//! connection of a client and one of the proxy have failed. The proxy then retries them itself.

mod sets;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_ambient::Route;
use agent_inject::ambient::rules::TO_PEER;
use agent_inject::client_address::CLIENTS;
use east_west_gateway_data_path::dial::{DialError, FirstData};
use federation_kit::tasks::Tasks;
use futures::future::select_ok;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

pub(crate) use self::sets::RefusedSets;
use crate::application;
use crate::connection::PodProxy;
use crate::outbound::{Dialer, STEP_TIMEOUT};
use crate::stream::close_server;

/// Maximum number of destinations that the proxy retries for one pod.
const MAX_TRIALS: usize = 64;
/// Maximum number of targets that one attempt tests side by side.
const MAX_TARGETS: usize = 8;
/// How long it retries one. It cannot see whether the application still needs the destination, so
/// the next connection is accepted after this time.
const TRIAL_TIME: Duration = Duration::from_secs(300);
/// Pause between the attempts on the pod's own application, and between the first ones on others.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// Longest pause between attempts.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// The destinations of one pod whose last connection has failed.
#[derive(Debug)]
pub(crate) struct Refusals {
    failing: watch::Sender<BTreeMap<SocketAddr, Outage>>,
    trials: Tasks,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outage {
    Suspected,
    Confirmed,
}

/// What a failed connection was for.
#[derive(Debug)]
pub(crate) enum Subject {
    /// A port of the pod itself.
    Application,
    /// A service or a pod of the mesh.
    Route(Arc<Route>),
    /// A destination outside of the mesh.
    Outside,
}

impl Refusals {
    pub(crate) fn new() -> Self {
        Self {
            failing: watch::Sender::default(),
            trials: Tasks::new(),
        }
    }

    /// Writes the sets, although they have not changed.
    pub(crate) fn write_again(&self) {
        self.failing.send_modify(|_| {});
    }
}

impl Subject {
    /// Whether the next connection would probably fail in the same way.
    fn is_down(&self, error: &DialError) -> bool {
        match (self, error) {
            // With a waypoint, the target depends on what the client sends.
            (Self::Route(route), _) => route.http.is_none() && error.failure().is_some(),
            (_, DialError::Connect(error)) => error.kind() == std::io::ErrorKind::ConnectionRefused,
            _ => false,
        }
    }
}

/// Starts to retry a destination after the connection of a client has failed.
pub(crate) fn suspect(
    proxy: &Arc<PodProxy>,
    destination: SocketAddr,
    subject: Subject,
    error: &DialError,
) {
    if !subject.is_down(error) {
        return;
    }

    let mut is_new = false;
    proxy.refusals.failing.send_if_modified(|failing| {
        is_new = failing.len() < MAX_TRIALS && !failing.contains_key(&destination);
        if is_new {
            failing.insert(destination, Outage::Suspected);
        }

        // A suspicion does not change the sets.
        false
    });

    if is_new {
        let trial = run_trial(Arc::clone(proxy), destination, subject);
        proxy.refusals.trials.spawn("trial", trial);
    }
}

async fn run_trial(proxy: Arc<PodProxy>, destination: SocketAddr, subject: Subject) {
    tokio::select! {
        () = retry(&proxy, destination, &subject) => {}
        () = route_changed(&proxy, destination, &subject) => {}
        () = sleep(TRIAL_TIME) => {}
        () = proxy.ended.cancelled() => {}
    }

    let failing = &proxy.refusals.failing;
    failing.send_if_modified(|failing| failing.remove(&destination) == Some(Outage::Confirmed));
}

/// Returns when the destination works.
async fn retry(proxy: &PodProxy, destination: SocketAddr, subject: &Subject) {
    let started = Instant::now();
    let mut is_first = true;

    while attempt(proxy, destination, subject, is_first)
        .await
        .is_err_and(|error| subject.is_down(&error))
    {
        is_first = false;
        proxy.refusals.failing.send_if_modified(|failing| {
            failing.insert(destination, Outage::Confirmed) != Some(Outage::Confirmed)
        });

        let pause = match subject {
            Subject::Application => SHORT_PAUSE,
            _ => (started.elapsed() / 10).clamp(SHORT_PAUSE, LONG_PAUSE),
        };
        sleep(pause).await;
    }
}

/// Tests a destination. Within the cluster, it resets the connection before the last packet of the
/// TCP handshake, because some servers accept only one connection.
async fn attempt(
    proxy: &PodProxy,
    destination: SocketAddr,
    subject: &Subject,
    is_first: bool,
) -> Result<(), DialError> {
    let half_open = |address| proxy.connect(address, TO_PEER, FirstData::Ours, STEP_TIMEOUT);

    match subject {
        Subject::Application => {
            let client = CLIENTS.address_for(destination.ip());
            application::connect(proxy, client, destination, FirstData::Ours)
                .await
                .map(drop)
        }
        Subject::Outside => half_open(destination).await.map(drop),
        // At first, the proxy of the server may not refuse yet.
        Subject::Route(route) if !is_first && is_direct(proxy, route) => {
            let targets = route.port.targets();
            let attempts = targets.map(|target| Box::pin(half_open(target.address)));
            select_ok(attempts).await.map(drop)
        }
        Subject::Route(route) => {
            let dialer = Dialer {
                proxy,
                route,
                is_http: false,
                key: None,
            };
            match Box::pin(dialer.connect(destination.port())).await {
                Ok((server, _)) => {
                    close_server(&server);
                    Ok(())
                }
                Err(error) => error.map_or(Ok(()), Err),
            }
        }
    }
}

/// Whether a route has a few targets, and no gateway is between them and the pod.
fn is_direct(proxy: &PodProxy, route: &Route) -> bool {
    let access = proxy.pod.access.borrow();
    let local = &access.federation.trust.cluster;

    proxy.node.tunnels.is_none()
        && (1..=MAX_TARGETS).contains(&route.port.targets().count())
        && route.port.targets().all(|target| target.cluster == *local)
}

/// Returns when the destination has other targets, which may work.
async fn route_changed(proxy: &PodProxy, destination: SocketAddr, subject: &Subject) {
    let tried = match subject {
        Subject::Application => return std::future::pending().await,
        Subject::Route(route) => Some(route),
        Subject::Outside => None,
    };

    let mut config = proxy.node.config.subscribe();
    let changed =
        config.wait_for(|config| config.route(&proxy.pod.name, destination).as_ref() != tried);
    let _ended = changed.await.map(drop);
}

/// Keeps the sets of a pod current. Runs forever.
pub(crate) async fn write(proxy: Arc<PodProxy>, mut sets: RefusedSets) {
    let mut without_endpoints = proxy.node.without_endpoints.subscribe();
    let mut failing = proxy.refusals.failing.subscribe();

    loop {
        let mut refused: BTreeSet<_> = without_endpoints.borrow_and_update().clone();
        for (destination, outage) in failing.borrow_and_update().iter() {
            if *outage == Outage::Confirmed {
                refused.insert(*destination);
            }
        }

        if let Err(error) = sets.replace(&refused) {
            tracing::warn!(pod = proxy.pod.name, %error, "cannot update the refused destinations");
        }

        tokio::select! {
            _ = without_endpoints.changed() => {}
            _ = failing.changed() => {}
        }
    }
}
