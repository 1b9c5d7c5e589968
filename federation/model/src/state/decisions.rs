//! Records the decisions of operators, for the copies that agents store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::State;
use crate::command::{
    Command, DECLARATIONS_COMMAND_SET, LIMITS_COMMAND_SET, OLDEST_COMMAND_SET, RECOVERY_COMMAND_SET,
};
use crate::drain::{Drain, DrainScope, Traffic};
use crate::ids::UnixMillis;
use crate::operator_state::{Decision, Decisions, Member, OperatorState, Subject};

/// A catalog that is younger when its servers first agree on a command set is a new installation.
const NEW_INSTALLATION_MILLIS: u64 = 10 * 60 * 1_000;

impl State {
    pub fn decisions(&self) -> &Arc<Decisions> {
        &self.decisions
    }

    /// Whether release 0.5 has last run this catalog, and takes each of its drains for a fence
    /// unless the server's configuration says otherwise.
    pub fn awaits_choice_about_fences(&self) -> bool {
        self.command_set == OLDEST_COMMAND_SET && !self.has_new_defaults
    }

    /// The copy for agents. `None` until all servers record decisions.
    pub fn operator_state(
        &self,
        servers: Vec<String>,
        ca_sha256: [u8; 32],
    ) -> Option<OperatorState> {
        if !self.supports_recovery() {
            return None;
        }

        Some(OperatorState {
            lineage: self.lineage(),
            incarnation: self.incarnation,
            servers,
            ca_sha256,
            vip_ranges: self.vip_ranges,
            drains_are_last_resort: true,
            decisions: self.decisions_for_agents(),
            declared: Arc::clone(&self.declared),
        })
    }

    /// Whether all servers know [`RECOVERY_COMMAND_SET`].
    pub fn supports_recovery(&self) -> bool {
        self.command_set >= RECOVERY_COMMAND_SET
    }

    /// Whether all servers know [`LIMITS_COMMAND_SET`].
    pub(super) fn supports_limits(&self) -> bool {
        self.command_set >= LIMITS_COMMAND_SET
    }

    pub(super) fn raise_command_set(&mut self, to: u32) {
        let had_recovery = self.supports_recovery();
        let had_claims = self.supports_claims();
        let age_ms = self.now.since(UnixMillis(self.incarnation.0));
        let is_new_installation = self.command_set == 0 && age_ms < NEW_INSTALLATION_MILLIS;
        self.command_set = self.command_set.max(to);

        if is_new_installation && to >= DECLARATIONS_COMMAND_SET {
            self.guards_promotions = true;
        }

        if self.supports_claims() && !had_claims {
            self.adopt_claims();
        }

        if self.supports_recovery() && !had_recovery {
            self.has_new_defaults = is_new_installation;
            for subject in BTreeSet::from_iter(self.subjects()) {
                let decision = self.decision_about(&subject);
                let at = decision.own_time();
                Arc::make_mut(&mut self.decisions).record(decision, at);
            }
        }
    }

    /// Records the effect of an accepted command.
    pub(super) fn record_decision(&mut self, command: &Command) {
        if !self.supports_recovery() {
            return;
        }

        let subject = match command {
            Command::JoinCluster(join) => Subject::Member(join.cluster.clone()),
            Command::RedeemToken { cluster, .. }
            | Command::RemoveCluster { cluster, .. }
            | Command::AssignTrustDomain {
                cluster,
                token: None,
                ..
            } => Subject::Member(cluster.clone()),
            Command::Revoke {
                trust_domain, what, ..
            } => Subject::Revocation(trust_domain.clone(), what.clone()),
            Command::Federate { trust_domain, .. }
            | Command::EndRelationship { trust_domain, .. } => {
                Subject::Relationship(trust_domain.clone())
            }
            Command::Drain { cluster, .. } => Subject::Drain(cluster.clone(), DrainScope::Cluster),
            Command::StartDrain { cluster, scope, .. }
            | Command::AbortDrain { cluster, scope, .. } => {
                Subject::Drain(cluster.clone(), scope.clone())
            }
            Command::DrainGateway { cluster, .. } => Subject::GatewayDrains(cluster.clone()),
            Command::GrantHost { host, .. } => Subject::Grant(host.clone()),
            Command::AdoptCluster { cluster, .. } => {
                return self.complete_subject(&Subject::Member(cluster.clone()));
            }
            Command::OpenSession { registration, .. } => {
                return self.complete_subject(&Subject::Member(registration.cluster.clone()));
            }
            _ => return,
        };

        self.record_subject(&subject, self.now);
        Arc::make_mut(&mut self.decisions).prune(self.now);

        if let Subject::Drain(cluster, scope) = subject {
            self.history.lost_drains.remove(&(cluster, scope));
        }
    }

    /// Adds what an agent has contributed to a decision. The decision keeps its time: otherwise, a
    /// removed agent that reaches restored servers first would outdate its own removal.
    fn complete_subject(&mut self, subject: &Subject) {
        let recorded = self.decisions.get(subject).map(|dated| &dated.decision);
        if recorded != Some(&self.decision_about(subject)) {
            self.record_subject(subject, UnixMillis(0));
        }
    }

    pub(super) fn record_subject(&mut self, subject: &Subject, at: UnixMillis) {
        let decision = self.decision_about(subject);
        Arc::make_mut(&mut self.decisions).record(decision, at);
    }

    /// The present state of `subject`.
    pub(super) fn decision_about(&self, subject: &Subject) -> Decision {
        match subject.clone() {
            Subject::Member(cluster) => Decision::Member(Member {
                owner: self.owners.get(&cluster).copied(),
                removal: self.removed_clusters.get(&cluster).copied(),
                trust_domain: self.cluster(&cluster).map(|it| it.trust_domain.clone()),
                assigned_domain: self.assigned_domains.get(&cluster).cloned(),
                cluster,
            }),
            Subject::Revocation(trust_domain, what) => {
                let revoked = self.revoked.get(&trust_domain);
                Decision::Revocation {
                    is_lifted: !revoked.is_some_and(|revoked| revoked.contains(&what)),
                    trust_domain,
                    what,
                }
            }
            Subject::Relationship(trust_domain) => Decision::Relationship {
                relationship: self.relationships.get(&trust_domain).cloned(),
                bootstrap: self.bundles.get(&trust_domain).cloned().map(Box::new),
                trust_domain,
            },
            Subject::Drain(cluster, scope) => {
                let ended = Drain::constant(Traffic::ALL);
                Decision::Drain {
                    drain: self.find_drain(&cluster, &scope).copied().unwrap_or(ended),
                    cluster,
                    scope,
                }
            }
            Subject::GatewayDrains(cluster) => Decision::GatewayDrains {
                drains: self
                    .gateway_drains
                    .get(&cluster)
                    .cloned()
                    .unwrap_or_default(),
                cluster,
            },
            Subject::Grant(host) => {
                let mut grants = BTreeMap::new();
                for cluster in self.clusters.values() {
                    if let Some(grant) = cluster.host_grants.get(&host) {
                        grants.insert(cluster.id.clone(), *grant);
                    }
                }
                Decision::Grant { host, grants }
            }
            Subject::ClusterGrant(cluster) => Decision::ClusterGrant {
                grant: self.grant_of(&cluster),
                owner: self.owners.get(&cluster).copied(),
                cluster,
            },
        }
    }

    /// All subjects that operators have decided on. Some occur more than once.
    fn subjects(&self) -> Vec<Subject> {
        let members = self
            .clusters
            .keys()
            .chain(self.owners.keys())
            .chain(self.removed_clusters.keys())
            .chain(self.assigned_domains.keys());

        let mut subjects: Vec<Subject> = members.cloned().map(Subject::Member).collect();
        subjects.extend(
            self.relationships
                .keys()
                .cloned()
                .map(Subject::Relationship),
        );
        subjects.extend(
            self.gateway_drains
                .keys()
                .cloned()
                .map(Subject::GatewayDrains),
        );

        for (domain, revoked) in &self.revoked {
            for what in revoked {
                subjects.push(Subject::Revocation(domain.clone(), what.clone()));
            }
        }
        for (cluster, scope, _) in self.all_drains() {
            subjects.push(Subject::Drain(cluster.clone(), scope.clone()));
        }
        for cluster in self.clusters.values() {
            subjects.extend(cluster.host_grants.keys().cloned().map(Subject::Grant));
        }
        subjects
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{COMMAND_SET, OWNERS_COMMAND_SET};

    #[test]
    fn only_an_early_clusterset_of_release_0_5_awaits_the_choice_about_fences() {
        let awaits_choice = |sets: &[u32]| {
            let mut state = State::default();
            for set in sets {
                state.raise_command_set(*set);
            }
            state.awaits_choice_about_fences()
        };

        assert!(awaits_choice(&[OWNERS_COMMAND_SET, OLDEST_COMMAND_SET]));
        assert!(!awaits_choice(&[OLDEST_COMMAND_SET]));
        assert!(!awaits_choice(&[OWNERS_COMMAND_SET]));
        assert!(!awaits_choice(&[OWNERS_COMMAND_SET, COMMAND_SET]));
    }
}
