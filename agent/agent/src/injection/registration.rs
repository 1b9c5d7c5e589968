//! Keeps the certificates of the webhook in their Secret and in the webhook configurations.

use std::time::{Duration, SystemTime};

use agent_kubernetes::changes::Changes;
use agent_kubernetes::secrets::{SecretError, SecretStore, Versioned};
use agent_kubernetes::webhook_ca::{self, CONFIGURATIONS};
use agent_kubernetes::write_errors::ErrorReporter;
use agent_kubernetes::{Client, RequestError};
use federation_kit::backoff::Backoff;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::readiness::ReadinessGate;
use federation_trust::TrustError;
use futures::future::{OptionFuture, join_all};
use tokio::sync::watch;

use super::certificate::{Certificates, WebhookCertificate};

/// How often the age of the certificates is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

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
        let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(30));
        let [mut mutating, mut validating] =
            CONFIGURATIONS.map(|name| webhook_ca::changes(&client, name));
        let mut secret = self.secret.as_ref().map(SecretStore::changes);
        let mut stored = Versioned::default();

        let maintain = async {
            loop {
                let result = self.update(&client, &mut stored).await;
                errors.set(result.as_ref().err().map(|error| chain(error)));

                let wait = match result {
                    Ok(()) => {
                        backoff.reset();
                        CHECK_INTERVAL
                    }
                    Err(error) => {
                        tracing::warn!(error = %chain(&error), "cannot configure the admission webhooks, retrying");
                        backoff.next_delay()
                    }
                };

                tokio::select! {
                    () = tokio::time::sleep(wait) => {}
                    () = mutating.next() => {}
                    () = validating.next() => {}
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

    async fn update(
        &mut self,
        client: &Client,
        stored: &mut Versioned,
    ) -> Result<(), RegistrationError> {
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
        let results =
            join_all(CONFIGURATIONS.map(|name| webhook_ca::publish(client, name, &update))).await;

        // Also after an error: an operator may have deleted a configuration, and DNS must still
        // work.
        self.ready = None;
        Ok(results
            .into_iter()
            .try_for_each(|result| result.map(drop))?)
    }
}
