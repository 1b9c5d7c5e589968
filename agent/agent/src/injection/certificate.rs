//! The certificates of the webhook. The API server is configured with them, so they need no CA.
//!
//! All replicas read the same certificates, and choose by the clock alone. So a renewal needs no
//! leader.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use agent_kubernetes::secrets::Entries;
use federation_trust::lifetime::{system_time, unix_seconds};
use federation_trust::self_signed::SelfSigned;
use federation_trust::{Lifetime, TrustError};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

const LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// The age at which a certificate gets a successor.
const RENEWAL: Duration = Duration::from_secs(30 * 86_400);
/// The age at which it replaces its predecessor. All API servers trust it by then.
const ACTIVATION: Duration = Duration::from_secs(3_600);

/// How often the certificates are checked for the next step of their overlap.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Three are valid at a time. The fourth place lets a replica with a wrong clock add a certificate
/// without removing one that the others need.
const MAX_CERTIFICATES: usize = 4;

/// The stored certificates, the oldest first.
#[derive(Debug)]
pub struct Certificates {
    all: Vec<SelfSigned>,
    now: SystemTime,
}

impl Certificates {
    /// Reads the certificates. Adds one for the DNS name `name` if a renewal is due.
    ///
    /// # Errors
    /// If no key can be created.
    pub fn renewed(stored: &Entries, name: &str, now: SystemTime) -> Result<Self, TrustError> {
        let read = |(file, certificate): (&String, &[u8])| {
            let key = stored.get(&format!("{}.key", file.strip_suffix(".crt")?))?;
            SelfSigned::from_pem(str::from_utf8(certificate).ok()?, str::from_utf8(key).ok()?).ok()
        };

        let all = stored
            .iter()
            .filter_map(|(file, content)| read((file, content)));
        let mut certificates = Self {
            all: all.collect(),
            now,
        };

        if certificates.valid().all(|it| age(it, now) >= RENEWAL) {
            let lifetime = Lifetime::starting_at(now, LIFETIME);
            certificates.all.push(SelfSigned::create(name, lifetime)?);
        }

        // The number removes certificates, and not the date, which can be wrong.
        let distance = |it: &SelfSigned| it.lifetime.not_before.abs_diff(unix_seconds(now));
        certificates.all.sort_by_key(distance);
        certificates.all.truncate(MAX_CERTIFICATES);
        certificates.all.sort_by_key(|it| it.lifetime.not_after);

        Ok(certificates)
    }

    /// The certificates that are valid now, and until the next check.
    fn valid(&self) -> impl DoubleEndedIterator<Item = &SelfSigned> {
        let times = [self.now, self.now + 2 * CHECK_INTERVAL].map(unix_seconds);
        self.all
            .iter()
            .filter(move |it| times.iter().all(|time| it.lifetime.contains(*time)))
    }

    /// The dates of the newest valid certificate.
    pub fn newest(&self) -> Option<Lifetime> {
        self.valid().next_back().map(|it| it.lifetime)
    }

    /// The content of the Secret.
    pub fn entries(&self) -> Entries {
        let files = |certificate: &SelfSigned| {
            let name = certificate.lifetime.not_after;
            let key = certificate.key_pem().as_bytes().to_vec();
            [
                (
                    format!("{name}.crt"),
                    certificate.pem.clone().into_bytes().into(),
                ),
                (format!("{name}.key"), key.into()),
            ]
        };

        self.all.iter().flat_map(files).collect()
    }

    /// The certificate to present.
    pub fn active(&self) -> Option<&SelfSigned> {
        self.valid()
            .rfind(|certificate| age(certificate, self.now) >= ACTIVATION)
            .or_else(|| self.valid().next())
    }

    /// The next `caBundle` of a webhook. Only the leader removes certificates, so a follower with
    /// an outdated copy of the Secret removes none that is in use.
    pub fn ca_bundle(&self, current: &str, is_leader: bool) -> String {
        let kept = if is_leader { "" } else { current };
        let missing = self
            .all
            .iter()
            .map(|certificate| certificate.pem.as_str())
            .filter(|pem| !kept.contains(pem));
        std::iter::once(kept).chain(missing).collect()
    }
}

fn age(certificate: &SelfSigned, now: SystemTime) -> Duration {
    (now + LIFETIME)
        .duration_since(system_time(certificate.lifetime.not_after))
        .unwrap_or_default()
}

/// The certificate that the server presents. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct WebhookCertificate(Arc<RwLock<Option<SelfSigned>>>);

impl WebhookCertificate {
    /// Uses the active certificate for new connections.
    pub fn set(&self, certificates: &Certificates) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = certificates.active().cloned();
    }

    /// The dates of the presented certificate.
    pub fn lifetime(&self) -> Option<Lifetime> {
        let active = self.0.read().unwrap_or_else(PoisonError::into_inner);
        active.as_ref().map(|active| active.lifetime)
    }
}

impl ResolvesServerCert for WebhookCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let active = self.0.read().unwrap_or_else(PoisonError::into_inner);
        active.as_ref().map(|active| Arc::clone(&active.key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_certificate_is_trusted_before_it_is_presented() {
        let start = SystemTime::now();
        let after = |stored: &Certificates, time| {
            Certificates::renewed(&stored.entries(), "agent", start + time).unwrap()
        };

        let active = |certificates: &Certificates| certificates.active().unwrap().pem.clone();
        let first = Certificates::renewed(&Entries::new(), "agent", start).unwrap();
        assert_eq!(
            after(&first, RENEWAL - ACTIVATION).entries(),
            first.entries()
        );

        let both = after(&first, RENEWAL);
        assert_eq!((both.all.len(), active(&both)), (2, active(&first)));

        let next = active(&after(&both, RENEWAL + ACTIVATION));
        assert_eq!(both.ca_bundle("", true), active(&first) + &next);
    }

    #[test]
    fn wrong_clock_adds_a_certificate_and_removes_none() {
        let start = SystemTime::now();
        let at = |stored: &Certificates, now| {
            Certificates::renewed(&stored.entries(), "agent", now).unwrap()
        };
        let first = Certificates::renewed(&Entries::new(), "agent", start).unwrap();

        for wrong_time in [start + 4 * LIFETIME, start - 4 * LIFETIME] {
            let wrong = at(&first, wrong_time);
            assert!(
                wrong
                    .active()
                    .unwrap()
                    .lifetime
                    .contains(unix_seconds(wrong_time))
            );

            let corrected = at(&wrong, start);
            assert_eq!(corrected.active().unwrap().pem, first.all[0].pem);
            assert_eq!(
                corrected.entries(),
                wrong.entries(),
                "replicas with different clocks agree"
            );
        }
    }

    #[test]
    fn number_of_certificates_is_bounded() {
        let start = SystemTime::now();
        let mut certificates = Certificates::renewed(&Entries::new(), "agent", start).unwrap();

        for month in 1..12 {
            certificates =
                Certificates::renewed(&certificates.entries(), "agent", start + month * RENEWAL)
                    .unwrap();
        }
        assert_eq!(certificates.all.len(), MAX_CERTIFICATES);
    }

    #[test]
    fn only_the_leader_removes_other_certificates() {
        let own = Certificates::renewed(&Entries::new(), "agent", SystemTime::now()).unwrap();
        let both = own.ca_bundle("other\n", false);
        assert_eq!(both, format!("other\n{}", own.all[0].pem));
        assert_eq!(
            (own.ca_bundle(&both, false), own.ca_bundle(&both, true)),
            (both, own.all[0].pem.clone())
        );
    }
}
