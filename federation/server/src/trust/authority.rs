//! The clusterset CA at one time. Each server extends it by itself, and only in memory: the result
//! follows from the configured certificate and the time.

use std::time::SystemTime;

use federation_model::Bundle;
use federation_model::bundle::CaCertificate;
use federation_trust::{DomainCa, TrustError};

/// `spiffe_refresh_hint` of the clusterset's bundle, in seconds.
const REFRESH_HINT: u32 = 300;

pub(super) struct Authority {
    pub(super) ca: DomainCa,
    /// The extended certificate if there is one, the configured certificate, which join tokens
    /// name, and then `trusted`.
    pub(super) bundle: Bundle,
    /// The CAs that are trusted but do not sign.
    trusted: Vec<CaCertificate>,
}

impl Authority {
    pub(super) fn new(
        ca: &DomainCa,
        mut trusted: Vec<CaCertificate>,
        now: SystemTime,
    ) -> Result<Self, TrustError> {
        let configured = ca.ca_certificate();
        trusted.retain(|other| *other != configured);

        let mut ca = ca.clone();
        let mut authorities = Vec::new();
        if ca.needs_extension(now) {
            let anchor = ca.anchor(now)?;
            ca = ca.with_anchor(&anchor)?;
            authorities.push(CaCertificate(anchor.to_vec()));
        }
        authorities.push(configured);
        authorities.extend(trusted.iter().cloned());

        // The time of the last extension is the same on all servers, and a new CA has a later one.
        let extended_at = ca.signing_lifetime().not_after - ca.lifetime().length();
        let sequence = u64::try_from(extended_at).unwrap_or(1);

        Ok(Self {
            bundle: Bundle::new(ca.domain().clone(), authorities, sequence, REFRESH_HINT),
            ca,
            trusted,
        })
    }

    /// `None` if it needs no extension at `now`.
    pub(super) fn extended(&self, now: SystemTime) -> Result<Option<Self>, TrustError> {
        if !self.ca.needs_extension(now) {
            return Ok(None);
        }
        Self::new(&self.ca, self.trusted.clone(), now).map(Some)
    }
}
