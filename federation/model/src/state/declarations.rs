//! Applies declarations. Only the fields that differ from the previous declaration take effect, so
//! that a command in an emergency outlasts the next commit.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Outcome, State};
use crate::audit::{Actor, Change, Values};
use crate::cluster_grant::{ClusterGrant, GrantUpdate, MAX_PATTERNS};
use crate::declaration::{Declaration, DeclaredMember, DeclaredState};
use crate::export::Export;
use crate::global_host::{GlobalHost, HostGrant, MAX_GLOBAL_HOSTS};
use crate::ids::ClusterId;
use crate::item::ItemKey;
use crate::operator_state::{Decision, Subject};
use crate::rejection::{Rejection, check_limits};

impl State {
    pub fn declared(&self) -> &DeclaredState {
        &self.declared
    }

    /// Rejects a declaration that is not new, or of which a part cannot be applied.
    pub fn check_declaration(&self, declaration: &Declaration) -> Outcome {
        let applied = self.declared.generation();
        if declaration.generation <= applied {
            return Err(Rejection::StaleDeclaration {
                given: declaration.generation,
                applied,
            });
        }

        for (cluster, member) in &declaration.members {
            let patterns = member.namespaces.as_ref().map_or(0, BTreeSet::len);
            check_limits(&[
                ("namespaces of a grant", patterns, MAX_PATTERNS),
                (
                    "granted hosts of a cluster",
                    member.hosts.len(),
                    MAX_GLOBAL_HOSTS,
                ),
            ])?;

            if let Some(domain) = &member.trust_domain {
                self.check_domain_is_free(cluster, domain)?;
            }
            if !member.is_forced {
                self.check_exports_stay(cluster, member)?;
            }
        }
        Ok(())
    }

    /// Rejects an entry that would remove an export of a connected cluster.
    fn check_exports_stay(&self, cluster: &ClusterId, member: &DeclaredMember) -> Outcome {
        let previous = self.previous_entry(cluster);
        let is_connected = self.cluster(cluster).is_some_and(|it| it.lease.is_held());
        if !is_connected || *member == previous {
            return Ok(());
        }

        let is_removed = member.is_removed && !previous.is_removed;
        let grant = self.declared_grant(cluster, &previous, member);
        let lost = self.exports().find(|export| {
            export.cluster == *cluster && (is_removed || !grant.allows(&export.service.namespace))
        });

        match lost {
            Some(export) => Err(Rejection::DeclarationRemovesExport {
                cluster: cluster.clone(),
                service: export.service.clone(),
            }),
            None => Ok(()),
        }
    }

    pub(super) fn declare(
        &mut self,
        declaration: &Declaration,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) -> Outcome {
        self.check_declaration(declaration)?;

        let generation = declaration.generation;
        self.audit_own_change(Change::MembersDeclared { generation }, None);
        for (cluster, member) in &declaration.members {
            self.declare_member(cluster, member, changed, previous_exports);
        }

        // A deleted entry must not keep the rights that the deletion of its fields would end.
        if self.supports_limits() {
            let previous = Arc::clone(&self.declared);
            let empty = DeclaredMember::default();
            for (cluster, _) in previous.members() {
                if !declaration.members.contains_key(cluster) {
                    self.declare_member(cluster, &empty, changed, previous_exports);
                }
            }
        }

        Arc::make_mut(&mut self.declared).applied = Some(declaration.clone());
        Ok(())
    }

    fn declare_member(
        &mut self,
        cluster: &ClusterId,
        member: &DeclaredMember,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) {
        let previous = self.previous_entry(cluster);

        if member.is_removed {
            if !previous.is_removed {
                self.remove_declared(cluster, changed, previous_exports);
            }
            self.end_credential(cluster);
            Arc::make_mut(&mut self.declared)
                .ended
                .extend(member.credential);
        }

        let grant = self.declared_grant(cluster, &previous, member);
        let present = self.grant_of(cluster);
        if grant != present {
            let values = Values {
                old: present.to_string(),
                new: grant.to_string(),
            };
            self.record_grant(cluster, grant);
            self.enforce_grant(cluster, changed, previous_exports);

            let cluster = cluster.clone();
            self.audit_own_change(Change::ClusterGranted { cluster }, Some(values));
        }

        let hosts = BTreeSet::from_iter(member.hosts.keys().chain(previous.hosts.keys()));
        for host in hosts {
            let grant = member.hosts.get(host);
            if grant != previous.hosts.get(host) {
                self.declare_host(cluster, host, grant.copied(), changed);
            }
        }

        if let Some(domain) = &member.trust_domain
            && member.trust_domain != previous.trust_domain
        {
            self.set_assigned_domain(cluster, domain.clone());
            self.record_subject(&Subject::Member(cluster.clone()), self.now);

            let change = Change::TrustDomainAssigned {
                cluster: cluster.clone(),
                trust_domain: domain.clone(),
            };
            self.audit_own_change(change, None);
        }
    }

    /// The entry of `cluster` in the applied declaration, or an empty one.
    fn previous_entry(&self, cluster: &ClusterId) -> DeclaredMember {
        self.declared.member(cluster).cloned().unwrap_or_default()
    }

    /// The grant of `cluster` after its entry has changed from `previous` to `member`.
    fn declared_grant(
        &self,
        cluster: &ClusterId,
        previous: &DeclaredMember,
        member: &DeclaredMember,
    ) -> ClusterGrant {
        let mut grant = self.grant_of(cluster);

        if let Some(patterns) = &member.namespaces
            && member.namespaces != previous.namespaces
        {
            grant.update(&GrantUpdate::Namespaces(patterns.clone()));
        }
        if member.region.is_some() && member.region != previous.region {
            grant.region.clone_from(&member.region);
        }

        // This right belongs to an owner. A cluster without one gets it when it joins.
        if member.logins != previous.logins && self.owners.contains_key(cluster) {
            grant.logins = member.logins;
        }
        grant
    }

    /// Changes the grant of one cluster, which need not have joined.
    fn declare_host(
        &mut self,
        cluster: &ClusterId,
        host: &GlobalHost,
        grant: Option<HostGrant>,
        changed: &mut Vec<ItemKey>,
    ) {
        let mut grants = self.decisions.grants_for(host);
        match grant {
            Some(grant) => grants.insert(cluster.clone(), grant),
            None => grants.remove(cluster),
        };
        self.set_grants(host, &grants, changed);

        let change = Change::HostGranted {
            host: host.clone(),
            clusters: grants.keys().cloned().collect(),
        };
        self.audit_own_change(change, None);

        let host = host.clone();
        Arc::make_mut(&mut self.decisions).record(Decision::Grant { host, grants }, self.now);
    }

    /// Removes a cluster, if it has joined.
    pub(super) fn remove_declared(
        &mut self,
        cluster: &ClusterId,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) {
        let removal = self.remove_cluster(self.now, cluster, changed, previous_exports);
        if removal.is_ok() {
            self.record_subject(&Subject::Member(cluster.clone()), self.now);

            let cluster = cluster.clone();
            self.audit_own_change(Change::ClusterRemoved { cluster }, None);
        }
    }

    fn audit_own_change(&mut self, change: Change, values: Option<Values>) {
        self.audit
            .record_with_values(self.revision, self.now, Actor::Servers, change, values);
    }
}
