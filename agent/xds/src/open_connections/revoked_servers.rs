//! The servers that an Envoy has accepted, and rejects after a change of the trust bundles.

use agent_data_plane::{ExpectedPeer, Trust, Via};
use federation_model::endpoint_list::stable_hash;
use federation_model::revocation::Holder;
use federation_model::{Bundle, Revoked, SpiffeId, TrustDomain};

/// Servers of one trust domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RevokedServer {
    domain: TrustDomain,
    identity: Identity,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Identity {
    Exact(SpiffeId),
    Hashed(Holder),
    /// The serial number does not name it.
    Unknown,
}

/// Stands for all servers that the bundles reject by their identity. It is the same in all
/// releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RevocationsHash(pub(super) u64);

impl RevocationsHash {
    pub(super) const NONE: Self = Self(0);

    pub(super) fn of(trust: &Trust) -> Self {
        let mut sum = Self::NONE.0;
        for bundle in trust.bundles.values() {
            let identities = bundle
                .revoked
                .iter()
                .filter(|it| matches!(it, Revoked::Identity(_)));
            let blocked = Holder::blocked_by(bundle).map(|it| it.all_servers().to_string());

            for name in identities.map(Revoked::to_string).chain(blocked) {
                sum = sum.wrapping_add(stable_hash(&[&name]));
            }
        }
        Self(sum)
    }
}

impl RevokedServer {
    /// Those that `now` rejects, and `before` did not.
    pub(super) fn between(before: &Trust, now: &Trust) -> Vec<Self> {
        let mut servers = Vec::new();
        for (domain, bundle) in &now.bundles {
            let Some(earlier) = before.bundles.get(domain).filter(|it| *it != bundle) else {
                continue;
            };

            let identities = newly_rejected(earlier, bundle).into_iter();
            servers.extend(identities.map(|identity| Self {
                domain: domain.clone(),
                identity,
            }));
        }
        servers
    }

    /// Whether an endpoint can be one of them.
    pub(super) fn matches(&self, via: &Via) -> bool {
        let Via::Mtls {
            trust_domain,
            expect,
            ..
        } = via
        else {
            return false;
        };
        if *trust_domain != self.domain {
            return false;
        }

        match (&self.identity, expect) {
            (Identity::Exact(id), _) => expect.accepts(trust_domain, id),
            (Identity::Hashed(holder), ExpectedPeer::OneOf(ids)) => {
                ids.iter().any(|id| holder.has_identity(id))
            }
            (Identity::Hashed(holder), ExpectedPeer::AnyOfNamespace(namespace)) => {
                holder.is_in_namespace(namespace.as_str())
            }
            (Identity::Unknown, _) => true,
        }
    }
}

fn newly_rejected(before: &Bundle, now: &Bundle) -> Vec<Identity> {
    let mut rejected = Vec::new();
    for revoked in now.revoked.difference(&before.revoked) {
        if let Revoked::Identity(id) = revoked {
            rejected.push(Identity::Exact(id.clone()));
        }
    }

    let was_blocked = Vec::from_iter(Holder::blocked_by(before));
    let blocked = Holder::blocked_by(now).filter(|holder| !was_blocked.contains(holder));
    rejected.extend(blocked.map(Identity::Hashed));

    // Envoy accepts a revoked certificate for as long as it trusts the CA.
    if now.authorities.len() < before.authorities.len() {
        for serial in before.revoked_serials() {
            match Holder::from_serial(serial) {
                Some(holder) if was_blocked.contains(&holder) || holder.is_trusted_by(now) => {}
                Some(holder) if holder.is_trusted_by(before) => {
                    rejected.push(Identity::Hashed(holder));
                }
                Some(_) => {}
                None => rejected.push(Identity::Unknown),
            }
        }
    }

    rejected
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use federation_model::Serial;
    use federation_model::bundle::CaCertificate;
    use federation_model::testing::parse;

    use super::*;

    const OLD_CA: [u8; 6] = [1; 6];
    const NEW_CA: [u8; 6] = [2; 6];

    fn bundle(cas: &[[u8; 6]], revoked: &[&Serial]) -> Bundle {
        let authorities = cas.iter().map(|ca| CaCertificate(ca.to_vec())).collect();
        let revoked = revoked.iter().map(|it| Revoked::Certificate((*it).clone()));
        Bundle {
            revoked: revoked.collect(),
            ..Bundle::new(parse("west.lab"), authorities, 1, 0)
        }
    }

    #[test]
    fn revoked_certificate_is_rejected_once_with_its_ca_or_its_identity() {
        let holder = Holder::new(&OLD_CA, &parse("spiffe://west.lab/isthmus/gateway"));
        let serial = holder.serial(NonZeroU64::MIN);
        let all = holder.all_servers();
        let both = [OLD_CA, NEW_CA];

        let cases = [
            (bundle(&both, &[]), bundle(&both, &[&serial]), None),
            (bundle(&both, &[]), bundle(&[NEW_CA], &[]), None),
            (
                bundle(&both, &[&serial]),
                bundle(&[NEW_CA], &[&serial]),
                Some(Identity::Hashed(holder)),
            ),
            (
                bundle(&both, &[&serial]),
                bundle(&both, &[&serial, &all]),
                Some(Identity::Hashed(holder)),
            ),
            (
                bundle(&both, &[&serial, &all]),
                bundle(&[NEW_CA], &[&serial, &all]),
                None,
            ),
            (
                bundle(&both, &[&parse("1f")]),
                bundle(&[NEW_CA], &[&parse("1f")]),
                Some(Identity::Unknown),
            ),
        ];
        for (before, now, expected) in cases {
            let rejected = newly_rejected(&before, &now);
            assert_eq!(rejected, Vec::from_iter(expected), "{before:?} {now:?}");
        }
    }
}
