//! Performs the actions that [`CaRotation`] requests, and publishes the trust configuration to the
//! rest of the agent.

mod task;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_kit::channel::send_if_changed;
use federation_kit::exit::chain;
use federation_model::rotation::{RotationTarget, Step};
use federation_model::{Bundle, CaId, Lifetime, TrustDomain};
use federation_trust::DomainCa;
use tokio::sync::watch;
use tokio::time::Instant;

use super::rotation::{Action, CaRotation, ClusterTrust};
use super::shared_key::SharedKeyCheck;
use super::source::CaSource;
use super::store::{self, CaError, CaPem, CaSlot, StoredCa};
use crate::storage::DataDir;

pub use task::CaReplication;

/// How often the configured CA files are checked and failed actions are retried.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A CA stays trusted for this time after its last certificate was replaced, so that pending
/// handshakes can finish. Equal to the handshake timeout of the gateways.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Manages the CA of the cluster's trust domain.
#[derive(Debug)]
pub struct CaManager {
    data: Arc<DataDir>,
    domain: TrustDomain,
    source: CaSource,
    rotation: CaRotation,
    trust: watch::Sender<Arc<ClusterTrust>>,
    problem: watch::Sender<Option<String>>,
    configured_lifetime: watch::Sender<Option<Lifetime>>,
    /// Since when no certificate of the removed CA is in use.
    retiring_since: Option<Instant>,
    /// A failed action is not repeated before.
    retry_at: Instant,
    /// What is wrong with the configured CA files.
    files_problem: Option<String>,
    /// Why the last action failed.
    action_problem: Option<String>,
    /// The new CA of an aborted rotation. After an aborted rotation, the agent retries only on
    /// operator request or restart.
    aborted: Option<CaId>,
    shared_key: SharedKeyCheck,
}

impl CaManager {
    /// Loads the CA from the data directory, or obtains one from `source` and stores it. If the
    /// configured files contain another CA than the data directory, a rotation replaces it later.
    /// `published` is the last known bundle in the federation. Blocking.
    ///
    /// # Errors
    /// If there is no usable CA.
    pub async fn open(
        data: Arc<DataDir>,
        domain: &TrustDomain,
        source: &CaSource,
        published: Option<&Bundle>,
    ) -> Result<Self, CaError> {
        let (current, next) = store::load(&data, domain)?;

        let current = match (current, source) {
            (Some(current), _) => current,
            (None, CaSource::Files { cert, key }) => {
                let missing = || CaError::Incomplete {
                    missing: cert.clone(),
                    present: key.clone(),
                };
                let ca = CaPem::read(cert, key)?
                    .ok_or_else(missing)?
                    .parse_unexpired(domain, cert)?;
                CaSlot::Current.store(&data, ca)?
            }
            (None, CaSource::SelfSigned) => {
                CaSlot::Current.store(&data, store::create(&data, domain)?)?
            }
            (None, CaSource::Command(command)) => {
                CaSlot::Current.store(&data, command.create_ca(domain).await?)?
            }
        };

        let mut rotation = CaRotation::new(current, next);
        let trust = watch::Sender::new(Arc::new(rotation.trust(published, unix_seconds())));

        Ok(Self {
            data,
            domain: domain.clone(),
            source: source.clone(),
            rotation,
            trust,
            problem: watch::Sender::new(None),
            configured_lifetime: watch::Sender::new(None),
            retiring_since: None,
            retry_at: Instant::now(),
            files_problem: None,
            action_problem: None,
            aborted: None,
            shared_key: SharedKeyCheck::default(),
        })
    }

    /// The present trust configuration.
    pub fn trust(&self) -> watch::Receiver<Arc<ClusterTrust>> {
        self.trust.subscribe()
    }

    /// Why the CA cannot be rotated; `None` if there is no problem.
    pub fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    /// The dates of the newest CA certificate; `None` if the agent has signed it itself.
    pub fn configured_lifetime(&self) -> watch::Receiver<Option<Lifetime>> {
        self.configured_lifetime.subscribe()
    }

    /// Extends the anchors that need it. Returns whether there was one.
    fn extend_anchors(&mut self) -> Result<bool, CaError> {
        let _lock = self.data.lock_identity();
        let CaRotation { current, next, .. } = &mut self.rotation;

        let mut is_extended = false;
        for (slot, stored) in [
            (CaSlot::Current, Some(current)),
            (CaSlot::Next, next.as_mut()),
        ] {
            if let Some(stored) = stored
                && let Some(extended) = slot.extend(&self.data, stored)?
            {
                *stored = extended;
                is_extended = true;
            }
        }

        if is_extended {
            self.data.identity_changed();
        }
        Ok(is_extended)
    }

    /// Performs the next action. Returns how long to wait if the action must be delayed. File
    /// access blocks here: the files are small and rarely written.
    async fn advance(&mut self, published: Option<&Bundle>, replace: bool) -> Option<Duration> {
        let progress = published.and_then(|published| published.rotation);
        if progress.is_none_or(|progress| progress.step != Step::Retiring) {
            self.retiring_since = None;
        }

        let action = self.rotation.next_action(progress, replace);
        if action != Action::None && Instant::now() < self.retry_at {
            return None;
        }

        let result = match action {
            Action::None => Ok(()),
            Action::ObtainNext => self
                .obtain_next()
                .await
                .map(|next| self.rotation.next = Some(next)),
            Action::Finish(target) => {
                let end = *self.retiring_since.get_or_insert_with(Instant::now) + HANDSHAKE_TIMEOUT;
                let remaining = end.saturating_duration_since(Instant::now());
                if !remaining.is_zero() {
                    return Some(remaining);
                }
                self.finish(target)
            }
        };

        if result.is_err() {
            self.retry_at = Instant::now() + CHECK_INTERVAL;
        }

        self.action_problem = result.err().map(|error| chain(&error).to_string());
        self.publish_problem();
        None
    }

    /// Logs and publishes a problem when it changes.
    fn publish_problem(&self) {
        let problem = self
            .action_problem
            .as_ref()
            .or(self.files_problem.as_ref())
            .cloned();

        if send_if_changed(&self.problem, problem.clone())
            && let Some(problem) = problem
        {
            tracing::error!(problem, "cannot rotate the CA of this cluster");
        }
    }

    /// Whether to start a rotation without an operator request: the configured files contain
    /// another CA, or two thirds of the lifetime of a CA from another source have passed.
    fn should_replace(&mut self) -> bool {
        let current = &self.rotation.current.ca;
        let CaSource::Files { cert, key } = &self.source else {
            let lifetime = current.lifetime();
            let age = i64::try_from(unix_seconds())
                .unwrap_or(i64::MAX)
                .saturating_sub(lifetime.not_before);
            return self.aborted.is_none()
                && age >= lifetime.not_after.saturating_sub(lifetime.not_before) / 3 * 2;
        };

        let (configured, problem) = match self.read_configured(cert, key) {
            Ok(ca) => (ca.map(|ca| ca.id()), None),
            Err(error) => (None, Some(chain(&error).to_string())),
        };
        let replace = configured.is_some_and(|id| id != current.id() && Some(id) != self.aborted);
        self.files_problem = problem;
        self.publish_problem();
        replace
    }

    /// Adopts a later certificate for the current key from the configured files, as cert-manager
    /// issues it with `rotationPolicy: Never`. All issued certificates stay valid, so it needs no
    /// rotation. Returns whether there was one.
    fn adopt_renewed_certificate(&mut self) -> Result<bool, CaError> {
        let (CaSource::Files { cert, key }, None) = (&self.source, &self.rotation.next) else {
            return Ok(false);
        };

        let current = &self.rotation.current.ca;
        let is_renewed = |ca: &DomainCa| {
            ca.id() == current.id() && ca.lifetime().not_after > current.lifetime().not_after
        };

        // `should_replace` reports invalid files.
        let Some(renewed) = self
            .read_configured(cert, key)
            .ok()
            .flatten()
            .filter(is_renewed)
        else {
            return Ok(false);
        };

        let _lock = self.data.lock_identity();
        self.rotation.current = CaSlot::Current.store(&self.data, renewed)?;
        tracing::info!(ca = %self.rotation.current.ca.id(), "adopted the renewed CA certificate");
        Ok(true)
    }

    fn read_configured(&self, cert: &Path, key: &Path) -> Result<Option<DomainCa>, CaError> {
        CaPem::read(cert, key)?
            .map(|pem| pem.parse(&self.domain, cert))
            .transpose()
    }

    /// Obtains another CA from the source and stores it as the next one.
    async fn obtain_next(&self) -> Result<StoredCa, CaError> {
        let current = self.rotation.current.ca.id();
        let next = match &self.source {
            CaSource::SelfSigned => store::create(&self.data, &self.domain)?,
            CaSource::Command(command) => command.create_ca(&self.domain).await?,
            CaSource::Files { cert, key } => CaPem::read(cert, key)?
                .map(|pem| pem.parse_unexpired(&self.domain, cert))
                .transpose()?
                .filter(|configured| configured.id() != current)
                .ok_or_else(|| CaError::NotReplaced(cert.clone()))?,
        };

        tracing::info!(ca = %next.id(), "starting a CA rotation");
        let _lock = self.data.lock_identity();
        CaSlot::Next.store(&self.data, next)
    }

    /// Removes the CA that is no longer in use.
    fn finish(&mut self, target: RotationTarget) -> Result<(), CaError> {
        let Some(next) = self.rotation.next.clone() else {
            return Ok(());
        };

        let _lock = self.data.lock_identity();
        let remaining = match target {
            RotationTarget::New => store::promote(&self.data, &next)?,
            RotationTarget::Old => {
                CaSlot::Next.clear(&self.data)?;
                self.aborted = Some(next.ca.id());
                self.rotation.current.clone()
            }
        };

        tracing::info!(ca = %remaining.ca.id(), ?target, "finished the CA rotation");
        self.rotation.finish(remaining);
        Ok(())
    }
}

fn unix_seconds() -> u64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests;
