//! The certificates of the webhook. The API server is configured with them, so they need no CA.
//!
//! All replicas read the same certificates, and choose by the clock alone. So a renewal needs no
//! leader.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use agent_kubernetes::secrets::Entries;
use federation_trust::lifetime::system_time;
use federation_trust::self_signed::SelfSigned;
use federation_trust::{Lifetime, TrustError};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

const LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// The age at which a certificate gets a successor.
const RENEWAL: Duration = Duration::from_secs(30 * 86_400);
/// The age at which it replaces its predecessor. All API servers trust it by then.
const ACTIVATION: Duration = Duration::from_secs(3_600);

/// The valid certificates, the oldest first.
#[derive(Debug)]
pub struct Certificates {
    all: Vec<SelfSigned>,
    now: SystemTime,
}

impl Certificates {
    /// Reads the certificates that are valid at `now`. Adds one for the DNS name `name` if a
    /// renewal is due.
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
        let mut all: Vec<_> = all
            .filter(|certificate| age(certificate, now) < LIFETIME)
            .collect();
        all.sort_by_key(|certificate| certificate.lifetime.not_after);

        if all.last().is_none_or(|newest| age(newest, now) >= RENEWAL) {
            all.push(SelfSigned::create(
                name,
                Lifetime::starting_at(now, LIFETIME),
            )?);
        }

        Ok(Self { all, now })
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
        self.all
            .iter()
            .rfind(|certificate| age(certificate, self.now) >= ACTIVATION)
            .or_else(|| self.all.first())
    }

    /// The next `caBundle` of a webhook. Only the leader removes certificates: while none leads, an
    /// agent of an earlier release may serve with its own.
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
pub struct WebhookCertificate(Arc<RwLock<Option<Arc<CertifiedKey>>>>);

impl WebhookCertificate {
    /// Uses the active certificate for new connections.
    pub fn set(&self, certificates: &Certificates) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) =
            certificates.active().map(|active| Arc::clone(&active.key));
    }
}

impl ResolvesServerCert for WebhookCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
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
        assert_eq!(
            after(&both, LIFETIME * 2).all.len(),
            1,
            "expired certificates are replaced at once"
        );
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
