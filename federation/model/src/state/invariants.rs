//! Invariants that hold after any sequence of commands. Property tests and the simulation check
//! them.

use std::collections::BTreeSet;

use super::State;
use crate::export::ExportKind;
use crate::session::MAX_WITHDRAWN;
use crate::trust_domain::TrustDomain;

impl State {
    /// Describes every violated invariant; empty if all hold.
    pub fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        self.check_service_invariants(&mut violations);

        let domains: BTreeSet<_> = self.clusters.values().map(|c| &c.trust_domain).collect();
        if domains.len() != self.clusters.len() {
            violations.push("two clusters share a trust domain".to_owned());
        }

        self.check_session_invariants(&mut violations);
        self.check_trust_invariants(&domains, &mut violations);
        self.check_cluster_invariants(&mut violations);
        violations
    }

    fn check_service_invariants(&self, violations: &mut Vec<String>) {
        for export in self.exports() {
            if !self.clusters.contains_key(&export.cluster) {
                violations.push(format!(
                    "export of {} has no registered cluster",
                    export.service
                ));
            }

            if export.kind == ExportKind::ClusterSetIp && !self.vips.contains_key(&export.service) {
                violations.push(format!("exported service {} has no VIP", export.service));
            }
        }

        self.check_vip_invariants(violations);

        for (service, by_cluster) in &self.exports {
            if by_cluster.is_empty() {
                violations.push(format!("service {service} has no export"));
            }
        }
    }

    fn check_vip_invariants(&self, violations: &mut Vec<String>) {
        let addresses: BTreeSet<_> = self
            .vips
            .values()
            .chain(&self.free_vips)
            .map(|vip| vip.v4)
            .collect();

        let known = self.vips.len() + self.free_vips.len();
        if addresses.len() != known {
            violations.push("two services share a VIP".to_owned());
        }

        let assigned = self.next_vip as usize + self.adopted_vips.len();
        if known != assigned {
            violations.push(format!(
                "{assigned} VIPs were assigned, but there are {known}"
            ));
        }

        for service in self.unused_vips.keys().filter(|service| {
            self.exports.contains_key(*service) || !self.vips.contains_key(*service)
        }) {
            violations.push(format!(
                "{service} is exported or has no VIP, but is listed as unused"
            ));
        }
    }

    fn check_session_invariants(&self, violations: &mut Vec<String>) {
        for (cluster, session) in &self.sessions {
            if !self.clusters.contains_key(cluster) {
                violations.push(format!("session of {cluster} has no registered cluster"));
            }

            for service in session
                .withdrawn
                .services()
                .filter(|s| self.export(s, cluster).is_some())
            {
                violations.push(format!(
                    "export of {service} by {cluster} is both there and withdrawn"
                ));
            }

            if session.withdrawn.len() > MAX_WITHDRAWN {
                violations.push(format!(
                    "the session of {cluster} has too many withdrawn services"
                ));
            }
        }
    }

    /// `domains` has the trust domains of all clusters.
    fn check_trust_invariants(
        &self,
        domains: &BTreeSet<&TrustDomain>,
        violations: &mut Vec<String>,
    ) {
        for domain in self.relationships.keys().filter(|d| domains.contains(d)) {
            violations.push(format!("{domain} belongs to a cluster and is federated"));
        }

        let owned = |d: &&TrustDomain| domains.contains(d) || self.relationships.contains_key(*d);
        for domain in self.bundles.keys().filter(|d| !owned(d)) {
            violations.push(format!("bundle of {domain} has no owner"));
        }

        for domain in self.rotations.keys().filter(|d| !domains.contains(d)) {
            violations.push(format!("the rotation of {domain} has no cluster"));
        }
    }

    fn check_cluster_invariants(&self, violations: &mut Vec<String>) {
        let mut drains = Vec::from_iter(self.gateway_drains.keys());
        if !self.supports_recovery() {
            drains.extend(self.drains.keys().chain(self.partial_drains.keys()));
        }

        for cluster in drains
            .into_iter()
            .filter(|cluster| !self.clusters.contains_key(cluster))
        {
            violations.push(format!("the drained cluster {cluster} does not exist"));
        }

        for cluster in self
            .failover_inputs
            .keys()
            .filter(|cluster| !self.clusters.contains_key(cluster))
        {
            violations.push(format!("the failover inputs of {cluster} have no cluster"));
        }

        for (cluster, removed) in &self.removed_clusters {
            if !removed.rejoined
                && (self.clusters.contains_key(cluster) || self.owners.contains_key(cluster))
            {
                violations.push(format!("cluster {cluster} exists although it was removed"));
            }
        }
    }
}
