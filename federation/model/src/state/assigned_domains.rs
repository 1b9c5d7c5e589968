//! Which trust domain a cluster may have.
//!
//! Policies, aliases and revocations name trust domains. A cluster that could choose its own would
//! gain the access of those names, or escape a denial. So only an operator gives it another one
//! than `<cluster>.<clusterset>`.

use super::State;
use super::apply::Outcome;
use crate::command::ASSIGNED_DOMAINS_COMMAND_SET;
use crate::ids::ClusterId;
use crate::rejection::Rejection;
use crate::token::TokenHash;
use crate::trust_domain::TrustDomain;

impl State {
    /// Whether `cluster` may register with `domain`: its present or its assigned trust domain, or
    /// the default if it has neither.
    pub fn allows_trust_domain(
        &self,
        cluster: &ClusterId,
        clusterset: &TrustDomain,
        domain: &TrustDomain,
    ) -> bool {
        let present = self
            .clusters
            .get(cluster)
            .map(|present| &present.trust_domain);

        match [present, self.assigned_domains.get(cluster)] {
            [None, None] => {
                TrustDomain::of_cluster(cluster, clusterset).is_ok_and(|own| own == *domain)
            }
            allowed => allowed.contains(&Some(domain)),
        }
    }

    /// Rejects a trust domain that is federated, or that another cluster has.
    pub fn check_domain_is_free(&self, cluster: &ClusterId, domain: &TrustDomain) -> Outcome {
        let other = self
            .clusters
            .values()
            .find(|other| other.trust_domain == *domain && other.id != *cluster);
        if let Some(owner) = other {
            return Err(Rejection::TrustDomainTaken {
                trust_domain: domain.clone(),
                owner: owner.id.clone(),
            });
        }

        if self.relationships.contains_key(domain) {
            return Err(Rejection::TrustDomainFederated {
                trust_domain: domain.clone(),
            });
        }

        Ok(())
    }

    /// Rejects a change without an assignment. The proposing server has checked it, but possibly in
    /// an outdated state.
    pub(super) fn check_domain_change(&self, cluster: &ClusterId, domain: &TrustDomain) -> Outcome {
        // Servers of earlier sets accept the change, and all servers must reach the same state.
        if self.command_set >= ASSIGNED_DOMAINS_COMMAND_SET
            && self
                .clusters
                .get(cluster)
                .is_some_and(|present| present.trust_domain != *domain)
            && self.assigned_domains.get(cluster) != Some(domain)
        {
            return Err(Rejection::NotOwner {
                cluster: cluster.clone(),
                trust_domain: domain.clone(),
            });
        }

        Ok(())
    }

    /// Assigns a trust domain now, or when the cluster redeems `token`.
    pub(super) fn assign_domain(
        &mut self,
        cluster: &ClusterId,
        domain: &TrustDomain,
        token: Option<&TokenHash>,
    ) -> Outcome {
        self.check_domain_is_free(cluster, domain)?;

        match token {
            None => self.set_assigned_domain(cluster, domain.clone()),
            Some(hash) => {
                self.tokens
                    .get_mut(hash)
                    .ok_or(Rejection::UnknownToken)?
                    .trust_domain = Some(domain.clone());
            }
        }

        Ok(())
    }

    /// Also ends an earlier assignment of `domain` to another cluster.
    pub(super) fn set_assigned_domain(&mut self, cluster: &ClusterId, domain: TrustDomain) {
        self.assigned_domains
            .retain(|_, assigned| *assigned != domain);
        self.assigned_domains.insert(cluster.clone(), domain);
    }
}
