//! Withdraws the CAs of a trust domain from an Envoy.
//!
//! Envoy ignores the removal of a secret, and keeps trusting its CAs. So a requested trust domain
//! without a valid CA gets a secret that accepts no certificate. A new cluster also does not wait
//! for that secret, and can use its other endpoints.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use agent_data_plane::Trust;
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3::Secret;
use federation_model::TrustDomain;

use crate::common::secret;
use crate::resource::{Resource, ResourceSet, ResourceType, Snapshot};

/// Maximum number of trust domains of one stream. Envoy chooses the names, and each unknown name
/// costs a CA certificate.
const MAX_DOMAINS: usize = 2_048;

/// The trust domains whose bundles one Envoy has requested on its stream.
#[derive(Debug, Default)]
pub(super) struct RequestedBundles {
    domains: BTreeSet<TrustDomain>,
    /// The bundles in the last snapshot.
    available: ResourceSet,
}

impl RequestedBundles {
    /// Records requested secrets. Returns whether the last snapshot lacks one of them.
    pub(super) fn request(&mut self, secrets: &[String]) -> bool {
        let mut is_incomplete = false;
        for name in secrets {
            if self.domains.len() < MAX_DOMAINS
                && let Some(domain) = secret::trust_domain(name)
                && self.domains.insert(domain)
            {
                is_incomplete |= !self.available.contains_key(name);
            }
        }

        is_incomplete
    }

    /// Adds a secret for each requested trust domain that has no bundle.
    pub(super) fn complete(&mut self, trust: &Trust, snapshot: &mut Snapshot) {
        self.available = snapshot
            .resources(ResourceType::Secret)
            .shared_set()
            .clone();

        let names = self.domains.iter().map(secret::bundle_name);
        let missing = names.filter(|name| !self.available.contains_key(name));
        let empty = LazyCell::new(|| secret::without_authorities(trust));
        let secrets = missing.filter_map(|name| {
            Some(Secret {
                name,
                ..Option::clone(&empty)?
            })
        });
        let secrets = secrets.map(|secret| (secret.name.clone(), Resource::new(&secret)));
        snapshot.add(ResourceType::Secret, secrets.collect());
    }
}
