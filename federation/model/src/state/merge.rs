//! Merges the decisions that agents have stored into a restored catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::State;
use crate::cluster::{Cluster, Lease};
use crate::drain::Traffic;
use crate::export::Export;
use crate::ids::ClusterId;
use crate::item::ItemKey;
use crate::operator_state::{DatedDecision, Decision, Decisions, Member};
use crate::trust_domain::TrustDomain;

/// Which later drains a merge starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LaterDrains {
    /// `isthmus recover` continues where the servers have stopped.
    All,
    /// The operator has chosen an earlier state. Only a fence must hold in any state.
    OnlyFences,
}

impl State {
    /// Applies each decision that is later than the catalog's decision about its subject.
    pub(super) fn merge_decisions(
        &mut self,
        saved: &Decisions,
        drains: LaterDrains,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) {
        for DatedDecision { at, decision } in saved.later_than(&self.decisions).iter() {
            let subject = decision.subject();

            if let Decision::Drain { scope, .. } = decision
                && let Some(service) = scope.service()
                && self.supports_limits()
            {
                self.reveal_drains(service);
            }

            if let Decision::Drain {
                cluster,
                scope,
                drain,
            } = decision
                && drains == LaterDrains::OnlyFences
                && drain.options.is_last_resort
                && drain.current(self.now).to != Traffic::ALL
                && self
                    .find_drain(cluster, scope)
                    .is_none_or(|own| own.to == Traffic::ALL)
            {
                self.history
                    .lost_drains
                    .insert((cluster.clone(), scope.clone()));
                // Later than the copies, so that the next agent does not report it again.
                self.record_subject(&subject, at.plus(1));
                continue;
            }

            self.enforce(decision, changed, previous_exports);
            Arc::make_mut(&mut self.decisions).record(decision.clone(), *at);

            if let Decision::ClusterGrant { cluster, .. } = decision {
                self.enforce_grant(cluster, changed, previous_exports);
            }
        }
    }

    /// The previous servers have checked the decision. One that no longer fits has no effect.
    fn enforce(
        &mut self,
        decision: &Decision,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) {
        match decision {
            Decision::Member(member) => self.enforce_member(member, changed, previous_exports),
            Decision::Revocation {
                trust_domain,
                what,
                is_lifted,
            } => {
                let _ = self.revoke(trust_domain, what, *is_lifted, changed);
            }
            Decision::Relationship {
                trust_domain,
                relationship: Some(relationship),
                bootstrap,
            } => {
                let _ = self.federate(trust_domain, relationship, bootstrap.as_deref(), changed);
            }
            Decision::Relationship { trust_domain, .. } => {
                let _ = self.end_relationship(trust_domain, changed);
            }
            Decision::Drain {
                cluster,
                scope,
                drain,
            } => self.insert_drain(cluster, scope, *drain),
            Decision::GatewayDrains { cluster, drains } => {
                if self.clusters.contains_key(cluster) {
                    self.gateway_drains.insert(cluster.clone(), drains.clone());
                }
            }
            Decision::Grant { host, grants } => self.set_grants(host, grants, changed),
            // The recorded decision is its only copy.
            Decision::ClusterGrant { .. } => {}
        }
    }

    fn enforce_member(
        &mut self,
        member: &Member,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) {
        let cluster = &member.cluster;

        if let Some(mut removal) = member.removal {
            let known = self.removed_clusters.get(cluster);
            if !removal.rejoined || known.is_none_or(|known| known.at < removal.at) {
                // Fails if the catalog is older than the cluster's first join.
                let _ = self.remove_cluster(removal.at, cluster, changed, previous_exports);
            }

            removal.session = removal.session.max(self.session_number(cluster));
            self.removed_clusters.insert(cluster.clone(), removal);
            changed.push(ItemKey::Cluster(cluster.clone()));
            if !removal.rejoined {
                return;
            }
        }

        if let Some(owner) = member.owner {
            if self
                .owners
                .get(cluster)
                .is_some_and(|known| *known != owner)
            {
                self.evict_agent(cluster, changed);
            }
            self.set_owner(cluster, owner, changed);
        }
        if let Some(domain) = &member.assigned_domain {
            self.set_assigned_domain(cluster, domain.clone());
        }
        if let Some(domain) = &member.trust_domain {
            self.add_placeholder(cluster, domain);
        }
    }

    /// Lists a member that has registered only after the backup. Otherwise, the other clusters
    /// would delete its exports until its agent is back.
    fn add_placeholder(&mut self, id: &ClusterId, trust_domain: &TrustDomain) {
        if self.clusters.contains_key(id) || self.check_domain_is_free(id, trust_domain).is_err() {
            return;
        }
        let Ok(network) = id.as_str().parse() else {
            return;
        };

        let placeholder = Cluster {
            id: id.clone(),
            network,
            region: None,
            zone: None,
            trust_domain: trust_domain.clone(),
            gateways: Vec::new(),
            named_gateways: Vec::new(),
            connectivity: None,
            lease: Lease::Expired { at: self.now },
            traffic: Traffic::ALL,
            gateway_traffic: BTreeMap::new(),
            partial_traffic: BTreeMap::new(),
            closing: Default::default(),
            drains: BTreeMap::new(),
            ingress_hosts: BTreeMap::new(),
            host_grants: self.decisions.grants_of(id),
            grant: self.grant_of(id),
            awaits_agent: true,
        };
        self.clusters.insert(id.clone(), placeholder);
    }
}
