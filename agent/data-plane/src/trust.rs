//! The trust domains of the clusterset, and the checks of a client that precede all
//! AuthorizationPolicies.

use std::collections::BTreeMap;

use federation_model::revocation::Holder;
use federation_model::{Bundle, ClusterId, ExportScope, Revoked, SpiffeId, TrustDomain};
use serde::{Deserialize, Serialize};

/// What the proxies of one cluster need to identify their peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    /// The local cluster.
    pub cluster: ClusterId,
    /// The trust domain of the local cluster.
    pub trust_domain: TrustDomain,
    /// The CA certificates and revocations of all trust domains.
    pub bundles: BTreeMap<TrustDomain, Bundle>,
    /// The cluster of each trust domain. A federated trust domain has none.
    pub cluster_domains: BTreeMap<TrustDomain, ClusterId>,
}

/// A connection, as [`Trust::admit`] sees it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Admission<'a> {
    /// The verified identity of the client. `None` without mTLS.
    pub client: Option<&'a SpiffeId>,
    /// The serial number of the client's certificate, in hex. `None` if the TLS verifier checks it.
    pub serial: Option<&'a str>,
    /// The scope of the requested export. `None` if the port is not exported.
    pub scope: Option<&'a ExportScope>,
    /// Whether the port accepts only mTLS.
    pub requires_mtls: bool,
}

/// Why a client is denied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum Denial {
    #[error("the identity of the client is revoked")]
    Revoked,
    #[error("no cluster has the trust domain {0}")]
    UnknownDomain(TrustDomain),
    #[error("the service is not exported to {0}")]
    NotExported(ClusterId),
    #[error("a PeerAuthentication requires mTLS")]
    MtlsRequired,
    #[error("AuthorizationPolicies do not allow it at the gateway")]
    GatewayPolicy,
}

impl Trust {
    /// A cluster that trusts no CA yet.
    pub fn new(cluster: ClusterId, trust_domain: TrustDomain) -> Self {
        Self {
            cluster,
            trust_domain,
            bundles: BTreeMap::new(),
            cluster_domains: BTreeMap::new(),
        }
    }

    /// Checks revocations, the scope of the export and the mTLS mode.
    ///
    /// # Errors
    /// With the first check that fails.
    pub fn admit(
        &self,
        Admission {
            client,
            serial,
            scope,
            requires_mtls,
        }: Admission<'_>,
    ) -> Result<(), Denial> {
        // The local east-west gateway connects for clients that sent plaintext to it.
        let is_plaintext = client.is_none_or(|client| {
            client.is_gateway() && *client.trust_domain() == self.trust_domain
        });
        if is_plaintext && requires_mtls {
            return Err(Denial::MtlsRequired);
        }

        let Some(client) = client else { return Ok(()) };
        let domain = client.trust_domain();
        let is_revoked = self.revocations(domain).any(|revoked| match revoked {
            Revoked::Identity(id) => id == client,
            Revoked::Certificate(revoked) => {
                serial.is_some_and(|serial| serial == revoked.to_string())
            }
        });
        if is_revoked {
            return Err(Denial::Revoked);
        }

        if *domain == self.trust_domain {
            return Ok(());
        }

        let cluster = self
            .cluster_domains
            .get(domain)
            .ok_or_else(|| Denial::UnknownDomain(domain.clone()))?;

        match scope {
            Some(scope) if scope.includes(&self.cluster, cluster) => Ok(()),
            _ => Err(Denial::NotExported(cluster.clone())),
        }
    }

    /// The trust domains of the clusters in the scope of a local export, including the local one.
    pub fn domains_in(&self, scope: &ExportScope) -> impl Iterator<Item = &TrustDomain> {
        let included = self
            .cluster_domains
            .iter()
            .filter(|(_, cluster)| scope.includes(&self.cluster, cluster));
        included.map(|(domain, _)| domain)
    }

    /// Whether an operator has revoked this identity, or has [blocked](Holder::all_servers) it.
    pub fn rejects_server(&self, id: &SpiffeId) -> bool {
        self.bundles.get(id.trust_domain()).is_some_and(|bundle| {
            bundle.revoked.contains(&Revoked::Identity(id.clone()))
                || Holder::blocked_by(bundle).any(|holder| holder.has_identity(id))
        })
    }

    /// The cluster of a verified server. A server without mTLS is in the local cluster.
    pub fn cluster_of(&self, server: Option<&SpiffeId>) -> Option<&ClusterId> {
        match server.map(SpiffeId::trust_domain) {
            Some(domain) if *domain != self.trust_domain => self.cluster_domains.get(domain),
            _ => Some(&self.cluster),
        }
    }

    /// The revoked identities and certificates of a trust domain.
    pub fn revocations(&self, domain: &TrustDomain) -> impl Iterator<Item = &Revoked> {
        self.bundles
            .get(domain)
            .into_iter()
            .flat_map(|bundle| &bundle.revoked)
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::{bundle, parse};

    use super::*;

    #[test]
    fn revocation_applies_only_in_its_trust_domain() {
        let mut trust = Trust::new(parse("east"), parse("east.lab"));
        let revoked = [Revoked::Certificate(parse("1f"))].into();
        trust.bundles.insert(
            parse("west.lab"),
            Bundle {
                revoked,
                ..bundle("west.lab", 1, &[1])
            },
        );

        trust
            .cluster_domains
            .insert(parse("west.lab"), parse("west"));

        for (domain, serial, expected) in [
            ("west.lab", "1f", Err(Denial::Revoked)),
            ("west.lab", "2f", Ok(())),
            ("east.lab", "1f", Ok(())),
            (
                "partner.lab",
                "2f",
                Err(Denial::UnknownDomain(parse("partner.lab"))),
            ),
        ] {
            let client = parse(&format!("spiffe://{domain}/ns/shop/sa/cart"));
            let admission = Admission {
                client: Some(&client),
                serial: Some(serial),
                scope: Some(&ExportScope::All),
                requires_mtls: true,
            };
            assert_eq!(trust.admit(admission), expected, "{domain} {serial}");
        }
    }
}
