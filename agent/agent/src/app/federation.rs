//! Joins the federation and runs its client.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_kubernetes::lease::Role;
use agent_kubernetes::logins;
use federation_client::last_known_good::Store;
use federation_client::{
    AgentClient, AgentConfig, AgentHandle, AppliedRevisions, Publication, RenewedIdentity,
    RequestCounts, Timing,
};
use federation_health::measurements::Measurements;
use federation_kit::backoff::Backoff;
use federation_kit::build_info;
use federation_kit::channel::run_while;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_model::{FailoverInputs, FederationView};
use federation_trust::{BundleSet, CertificateIssuer, SharedBundles, SharedIdentity};
use tokio::sync::{mpsc, watch};

use crate::app::kubernetes::FederationUpdates;
use crate::config::Config;
use crate::federation::logins::ServerSigner;
use crate::federation::publish_states;
use crate::federation::{Membership, joining};
use crate::load::Loads;
use crate::metrics::Metrics;
use crate::replicas::leadership::Leadership;
use crate::storage::DataDir;

/// The connection to the federation, not started yet.
#[derive(Debug)]
pub(super) struct FederationTask {
    pub(super) config: Arc<Config>,
    pub(super) data: Arc<DataDir>,
    pub(super) store: Store,
    /// Receives every view. Initially the last known good one.
    pub(super) view: watch::Sender<Arc<FederationView>>,
    /// Whether there is a last known good view.
    pub(super) had_view: bool,
    pub(super) metrics: Metrics,
    /// Receives the control-plane certificate of the agent.
    pub(super) identity: SharedIdentity,
    pub(super) failover_inputs: watch::Receiver<Arc<FailoverInputs>>,
    /// The measurements for the servers.
    pub(super) measurements: mpsc::Receiver<Measurements>,
    /// Receives the rooms.
    pub(super) loads: Loads,
    /// Requests that count against limits for all clusters.
    pub(super) request_counts: RequestCounts,
    /// Receives the handle of the client once it is started.
    pub(super) client: Arc<OnceLock<AgentHandle>>,
    /// Receives the reason while the agent cannot join.
    pub(super) join_problem: watch::Sender<Option<String>>,
    pub(super) leadership: Leadership,
    /// Signs the renewals of the control-plane certificate.
    pub(super) cluster_ca: Arc<dyn CertificateIssuer>,
    /// Set on Kubernetes only.
    pub(super) updates: Option<FederationUpdates>,
}

impl FederationTask {
    /// Joins the federation if necessary, and starts the client.
    ///
    /// # Errors
    /// If the agent cannot join and has no view to serve, or if another task of the process failed.
    pub(super) async fn start(
        self,
        publication: watch::Receiver<Arc<Publication>>,
        applied: AppliedRevisions,
        process: &Process,
    ) -> Result<(), Failure> {
        let membership = tokio::select! {
            membership = self.ensure_member() => membership?,
            failed = process.tasks.failed() => return Err(Failure::new(Exit::Internal, failed)),
        };

        // The addresses from the servers are newer than the configured ones.
        if let Err(error) = self.config.servers.set(membership.servers.clone()) {
            tracing::warn!(%error, "cannot use the server addresses from the federation; using the configured ones");
        }

        self.identity.set(membership.identity.clone());

        let bundles = SharedBundles::new(BundleSet::of_clusterset(&membership.bundle));
        let config = AgentConfig {
            servers: joining::servers(&self.config),
            identity: self.identity.clone(),
            bundles: bundles.clone(),
            clusterset: self.config.clusterset.clone(),
            store: Some(self.store),
            view: (**self.view.borrow()).clone(),
            version: build_info::version().to_owned(),
            failover_inputs: self.failover_inputs,
            timing: Timing::default(),
        };

        let (client, handle) =
            AgentClient::new(config, publication, applied).or_exit(Exit::Internal)?;
        let client = client
            .with_measurements(self.measurements)
            .with_counts(self.request_counts)
            .with_cluster_ca(self.cluster_ca)
            .with_leadership(self.leadership.publishes.subscribe());

        let Process { tasks, drain, .. } = process;
        if let Some(api) = self
            .updates
            .as_ref()
            .and_then(|updates| updates.logins.clone())
        {
            let handle = handle.clone();
            self.leadership.spawn_writer(process, "logins", move |_| {
                logins::run(api.client(), ServerSigner(handle.clone()))
            });
        }

        let (states, confirmed) = self
            .updates
            .map(|updates| (updates.publish_states, updates.view_confirmed))
            .unzip();
        tasks.spawn(
            "views",
            forward_views(handle.clone(), self.view, confirmed, drain.clone()),
        );

        let restored = follow_restores(
            Arc::clone(&self.data),
            Arc::clone(&self.config),
            self.identity.clone(),
            bundles.clone(),
            drain.clone(),
        );
        tasks.spawn("membership of the leader", restored);
        tasks.spawn(
            "displaced leader",
            self.leadership
                .clone()
                .resign_when_displaced(handle.publish.clone(), drain.clone()),
        );
        follow_join_tokens(
            Arc::clone(&self.data),
            Arc::clone(&self.config),
            self.identity,
            bundles,
            &self.leadership,
            process,
        );

        let save = save_renewals(handle.renewed.clone(), self.data, drain.clone());
        tasks.spawn("renewed certificates", save);

        if let Some(states) = states {
            let forward = publish_states::forward(
                handle.publish.clone(),
                (handle.view.clone(), self.config.cluster.clone()),
                states,
                drain.clone(),
            );
            tasks.spawn("publish states", forward);
        }

        tasks.spawn(
            "rooms",
            self.loads.follow_rooms(handle.rooms.clone(), drain.clone()),
        );
        tasks.spawn(
            "connection metrics",
            update_metrics(handle.clone(), self.metrics, drain.clone()),
        );
        tasks.spawn_fallible("federation client", client.run(drain.clone()));

        // Cannot fail: there is only one client.
        let _ = self.client.set(handle);
        Ok(())
    }

    /// The leader joins. Other replicas wait for its membership.
    async fn ensure_member(&self) -> Result<Membership, Failure> {
        let mut role = self.leadership.role.subscribe();

        let mut restores = self.data.identity_restores();
        loop {
            if role.borrow_and_update().writes() {
                if let Some(joined) = run_while(&mut role, Role::writes, self.join()).await {
                    return joined;
                }
            } else if let Some(membership) = joining::stored_membership(&self.data, &self.config)? {
                return Ok(membership);
            } else {
                tokio::select! {
                    Ok(()) = role.changed() => {}
                    Ok(()) = restores.changed() => {}
                }
            }
        }
    }

    /// Retries if the agent has a view to serve. On Kubernetes it also waits for a valid token,
    /// because the Secret with the token may be created later.
    async fn join(&self) -> Result<Membership, Failure> {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
        loop {
            let error = match joining::ensure_member(&self.data, &self.config).await {
                Ok(membership) => return Ok(membership),
                Err(error) => error,
            };
            let waits_for_token = self.config.kubernetes().is_some() && error.needs_token();
            if !self.had_view && !waits_for_token {
                return Err(error.into());
            }

            let problem = chain(&error).to_string();
            tracing::error!(
                problem,
                serving_last_view = self.had_view,
                "cannot join the federation, retrying"
            );

            self.join_problem.send_replace(Some(problem));
            backoff.wait().await;
        }
    }
}

/// Lets the leader watch for new join tokens.
fn follow_join_tokens(
    data: Arc<DataDir>,
    config: Arc<Config>,
    identity: SharedIdentity,
    bundles: SharedBundles,
    leadership: &Leadership,
    process: &Process,
) {
    leadership.spawn_writer(process, "join tokens", move |drain| {
        joining::follow_new_tokens(
            Arc::clone(&data),
            Arc::clone(&config),
            identity.clone(),
            bundles.clone(),
            drain,
        )
    });
}

/// Forwards every view. Sets `confirmed` after the first view that a server confirmed was
/// forwarded.
async fn forward_views(
    mut client: AgentHandle,
    views: watch::Sender<Arc<FederationView>>,
    confirmed: Option<watch::Sender<bool>>,
    drain: DrainWatcher,
) {
    let mut is_confirmed = false;
    loop {
        tokio::select! {
            changed = client.view.changed() => if changed.is_err() { return },
            changed = client.watch.changed(), if !is_confirmed => if changed.is_err() { return },
            () = drain.wait() => return,
        }

        // The client publishes the view before it sets `last_message_at`.
        is_confirmed |= client.watch.borrow_and_update().last_message_at.is_some();

        let view = Arc::clone(&client.view.borrow_and_update());
        views.send_if_modified(|last| {
            let changed = !Arc::ptr_eq(last, &view);
            *last = view;
            changed
        });

        if let Some(confirmed) = &confirmed {
            confirmed
                .send_if_modified(|last| !std::mem::replace(last, is_confirmed) && is_confirmed);
        }
    }
}

/// Uses each membership that the leader stores.
async fn follow_restores(
    data: Arc<DataDir>,
    config: Arc<Config>,
    identity: SharedIdentity,
    bundles: SharedBundles,
    drain: DrainWatcher,
) {
    let mut restores = data.identity_restores();
    loop {
        match joining::stored_membership(&data, &config) {
            Ok(Some(membership)) => {
                bundles.set(BundleSet::of_clusterset(&membership.bundle));
                identity.set(membership.identity);
                // Invalid addresses were reported at the start, or by the leader.
                let _ = config.servers.set(membership.servers);
            }
            Ok(None) => {}
            Err(error) => {
                tracing::error!(error = %chain(&error), "cannot use the membership of the leader")
            }
        }

        tokio::select! {
            Ok(()) = restores.changed() => {}
            () = drain.wait() => return,
        }
    }
}

/// Saves every renewed certificate. After a failure the agent uses the new certificate anyway, and
/// renews the one on disk after a restart.
async fn save_renewals(
    mut renewed: watch::Receiver<Option<Arc<RenewedIdentity>>>,
    data: Arc<DataDir>,
    drain: DrainWatcher,
) {
    loop {
        tokio::select! {
            changed = renewed.changed() => if changed.is_err() { return },
            () = drain.wait() => return,
        }

        let Some(identity) = renewed.borrow_and_update().clone() else {
            continue;
        };

        let data = Arc::clone(&data);
        let saved =
            tokio::task::spawn_blocking(move || Membership::from(&*identity).save(&data)).await;
        match saved {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::error!(error = %chain(&error), "renewed certificate not saved")
            }
            Err(error) => tracing::error!(%error, "renewed certificate not saved"),
        }
    }
}

async fn update_metrics(mut client: AgentHandle, metrics: Metrics, drain: DrainWatcher) {
    loop {
        metrics.set_connected(client.watch.borrow_and_update().is_connected());
        tokio::select! {
            changed = client.watch.changed() => if changed.is_err() { return },
            () = drain.wait() => return,
        }
    }
}
