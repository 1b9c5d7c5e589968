//! Stores CA bundles, of clusters and of federated trust domains.

use std::collections::BTreeSet;

use super::State;
use super::apply::Outcome;
use crate::bundle::{Bundle, MAX_CA_CERTIFICATE_BYTES, MAX_CA_CERTIFICATES, MAX_RETIRED};
use crate::cluster::Cluster;
use crate::ids::UnixMillis;
use crate::item::ItemKey;
use crate::rejection::{Rejection, check_limits};
use crate::relationship::{MAX_RELATIONSHIPS, Relationship};
use crate::trust_domain::TrustDomain;

impl State {
    pub(super) fn put_bundle(
        &mut self,
        at: UnixMillis,
        owner: &Cluster,
        new: &Bundle,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        if owner.trust_domain != new.trust_domain {
            let cluster = owner.id.clone();
            let trust_domain = new.trust_domain.clone();
            return Err(Rejection::NotOwner {
                cluster,
                trust_domain,
            });
        }

        check_bounds(new)?;
        match self.bundles.get(&new.trust_domain) {
            Some(present) if present == new => return Ok(()),
            Some(present) if present.sequence >= new.sequence => return Err(stale(new, present)),
            _ => {}
        }

        self.advance_rotation_by_owner(at, new);

        // Drop the fields that only the servers set.
        let bundle = Bundle {
            rotation: None,
            revoked: BTreeSet::new(),
            federated: false,
            ..new.clone()
        };

        self.bundles.insert(new.trust_domain.clone(), bundle);
        changed.push(ItemKey::Bundle(new.trust_domain.clone()));
        Ok(())
    }

    /// Removes the CAs of a cluster, and ends their rotation.
    pub(super) fn remove_bundle(&mut self, domain: TrustDomain, changed: &mut Vec<ItemKey>) {
        self.rotations.remove(&domain);
        if self.bundles.remove(&domain).is_some() {
            changed.push(ItemKey::Bundle(domain));
        }
    }

    /// Adds a federated trust domain or changes its bundle endpoint.
    pub(super) fn federate(
        &mut self,
        domain: &TrustDomain,
        relationship: &Relationship,
        bootstrap: Option<&Bundle>,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        if let Some(owner) = self
            .clusters
            .values()
            .find(|cluster| &cluster.trust_domain == domain)
        {
            let trust_domain = domain.clone();
            let owner = owner.id.clone();
            return Err(Rejection::TrustDomainTaken {
                trust_domain,
                owner,
            });
        }

        if !self.relationships.contains_key(domain) {
            check_limits(&[(
                "federated trust domains",
                self.relationships.len() + 1,
                MAX_RELATIONSHIPS,
            )])?;
        }

        if let Some(bundle) = bootstrap {
            check_bounds(bundle)?;

            // Sequence 0: any bundle from the endpoint replaces the operator's one (SPIFFE
            // Federation section 4.2).
            let bundle = Bundle::new(
                domain.clone(),
                bundle.authorities.clone(),
                0,
                bundle.refresh_hint,
            );
            self.bundles.insert(domain.clone(), bundle);
        }

        self.relationships
            .insert(domain.clone(), relationship.clone());

        // Report the change even without a bundle, to wake the task that fetches it.
        changed.push(ItemKey::Bundle(domain.clone()));
        Ok(())
    }

    /// Ends the federation: identities of the trust domain are no longer trusted.
    pub(super) fn end_relationship(
        &mut self,
        domain: &TrustDomain,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        if self.relationships.remove(domain).is_none() {
            return Err(Rejection::NotFederated {
                trust_domain: domain.clone(),
            });
        }

        if self.bundles.remove(domain).is_some() {
            changed.push(ItemKey::Bundle(domain.clone()));
        }

        Ok(())
    }

    /// Stores a fetched bundle. One without a sequence always replaces the present one. With a
    /// sequence it must be newer, because it may be an old copy or a replay (SPIFFE Federation
    /// section 4.2).
    pub(super) fn put_federated_bundle(
        &mut self,
        new: &Bundle,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        let domain = &new.trust_domain;
        if !self.relationships.contains_key(domain) {
            return Err(Rejection::NotFederated {
                trust_domain: domain.clone(),
            });
        }

        check_bounds(new)?;
        let bundle = Bundle::new(
            domain.clone(),
            new.authorities.clone(),
            new.sequence,
            new.refresh_hint,
        );

        match self.bundles.get(domain) {
            Some(present) if *present == bundle => return Ok(()),
            Some(present) if bundle.sequence > 0 && present.sequence >= bundle.sequence => {
                return Err(stale(&bundle, present));
            }
            _ => {}
        }

        self.bundles.insert(domain.clone(), bundle);
        changed.push(ItemKey::Bundle(domain.clone()));
        Ok(())
    }
}

fn check_bounds(bundle: &Bundle) -> Outcome {
    let largest = bundle
        .authorities
        .iter()
        .map(|a| a.0.len())
        .max()
        .unwrap_or(0);

    check_limits(&[
        (
            "CA certificates",
            bundle.authorities.len(),
            MAX_CA_CERTIFICATES,
        ),
        (
            "bytes of a CA certificate",
            largest,
            MAX_CA_CERTIFICATE_BYTES,
        ),
        ("retired CAs", bundle.retired.len(), MAX_RETIRED),
    ])
}

fn stale(new: &Bundle, present: &Bundle) -> Rejection {
    let trust_domain = new.trust_domain.clone();
    Rejection::StaleBundle {
        trust_domain,
        given: new.sequence,
        present: present.sequence,
    }
}
