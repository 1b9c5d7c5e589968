//! Follows the health of the cluster's global hosts, publishes them, and answers DNS queries for
//! those of all clusters.
//!
//! Each replica does all of this itself, so the result does not depend on the leader or on the
//! replica that an Envoy uses.
//!
//! Reading order: [`prober`] → this file → [`throttle`] (to the servers) → [`answers`].

mod answers;
mod prober;
mod throttle;

use std::sync::Arc;

use agent_dns::authoritative::{AuthoritativeServer, HostTable};
use agent_translate::ingress::global::health::{self, Observations};
use axum::Router;
use federation_kit::channel::send_if_changed;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_model::global_host::IngressHosts;
use federation_model::{ClusterId, FailoverInputs, FederationView};
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use self::answers::{AnswerTask, Listener};
use self::prober::Prober;
use crate::config::Config;
use crate::http_prober::HttpProber;
use crate::mesh::Translations;
use crate::name_server::AnswerFeed;
use crate::status::StatusPage;

/// The tasks, not started yet.
#[derive(Debug)]
pub(crate) struct GlobalHosts {
    /// `None` without ingress gateways.
    translations: Option<Translations>,
    listener: Option<Listener>,
    server: Option<AuthoritativeServer>,
}

/// The federation as this replica sees it.
#[derive(Debug, Clone)]
struct Federation {
    cluster: ClusterId,
    view: watch::Receiver<Arc<FederationView>>,
    inputs: watch::Receiver<Arc<FailoverInputs>>,
}

impl GlobalHosts {
    /// Binds the authoritative DNS listener, if it is configured.
    pub(crate) async fn bind(
        config: &Config,
        translations: Option<Translations>,
        registry: &mut Registry,
    ) -> Result<Self, Failure> {
        let mut hosts = Self {
            translations,
            listener: None,
            server: None,
        };
        let Some(options) = &config.global_dns else {
            return Ok(hosts);
        };

        if config.has_separate_name_server {
            hosts.listener = Some(Listener::Separate(AnswerFeed::default()));
            return Ok(hosts);
        }

        let table = HostTable::default();
        let server = AuthoritativeServer::bind(options, table.clone(), registry)
            .await
            .or_exit(Exit::Unavailable)?;
        tracing::info!(zone = %options.zone, addresses = ?server.local_addrs(), "listening for global DNS");

        hosts.listener = Some(Listener::InProcess(table));
        hosts.server = Some(server);
        Ok(hosts)
    }

    /// The page from which a separate name server reads its answers.
    pub(crate) fn routes(&self) -> Router {
        match &self.listener {
            Some(Listener::Separate(feed)) => feed.routes(),
            Some(Listener::InProcess(_)) | None => Router::new(),
        }
    }

    /// Returns the hosts for the registration. Until the first translation, they are those of the
    /// last run.
    pub(crate) fn start(
        self,
        status: &StatusPage,
        Process { tasks, drain, .. }: &Process,
    ) -> watch::Receiver<Arc<IngressHosts>> {
        let federation = Federation {
            cluster: status.plan.cluster.clone(),
            view: status.view.clone(),
            inputs: status.failover_inputs.clone(),
        };

        let first = if self.translations.is_some() {
            federation.registered_hosts()
        } else {
            IngressHosts::new()
        };

        let (local, local_seen) = watch::channel(Arc::new(first));
        let (published, published_seen) = watch::channel(Arc::clone(&local_seen.borrow()));

        if let Some(translations) = self.translations {
            tasks.spawn(
                "global hosts",
                follow(translations, federation.clone(), local, drain.clone()),
            );
            tasks.spawn(
                "published global hosts",
                throttle::run(local_seen.clone(), published, drain.clone()),
            );
        }

        if let Some(listener) = self.listener {
            let answers = AnswerTask {
                federation,
                local: local_seen,
                client: Arc::clone(&status.client),
                listener,
                records: status.records.clone(),
            };
            tasks.spawn("global DNS answers", answers.run(drain.clone()));
        }
        if let Some(server) = self.server {
            tasks.spawn_fallible("global DNS", server.run(drain.signaled()));
        }

        published_seen
    }
}

impl Federation {
    fn registered_hosts(&self) -> IngressHosts {
        self.view
            .borrow()
            .clusters
            .get(&self.cluster)
            .map(|own| own.ingress_hosts.clone())
            .unwrap_or_default()
    }

    fn current(&mut self) -> (Arc<FederationView>, Arc<FailoverInputs>) {
        let view = Arc::clone(&self.view.borrow_and_update());
        (view, Arc::clone(&self.inputs.borrow_and_update()))
    }

    async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.view.changed() => {}
            Ok(()) = self.inputs.changed() => {}
            else => std::future::pending().await,
        }
    }
}

/// Updates `local` after each change, until the drain.
async fn follow(
    mut translations: Translations,
    mut federation: Federation,
    local: watch::Sender<Arc<IngressHosts>>,
    drain: DrainWatcher,
) {
    let mut prober = Prober::default();
    let mut checks = HttpProber::default();
    loop {
        let translation = translations.borrow_and_update().clone();
        let (view, inputs) = federation.current();
        let previous = Arc::clone(&local.borrow());

        let hosts = match translation {
            Some(translation) => {
                prober.follow(&health::probe_addresses(&translation));
                checks.follow(&health::check_targets(&translation));

                let probes = prober.results();
                let registered = view.clusters.get(&federation.cluster);
                health::ingress_hosts(
                    &translation,
                    Observations {
                        probes,
                        checks: checks.verdicts(),
                        links: &inputs.links,
                        registered,
                        previous: &previous,
                    },
                )
            }
            None => federation.registered_hosts(),
        };

        for (host, next) in &hosts {
            if previous
                .get(host)
                .is_none_or(|last| last.is_ready != next.is_ready)
            {
                tracing::info!(%host, is_ready = next.is_ready, "the readiness of a global host has changed");
            }
        }

        send_if_changed(&local, Arc::new(hosts));
        tokio::select! {
            Ok(()) = translations.changed() => {}
            () = federation.changed() => {}
            () = prober.changed() => {}
            () = checks.changed() => {}
            () = drain.wait() => return,
        }
    }
}
