//! Keeps clients away from servers with a revoked identity. Envoy has no deny list for servers, so
//! they are left out of what it accepts.

use std::collections::{BTreeMap, BTreeSet};

use agent_data_plane::{ExpectedPeer, Via};
use federation_model::{Bundle, Revoked, SpiffeId, TrustDomain};

use super::{Endpoint, PortEndpoints};

/// The revoked identities of all trust domains.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RevokedIds(BTreeMap<TrustDomain, BTreeSet<SpiffeId>>);

impl RevokedIds {
    /// Collects the identities that each bundle revokes in its own trust domain.
    pub fn new<'a>(bundles: impl IntoIterator<Item = &'a Bundle>) -> Self {
        let mut ids = Self::default();
        for bundle in bundles {
            for revoked in &bundle.revoked {
                if let Revoked::Identity(id) = revoked {
                    ids.0
                        .entry(bundle.trust_domain.clone())
                        .or_default()
                        .insert(id.clone());
                }
            }
        }

        ids
    }

    /// Whether the trust domain of `id` has revoked it.
    pub fn contains(&self, id: &SpiffeId) -> bool {
        self.0
            .get(id.trust_domain())
            .is_some_and(|ids| ids.contains(id))
    }

    /// Makes the clients of an endpoint reject the revoked identities. `None` if it can have no
    /// other identity.
    pub fn exclude(&self, mut endpoint: Endpoint) -> Option<Endpoint> {
        match &mut endpoint.via {
            Via::Plain => {}
            Via::Mtls {
                expect: ExpectedPeer::OneOf(ids),
                ..
            } => {
                ids.retain(|id| !self.contains(id));
                if ids.is_empty() {
                    return None;
                }
            }
            Via::Mtls {
                trust_domain,
                expect,
                ..
            } => {
                let revoked = self.0.get(trust_domain).into_iter().flatten();
                endpoint.revoked = revoked
                    .filter(|id| expect.accepts(trust_domain, id))
                    .cloned()
                    .collect();
            }
        }

        Some(endpoint)
    }

    /// Applies [`Self::exclude`] to each endpoint of a port.
    pub fn exclude_from(&self, port: &mut PortEndpoints) {
        // Backends share their lists of endpoints, so a list is copied only if it changes.
        if !self.0.is_empty() && port.endpoints().any(|endpoint| self.changes(endpoint)) {
            port.filter_map(|endpoint| self.exclude(endpoint));
        }
    }

    fn changes(&self, endpoint: &Endpoint) -> bool {
        self.exclude(endpoint.clone()).as_ref() != Some(endpoint)
    }
}
