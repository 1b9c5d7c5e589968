//! Limits the identities that a client accepts from the endpoints of a backend.

use std::collections::BTreeSet;

use agent_data_plane::{ExpectedPeer, Via};
use agent_ir::PortEndpoints;
use agent_policy::{TlsMode, TrafficPolicy};
use federation_model::{SpiffeId, TrustDomain};

use crate::translator::Context;

/// The default trust domain of Istio. In a resource, it means the local one.
const LOCAL_DOMAIN: &str = "cluster.local";

impl Context<'_> {
    /// The identity in an entry of `subjectAltNames`. `None` if it is no SPIFFE id.
    pub(super) fn identity(&self, name: &str) -> Option<SpiffeId> {
        let id: SpiffeId = name.parse().ok()?;
        if id.trust_domain().as_str() == LOCAL_DOMAIN {
            return in_domain(&id, &self.clusterset.trust.trust_domain);
        }
        Some(id)
    }

    /// The `subjectAltNames` of `ISTIO_MUTUAL`, also in the aliases of the local trust domain.
    /// `None` without any.
    pub(super) fn accepted_identities(&self, policy: &TrafficPolicy) -> Option<BTreeSet<SpiffeId>> {
        let Some(TlsMode::MeshWithNames { names, .. }) = &policy.tls else {
            return None;
        };

        let equal = || {
            self.settings
                .aliases
                .0
                .iter()
                .chain([&self.clusterset.trust.trust_domain])
        };

        let mut accepted = BTreeSet::new();
        for id in names.iter().filter_map(|name| self.identity(name)) {
            if equal().any(|domain| domain == id.trust_domain()) {
                accepted.extend(equal().filter_map(|domain| in_domain(&id, domain)));
            }
            accepted.insert(id);
        }

        Some(accepted)
    }
}

fn in_domain(id: &SpiffeId, domain: &TrustDomain) -> Option<SpiffeId> {
    format!("spiffe://{domain}{}", id.path()).parse().ok()
}

/// Removes the endpoints that cannot prove one of the `accepted` identities. No endpoint gains an
/// identity.
pub(super) fn restrict(port: &mut PortEndpoints, accepted: Option<BTreeSet<SpiffeId>>) {
    let Some(accepted) = accepted else { return };
    port.filter_map(|mut endpoint| {
        let Via::Mtls {
            trust_domain,
            expect,
            ..
        } = &mut endpoint.via
        else {
            return None;
        };

        let ids: BTreeSet<SpiffeId> = accepted
            .iter()
            .filter(|id| expect.accepts(trust_domain, id))
            .cloned()
            .collect();
        if ids.is_empty() {
            return None;
        }

        *expect = ExpectedPeer::OneOf(ids);
        Some(endpoint)
    });
}
