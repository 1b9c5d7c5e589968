//! The admission webhooks of an agent on Kubernetes. Resources are also validated without sidecars.

use agent_kubernetes::permissions::WEBHOOK_SECRET;
use agent_kubernetes::webhook_ca::{MUTATING, VALIDATING};
use federation_kit::daemon::Process;
use federation_kit::exit::Failure;
use prometheus_client::registry::Registry;

use crate::api_server::ApiServer;
use crate::config::Config;
use crate::injection::certificate::WebhookCertificate;
use crate::injection::registration::Registration;
use crate::injection::server::{Injector, WebhookServer};
use crate::injection::validation::Validator;
use crate::label_state::LabelState;
use crate::replicas::leadership::Leadership;

/// The tasks, not started yet.
#[derive(Debug)]
pub(crate) struct WebhookTasks {
    server: WebhookServer,
    pub(crate) certificate: WebhookCertificate,
    /// The DNS name of the agent's Service.
    service: String,
    has_replicas: bool,
    has_sidecars: bool,
}

impl WebhookTasks {
    /// `None` if the webhooks have no address.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub(crate) async fn bind(
        config: &Config,
        injector: Option<Injector>,
        labels: LabelState,
        registry: &mut Registry,
    ) -> Result<Option<Self>, Failure> {
        let Some(kubernetes) = config.kubernetes() else {
            return Ok(None);
        };
        let Some(address) = kubernetes.webhook_address() else {
            return Ok(None);
        };

        let validator = Validator {
            cluster_domain: config.cluster_domain.clone(),
            trust_domain: config.trust_domain.clone(),
            labels,
        };
        let certificate = WebhookCertificate::default();
        let has_sidecars = injector.is_some();
        let server =
            WebhookServer::bind(address, certificate.clone(), injector, validator, registry)
                .await?;

        Ok(Some(Self {
            server,
            certificate,
            service: kubernetes.agent_service(),
            has_replicas: kubernetes.replica.is_some(),
            has_sidecars,
        }))
    }

    pub(crate) fn start(self, api: &ApiServer, leadership: &Leadership, process: &Process) {
        let Process { tasks, drain, .. } = process;
        tasks.spawn_fallible("webhooks", self.server.run(api.client(), drain.clone()));

        let mut configurations = vec![VALIDATING];
        if self.has_sidecars {
            configurations.push(MUTATING);
        }

        // The API server ignores a failed validation, but creates no pod without its sidecar.
        let is_required = self.has_replicas && self.has_sidecars;
        let registration = Registration {
            name: self.service,
            configurations,
            secret: self.has_replicas.then(|| api.secret(WEBHOOK_SECRET)),
            certificate: self.certificate,
            is_leader: leadership.writes.subscribe(),
            ready: is_required.then(|| process.readiness.register("certificate of the webhook")),
        };

        let errors = api.write_errors.reporter("configuration of the webhooks");
        tasks.spawn(
            "webhook certificate",
            registration.run(api.client(), errors, drain.clone()),
        );
    }
}
