//! Keeps clients away from servers with a revoked identity. Envoy has no deny list for servers, so
//! they are left out of what it accepts.

use std::collections::{BTreeMap, BTreeSet};

use agent_data_plane::{ExpectedPeer, Via};
use federation_model::revocation::Holder;
use federation_model::{Bundle, Revoked, SpiffeId, TrustDomain};

use super::{Endpoint, PortEndpoints};

/// The revoked identities of all trust domains.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RevokedIds {
    ids: BTreeMap<TrustDomain, BTreeSet<SpiffeId>>,
    blocked: BTreeSet<(TrustDomain, Holder)>,
}

impl RevokedIds {
    /// Collects the identities that each bundle revokes in its own trust domain.
    pub fn new<'a>(bundles: impl IntoIterator<Item = &'a Bundle>) -> Self {
        let mut ids = Self::default();
        for bundle in bundles {
            for revoked in &bundle.revoked {
                if let Revoked::Identity(id) = revoked {
                    ids.ids
                        .entry(bundle.trust_domain.clone())
                        .or_default()
                        .insert(id.clone());
                }
            }
        }

        ids
    }

    /// The same with the identities that are [blocked](Holder::all_servers) for one revoked
    /// certificate. East-west gateways check the serial number instead.
    pub fn for_envoys<'a>(bundles: impl Iterator<Item = &'a Bundle> + Clone) -> Self {
        let mut ids = Self::new(bundles.clone());
        for bundle in bundles {
            let holders = Holder::blocked_by(bundle);
            ids.blocked
                .extend(holders.map(|holder| (bundle.trust_domain.clone(), holder)));
        }
        ids
    }

    /// Whether the trust domain of `id` has revoked it.
    pub fn contains(&self, id: &SpiffeId) -> bool {
        let domain = id.trust_domain();
        self.ids.get(domain).is_some_and(|ids| ids.contains(id))
            || self.blocked_in(domain).any(|it| it.has_identity(id))
    }

    fn blocked_in(&self, domain: &TrustDomain) -> impl Iterator<Item = Holder> {
        let blocked = self.blocked.iter().filter(move |(of, _)| of == domain);
        blocked.map(|(_, holder)| *holder)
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
            // A hash does not say which service account to leave out.
            Via::Mtls {
                trust_domain,
                expect: ExpectedPeer::AnyOfNamespace(namespace),
                ..
            } if self
                .blocked_in(trust_domain)
                .any(|it| it.is_in_namespace(namespace.as_str())) =>
            {
                return None;
            }
            Via::Mtls {
                trust_domain,
                expect,
                ..
            } => {
                let revoked = self.ids.get(trust_domain).into_iter().flatten();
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
        if *self != Self::default() && port.endpoints().any(|endpoint| self.changes(endpoint)) {
            port.filter_map(|endpoint| self.exclude(endpoint));
        }
    }

    fn changes(&self, endpoint: &Endpoint) -> bool {
        self.exclude(endpoint.clone()).as_ref() != Some(endpoint)
    }
}
