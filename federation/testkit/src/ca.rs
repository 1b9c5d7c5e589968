//! The CA of a trust domain, as an agent creates it. [`crate::certificates`] has invalid ones.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_model::{Bundle, TrustDomain};
use federation_trust::{
    BundleSet, CertificateIssuer, DomainCa, Identity, Lifetime, LocalCa, SharedBundles,
};

const DAY: Duration = Duration::from_secs(86_400);

pub fn trust_domain(cluster: &str) -> TrustDomain {
    format!("{cluster}.lab").parse().unwrap()
}

/// A CA that is valid for a day. Its certificates are valid for an hour.
#[derive(Clone)]
pub struct Ca(pub Arc<DomainCa>);

impl Ca {
    /// Creates the CA of a cluster's [`trust_domain`].
    pub fn new(cluster: &str) -> Self {
        Self::for_domain(trust_domain(cluster).as_str())
    }

    pub fn for_domain(domain: &str) -> Self {
        let lifetime = Lifetime::starting_at(SystemTime::now(), DAY);
        let ca = DomainCa::create(&domain.parse().unwrap(), lifetime).unwrap();
        Self(Arc::new(ca))
    }

    pub fn issuer(&self) -> Arc<LocalCa> {
        Arc::new(LocalCa::new(
            Arc::clone(&self.0),
            Duration::from_secs(3_600),
        ))
    }

    pub fn identity(&self, id: &str) -> Identity {
        self.issuer().issue_identity(&id.parse().unwrap()).unwrap()
    }

    pub fn bundle(&self) -> Bundle {
        Bundle::new(
            self.0.domain().clone(),
            vec![self.0.ca_certificate()],
            1,
            60,
        )
    }
}

pub fn bundles<'a>(cas: impl IntoIterator<Item = &'a Ca>) -> SharedBundles {
    let bundles: Vec<Bundle> = cas.into_iter().map(Ca::bundle).collect();
    SharedBundles::new(BundleSet::from_bundles(&bundles).0)
}
