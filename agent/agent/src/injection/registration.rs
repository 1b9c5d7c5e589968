//! Keeps the certificates of the webhook in their Secret and in the webhook configurations.

use std::time::SystemTime;

use agent_kubernetes::changes::Changes;
use agent_kubernetes::secrets::{SecretError, SecretStore, Versioned};
use agent_kubernetes::webhook_ca::{self, ConfigurationName};
use agent_kubernetes::write_errors::ErrorReporter;
use agent_kubernetes::{Client, RequestError};

use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::readiness::ReadinessGate;
use federation_kit::renewal::RenewalSchedule;
use federation_trust::{Lifetime, TrustError};
use futures::future::{OptionFuture, join_all, select_all};
use tokio::sync::watch;

use super::certificate::{CHECK_INTERVAL, Certificates, WebhookCertificate};

#[derive(Debug, thiserror::Error)]
enum RegistrationError {
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error(transparent)]
    Certificate(#[from] TrustError),
    #[error(transparent)]
    Configuration(#[from] RequestError),
}

/// The task, not started yet.
#[derive(Debug)]
pub struct Registration {
    /// The DNS name of the agent's Service.
    pub name: String,
    /// At least one.
    pub configurations: Vec<ConfigurationName>,
    /// Shares the certificates with other replicas. `None`: they are only in memory.
    pub secret: Option<SecretStore>,
    /// Receives the certificate to present.
    pub certificate: WebhookCertificate,
    /// Whether this replica leads.
    pub is_leader: watch::Receiver<bool>,
    /// Released when the webhook has a certificate.
    pub ready: Option<ReadinessGate>,
}

impl Registration {
    /// Runs until the drain.
    pub async fn run(mut self, client: Client, errors: ErrorReporter, drain: DrainWatcher) {
        let mut schedule = RenewalSchedule::default();
        let watch = |name: &ConfigurationName| webhook_ca::changes(&client, *name);
        let mut watches: Vec<Changes> = self.configurations.iter().map(watch).collect();
        let mut secret = self.secret.as_ref().map(SecretStore::changes);
        let mut stored = Versioned::default();

        let maintain = async {
            loop {
                let result = self.update(&client, &mut stored).await;
                errors.set(result.as_ref().err().map(|error| chain(error)));

                let newest = match result {
                    Ok(newest) => newest,
                    Err(error) => {
                        tracing::warn!(error = %chain(&error), "cannot configure the admission webhooks, retrying");
                        None
                    }
                };
                match newest {
                    Some(lifetime) => schedule.succeeded(lifetime),
                    None => schedule.failed(),
                }

                tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                () = schedule.due(newest) => {}
                _ = select_all(watches.iter_mut().map(|watch| Box::pin(watch.next()))) => {}
                                Some(()) = OptionFuture::from(secret.as_mut().map(Changes::next)) => {}
                                Ok(()) = self.is_leader.changed() => {}
                            }
            }
        };

        tokio::select! {
            () = maintain => {}
            () = drain.wait() => {}
        }
    }

    /// Returns the dates of the newest certificate.
    async fn update(
        &mut self,
        client: &Client,
        stored: &mut Versioned,
    ) -> Result<Option<Lifetime>, RegistrationError> {
        let certificates = loop {
            if let Some(secret) = &self.secret {
                *stored = secret.load_versioned().await?;
            }

            let certificates =
                Certificates::renewed(&stored.entries, &self.name, SystemTime::now())?;
            let entries = certificates.entries();

            match &self.secret {
                Some(secret) if entries != stored.entries => {
                    match secret.replace(stored, &entries).await {
                        Err(SecretError::Refused { status: 409, .. }) => continue,
                        result => result?,
                    }
                }
                _ => stored.entries = entries,
            }

            break certificates;
        };

        self.certificate.set(&certificates);
        let is_leader = *self.is_leader.borrow_and_update();
        let update = |current: &str| certificates.ca_bundle(current, is_leader);
        let names = self.configurations.clone().into_iter();
        let results = join_all(names.map(|name| webhook_ca::publish(client, name, &update))).await;

        // Also after an error: an operator may have deleted a configuration, and DNS must still
        // work.
        self.ready = None;
        results
            .into_iter()
            .try_for_each(|result| result.map(drop))?;
        Ok(certificates.newest())
    }
}
