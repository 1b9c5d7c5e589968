//! What the agent does for sidecars on Kubernetes: their CA certificates, and the webhook that
//! adds them to pods.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use agent_inject::{SETTINGS_FILE, Settings, bootstrap};
use agent_kubernetes::pod_events::{self, PodWithoutSidecar};
use agent_kubernetes::{Client, missing_sidecars, webhook_ca};
use agent_plan::SourceState;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_model::Namespace;
use futures::future::join_all;
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, watch};

use super::ingress::IngressTask;
use super::mesh::{MeshChannels, Translations, next};
use crate::config::{Config, KubernetesConfig, SidecarConfig};
use crate::injection::InjectionServer;
use crate::injection::certificate::{RENEWAL, WebhookCertificate};

/// The Service of the agent, in its namespace.
const SERVICE: &str = "isthmus-agent";
/// The configurations of the webhooks.
const WEBHOOKS: [&str; 2] =
    ["mutatingwebhookconfigurations/isthmus-sidecars", "validatingwebhookconfigurations/isthmus-validation"];
/// How often the webhook's certificate is checked in the API server.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Maximum number of Events that wait for the API server. More are dropped.
const MAX_EVENTS: usize = 64;

/// The tasks, not started yet.
#[derive(Debug)]
pub(super) struct SidecarTasks {
    translations: Translations,
    /// Namespaces with sidecars or ingress gateways.
    namespaces: watch::Sender<BTreeSet<Namespace>>,
    /// The namespace of the agent.
    system: Namespace,
    webhook: InjectionServer,
    settings: Settings,
    certificate: WebhookCertificate,
    without_sidecar: mpsc::Receiver<PodWithoutSidecar>,
    ingress: Option<IngressTask>,
}

impl SidecarTasks {
    /// Binds the webhook.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub(super) async fn bind(
        config: &Config,
        kubernetes: &KubernetesConfig,
        sidecars: &SidecarConfig,
        source: watch::Receiver<Arc<SourceState>>,
        mesh: &MeshChannels,
        registry: &mut Registry,
    ) -> Result<Self, Failure> {
        let service = format!("{SERVICE}.{}.svc", kubernetes.namespace);
        let certificate = WebhookCertificate::create(&service).or_exit(Exit::Internal)?;
        let ca_config_map = kubernetes.control.as_ref().map(|control| control.ca_config_map.clone());
        let settings = Settings {
            cluster: config.cluster.clone(),
            trust_domain: config.trust_domain.clone(),
            agent: format!("{service}:15012"),
            ca_config_map: ca_config_map.unwrap_or_default(),
            proxy_image: sidecars.proxy_image.clone(),
            capture_image: sidecars.capture_image.clone(),
            istio_annotations: sidecars.istio_annotations,
        };
        let (report, without_sidecar) = mpsc::channel(MAX_EVENTS);
        let webhook =
            InjectionServer::bind(sidecars.webhook, certificate.clone(), settings.clone(), report, registry);
        let webhook = webhook.await?;
        let ingress = sidecars.ingress.clone().map(|exposure| IngressTask {
            source,
            translations: mesh.translations.clone(),
            inputs: mesh.ingress.clone(),
            settings: settings.clone(),
            exposure,
        });
        Ok(Self {
            system: kubernetes.namespace.clone(),
            translations: mesh.translations.clone(),
            namespaces: watch::Sender::default(),
            webhook,
            settings,
            certificate,
            without_sidecar,
            ingress,
        })
    }

    /// The namespaces that need the CA certificates.
    pub(super) fn namespaces(&self) -> watch::Receiver<BTreeSet<Namespace>> {
        self.namespaces.subscribe()
    }

    /// What `isthmus inject` needs.
    pub(super) fn settings(&self) -> Settings {
        self.settings.clone()
    }

    pub(super) fn start(self, client: Client, missing: watch::Sender<BTreeSet<String>>, process: &Process) {
        let (tasks, drain) = (&process.tasks, &process.drain);
        let search =
            missing_sidecars::run(client.clone(), self.settings, self.system, missing, drain.clone());
        tasks.spawn("pods without sidecar", search);
        if let Some(ingress) = self.ingress {
            ingress.start(client.clone(), process);
        }
        tasks.spawn(
            "namespaces with proxies",
            follow_namespaces(self.translations, self.namespaces, drain.clone()),
        );
        tasks.spawn_fallible("injection", self.webhook.run(client.clone(), drain.clone()));
        tasks.spawn("sidecar events", pod_events::run(client.clone(), self.without_sidecar));
        tasks.spawn("webhook certificate", maintain_certificate(client, self.certificate, drain.clone()));
    }
}

async fn follow_namespaces(
    mut translations: Translations,
    namespaces: watch::Sender<BTreeSet<Namespace>>,
    drain: DrainWatcher,
) {
    while let Some(translation) = next(&mut translations, &drain).await {
        let of_gateways = translation.ingresses.gateways.keys().filter_map(|key| key.namespace.parse().ok());
        let all =
            translation.mesh.pods.values().map(|pod| pod.namespace.clone()).chain(of_gateways).collect();
        send_if_changed(&namespaces, all);
    }
}

/// Tells the API server the webhook's certificate, and replaces it before it expires.
async fn maintain_certificate(client: Client, certificate: WebhookCertificate, drain: DrainWatcher) {
    let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(60));
    let mut renew_at = tokio::time::Instant::now() + RENEWAL;
    // The API server trusts the next certificate before it is used.
    let mut next = None;
    loop {
        if next.is_none() && tokio::time::Instant::now() >= renew_at {
            next = certificate
                .next()
                .inspect_err(
                    |error| tracing::error!(error = %chain(error), "cannot renew the webhook's certificate"),
                )
                .ok();
        }
        let next_pem = next.as_ref().map_or("", |next: &federation_trust::self_signed::SelfSigned| &next.pem);
        let bundle = BASE64_STANDARD.encode(certificate.pem() + next_pem);
        let results = join_all(WEBHOOKS.map(|name| webhook_ca::publish(&client, name, &bundle))).await;
        let wait = match results
            .into_iter()
            .try_fold(false, |any, result| result.map(|written| any || written))
        {
            Ok(written) => {
                backoff.reset();
                if let Some(next) = next.take_if(|_| !written) {
                    certificate.replace(next);
                    renew_at = tokio::time::Instant::now() + RENEWAL;
                }
                CHECK_INTERVAL
            }
            Err(error) => {
                tracing::warn!(error = %chain(&error), "cannot configure the admission webhooks, retrying");
                backoff.next_delay()
            }
        };
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = drain.wait() => return,
        }
    }
}

/// The files in the ConfigMap with the CA certificates: what sidecars and `isthmus inject` need.
pub(super) fn config_map_files(pem: String, settings: Option<&Settings>) -> Vec<(&'static str, String)> {
    let settings = settings.and_then(|settings| serde_json::to_string(settings).ok());
    let settings = settings.map(|settings| (SETTINGS_FILE, settings));
    std::iter::once(("ca.pem", pem)).chain(bootstrap::secret_files()).chain(settings).collect()
}
