//! Finds where the catalog differs from the applied declaration, usually because of a command.

use super::State;
use crate::cluster_grant::GrantUpdate;
use crate::declaration::DeclaredMember;
use crate::ids::ClusterId;

impl State {
    /// The clusters that differ from their entries or have none, each with the cause and the next
    /// step.
    pub fn declaration_differences(&self) -> Vec<(ClusterId, String)> {
        let mut differences = Vec::new();
        for (cluster, member) in self.declared.members() {
            if let Some(difference) = self.difference(cluster, member) {
                differences.push((cluster.clone(), difference));
            }
        }

        if self.declared.applied().is_none() {
            return differences;
        }
        for cluster in self.clusters.keys() {
            if self.declared.member(cluster).is_none() {
                let text = format!(
                    "it is a member with the grant \"{}\", but has no entry; add an entry, with \
                     `removed: true` to remove the cluster",
                    self.grant_of(cluster)
                );
                differences.push((cluster.clone(), text));
            }
        }
        differences
    }

    /// The clusters that could join with their declared credential, and have not joined.
    pub fn awaited_clusters(&self) -> impl Iterator<Item = &ClusterId> {
        let awaited = self.declared.members().filter(|(cluster, member)| {
            let is_valid = member
                .credential
                .is_some_and(|it| !self.declared.has_ended(&it));
            is_valid && !self.clusters.contains_key(*cluster)
        });
        awaited.map(|(cluster, _)| cluster)
    }

    fn difference(&self, cluster: &ClusterId, member: &DeclaredMember) -> Option<String> {
        let has_joined = self.owners.contains_key(cluster);
        if member.is_removed {
            let text = "it is declared as removed, but has joined with a token; delete `removed`";
            return has_joined.then(|| text.to_owned());
        }
        if member
            .credential
            .is_some_and(|it| self.declared.has_ended(&it))
        {
            let text = "a removal or revocation has ended its credential; declare `removed: true`, \
                        or a new credential from isthmus gitops secrets";
            return Some(text.to_owned());
        }

        let present = self.grant_of(cluster);
        let mut declared = present.clone();
        if let Some(patterns) = &member.namespaces {
            declared.update(&GrantUpdate::Namespaces(patterns.clone()));
        }
        if member.region.is_some() {
            declared.region.clone_from(&member.region);
        }
        if member.logins.is_some() && has_joined {
            declared.logins = member.logins;
        }
        if declared != present {
            return Some(format!(
                "its grant is \"{present}\" instead of \"{declared}\"; declare that grant, or \
                 undo the change with isthmus clusters allow"
            ));
        }

        let granted = self.decisions.grants_of(cluster);
        let mut hosts = member.hosts.iter();
        let (host, _) = hosts.find(|(host, grant)| granted.get(*host) != Some(*grant))?;
        Some(format!(
            "it has another grant for {host}; declare that grant, or undo the change with \
             isthmus dns grant"
        ))
    }
}
