//! Requests a certificate from the agent and renews it after half of its lifetime.

use std::time::{Duration, SystemTime};

use federation_kit::backoff::Backoff;
use federation_kit::files::FileError;
use federation_model::CaId;
use federation_model::spiffe_id::SpiffeId;
use federation_model::trust_domain::TrustDomain;
use federation_trust::{BundleSet, Identity, PeerError, PrivateKey, SharedBundles, TrustError};
use rustls_pki_types::{CertificateDer, UnixTime};
use tokio::time::Instant;

/// Timeout of a certificate request.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum length of the issued certificate chain.
const MAX_CHAIN: usize = 8;
/// Minimum and maximum delay after a failed attempt.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(30));
/// Maximum interval between two checks, because a sleep does not notice changes of the system
/// clock.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Why the certificate could not be renewed.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    /// The key, the request or the issued chain is invalid.
    #[error("certificate is invalid")]
    Trust(#[from] TrustError),
    /// The agent did not issue a certificate.
    #[error("the agent did not issue a certificate ({}): {}", .0.code(), .0.message())]
    Agent(tonic::Status),
    /// The issued chain is too long.
    #[error("the agent issued a chain of {0} certificates; at most {MAX_CHAIN} are allowed")]
    TooMany(usize),
    /// The certificate has another SPIFFE id.
    #[error("certificate is for {0}, not for {1}")]
    WrongId(SpiffeId, SpiffeId),
    /// No CA in our own bundle signed it, so peers would reject it.
    #[error("peers would reject the certificate")]
    NotTrusted(#[source] PeerError),
    /// It was signed by a CA that is being rotated out.
    #[error("the agent signed with a CA that is being replaced")]
    ReplacedCa,
    /// It could not be written to disk.
    #[error("cannot store the certificate")]
    Store(#[from] FileError),
}

/// Schedules certificate renewals.
#[derive(Debug)]
pub struct RenewalSchedule {
    backoff: Backoff,
    /// Earliest next attempt after a failure.
    not_before: Option<Instant>,
    /// Random value from 0 to 1, so that proxies do not renew at the same time.
    jitter: f64,
}

impl RenewalSchedule {
    /// Creates a schedule without failures.
    pub fn new() -> Self {
        Self {
            backoff: Backoff::new(RETRY_DELAY.0, RETRY_DELAY.1),
            not_before: None,
            jitter: rand::random(),
        }
    }

    /// Records a successful renewal.
    pub fn succeeded(&mut self) {
        self.backoff.reset();
        self.not_before = None;
        self.jitter = rand::random();
    }

    /// Records a failed attempt.
    pub fn failed(&mut self) {
        self.not_before = Some(Instant::now() + self.backoff.next_delay());
    }

    /// When to check the certificate again.
    pub fn next(&self, identity: Option<&Identity>, id: &SpiffeId) -> Instant {
        let wait = self.wait(identity, id, SystemTime::now());
        let due = Instant::now() + wait.min(MAX_CHECK_INTERVAL);
        self.not_before.map_or(due, |earliest| due.max(earliest))
    }

    /// Whether to renew now.
    pub fn is_due(&self, identity: Option<&Identity>, id: &SpiffeId) -> bool {
        self.not_before
            .is_none_or(|earliest| earliest <= Instant::now())
            && self.wait(identity, id, SystemTime::now()).is_zero()
    }

    fn wait(&self, identity: Option<&Identity>, id: &SpiffeId, now: SystemTime) -> Duration {
        let Some(identity) = identity.filter(|identity| identity.id() == id) else {
            return Duration::ZERO;
        };

        let half = identity
            .not_after()
            .duration_since(identity.renew_at())
            .unwrap_or_default();
        let due = identity.renew_at() + half.mul_f64(self.jitter / 10.0);
        due.duration_since(now).unwrap_or_default()
    }
}

impl Default for RenewalSchedule {
    fn default() -> Self {
        Self::new()
    }
}

/// Generates a key, which never leaves the process. `sign` exchanges its certificate request for a
/// chain.
pub async fn issue<F: Future<Output = Result<Vec<Vec<u8>>, tonic::Status>>>(
    id: &SpiffeId,
    bundles: &SharedBundles,
    sign: impl FnOnce(Vec<u8>) -> F,
) -> Result<Identity, RenewalError> {
    let key = PrivateKey::generate()?;
    let timed_out = |_| {
        Err(tonic::Status::deadline_exceeded(
            "the agent did not respond in time",
        ))
    };

    let chain = tokio::time::timeout(ISSUE_TIMEOUT, sign(key.csr()?.0)).await;
    let chain = chain
        .unwrap_or_else(timed_out)
        .map_err(RenewalError::Agent)?;
    if chain.len() > MAX_CHAIN {
        return Err(RenewalError::TooMany(chain.len()));
    }

    let identity = Identity::new(chain.into_iter().map(CertificateDer::from).collect(), &key)?;
    if identity.id() != id {
        return Err(RenewalError::WrongId(identity.id().clone(), id.clone()));
    }

    let bundles = bundles.load();
    let domain = id.trust_domain();

    // A new cluster may have a gateway before its own bundle is distributed.
    if bundles.get(domain).is_some() {
        let ca_id = signer(&identity, &bundles).map_err(RenewalError::NotTrusted)?;
        if !is_signing_ca(ca_id, &bundles, domain) {
            return Err(RenewalError::ReplacedCa);
        }
    }

    Ok(identity)
}

/// Whether a certificate can stay in use. One of a CA that no longer signs must be replaced at
/// once.
pub fn is_current(identity: &Identity, bundles: &BundleSet) -> bool {
    let domain = identity.id().trust_domain();
    bundles.get(domain).is_none()
        || signer(identity, bundles).is_ok_and(|ca_id| is_signing_ca(ca_id, bundles, domain))
}

/// Returns the CA that signed our certificate.
///
/// # Errors
/// When peers would reject the certificate.
pub fn signer(identity: &Identity, bundles: &BundleSet) -> Result<CaId, PeerError> {
    identity
        .verify(bundles, UnixTime::now())
        .map(|peer| peer.ca_id)
}

/// Whether this CA currently signs for the trust domain. Certificates of other trusted CAs must be
/// replaced, because their CA is being rotated out.
fn is_signing_ca(ca_id: CaId, bundles: &BundleSet, domain: &TrustDomain) -> bool {
    bundles
        .get(domain)
        .and_then(<[_]>::first)
        .is_some_and(|first| first.id() == ca_id)
}

#[cfg(test)]
mod tests {
    use federation_trust::{DomainCa, Lifetime, csr, infra};

    use super::*;

    const LIFETIME: Duration = Duration::from_secs(3_600);

    #[test]
    fn certificate_is_renewed_after_half_of_lifetime() {
        let now = SystemTime::now();
        let domain: TrustDomain = "east.lab".parse().unwrap();
        let ca = DomainCa::create(&domain, Lifetime::starting_at(now, 24 * LIFETIME)).unwrap();
        let key = PrivateKey::generate().unwrap();
        let request = csr::verify_csr(&key.csr().unwrap().0).unwrap();
        let chain = ca.issue(
            &request,
            &infra::gateway_id(&domain),
            Lifetime::starting_at(now, LIFETIME),
        );
        let identity = Identity::new(chain.unwrap(), &key).unwrap();

        let started = identity.not_after() - LIFETIME;
        for jitter in [0.0, 0.5, 1.0] {
            let schedule = RenewalSchedule {
                jitter,
                ..RenewalSchedule::new()
            };

            let wait = |id, after: f64| {
                schedule.wait(
                    id,
                    &infra::gateway_id(&domain),
                    started + LIFETIME.mul_f64(after),
                )
            };

            assert!(!wait(Some(&identity), 0.0).is_zero());
            assert!(!wait(Some(&identity), 0.49).is_zero(), "renewed too early");

            // The jitter is at most a tenth of half the lifetime.
            assert!(wait(Some(&identity), 0.551).is_zero(), "renewed too late");
            assert!(wait(None, 0.0).is_zero());

            let other_domain = "west.lab".parse().unwrap();
            assert!(
                schedule
                    .wait(Some(&identity), &infra::gateway_id(&other_domain), started)
                    .is_zero(),
                "certificate of another cluster"
            );
        }
    }
}
