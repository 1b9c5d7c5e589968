//! What only the agent of a cluster knows, and what `isthmus explain`, `isthmus trust status` and
//! the dashboard need.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use federation_model::{ClusterId, Namespace, ServiceId};
use serde::Serialize;

use crate::IgnoredResource;

/// Maximum number of missing namespaces in a report.
pub const MAX_NAMESPACES: usize = 1_000;

/// Maximum number of exports whose target ports the servers request.
pub const MAX_FAILING_EXPORTS: usize = 20;

/// Maximum number of target ports of one export.
pub const MAX_TARGET_PORTS: usize = 16;

/// Maximum number of denials, and of notes about exports, in a report.
pub const MAX_NOTES: usize = 100;

/// Maximum number of Services that fail over under their own name, in a report.
pub const MAX_LOCAL_NAMES: usize = 2_000;

/// The AuthorizationPolicies that have recently denied connections, by exported service and client
/// cluster. The text is empty if the policies are unknown.
pub type Denials = BTreeMap<(ServiceId, ClusterId), String>;

/// The part of a cluster's measurements that explains problems.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Diagnostics {
    pub ignored: Vec<IgnoredResource>,
    /// The cluster imports no service of these namespaces, because it lacks them.
    pub missing_namespaces: BTreeSet<Namespace>,
    /// Only of the exports to which connections fail.
    pub target_ports: BTreeMap<ServiceId, BTreeSet<PortMapping>>,
    /// `None` if the agent has not reported it.
    pub ca_issuer: Option<CaIssuer>,
    pub denials: Denials,
    pub export_notes: Vec<ExportNote>,
    /// The imported services whose local Service has the label `isthmus.dev/cluster-local`.
    pub local_names: BTreeMap<ServiceId, LocalName>,
    /// Whether the cluster has no encrypted copy of the clusterset CA. False without Kubernetes.
    pub lacks_recovery_secret: bool,
}

/// Where the `cluster.local` name of a Service leads, if it should fail over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalName {
    /// To its ready pods.
    LocalPods,
    /// To other clusters, because no local pod is ready.
    OtherClusters,
    /// Neither a local pod is ready, nor can another cluster take the traffic.
    Unavailable,
    /// The Service cannot fail over, for this reason.
    Unsupported(String),
}

/// A setting of an export that can make its connections fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportNote {
    pub service: ServiceId,
    pub text: String,
    /// What to do if connections fail. `None` if the setting is an unlikely cause.
    pub next_step: Option<String>,
}

/// A TCP port of a Service, and a port of its ready endpoints behind it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortMapping {
    pub port: NonZeroU16,
    pub target: NonZeroU16,
}

/// The issuer of the CA that signs in a cluster. The agent reports it, and no server verifies it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CaIssuer {
    /// The id of the CA.
    pub ca: String,
    /// A distinguished name; empty if the CA is self-signed.
    pub issuer: String,
    /// The distinguished name of the root; empty if the CA is self-signed.
    pub root: String,
    /// The key identifier of the root, in hex.
    pub root_key_id: String,
    /// The name constraints of the CA and its issuers, as text; empty if there are none. `None`
    /// if the agent has not reported them.
    pub name_constraints: Option<String>,
}

/// A root CA, and the clusters whose CAs are below it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Root {
    /// A distinguished name; absent for a self-signed CA of one cluster.
    pub name: Option<String>,
    /// Its key identifier in hex; empty if it is unknown.
    pub key_id: String,
    pub clusters: Vec<ClusterId>,
}

impl CaIssuer {
    /// The issuer for operators.
    pub fn name(&self) -> &str {
        if self.issuer.is_empty() {
            "self-signed"
        } else {
            &self.issuer
        }
    }

    /// `None` if they are unknown, or if the CA has no root that other parties could trust.
    pub fn describe_name_constraints(&self) -> Option<&str> {
        match self.name_constraints.as_deref()? {
            "" if self.issuer.is_empty() => None,
            "" => Some("none"),
            text => Some(text),
        }
    }
}

/// Groups clusters by their root.
pub fn roots<'a>(issuers: impl IntoIterator<Item = (&'a ClusterId, &'a CaIssuer)>) -> Vec<Root> {
    let mut roots: Vec<Root> = Vec::new();

    for (cluster, issuer) in issuers {
        let name = Some(issuer.root.clone()).filter(|name| !name.is_empty());
        let is_same = |root: &&mut Root| {
            name.is_some() && root.name == name && root.key_id == issuer.root_key_id
        };

        match roots.iter_mut().find(is_same) {
            Some(root) => root.clusters.push(cluster.clone()),
            None => roots.push(Root {
                name,
                key_id: issuer.root_key_id.clone(),
                clusters: vec![cluster.clone()],
            }),
        }
    }
    roots
}

/// One sentence about all roots; `None` for fewer than two clusters.
pub fn describe_roots(roots: &[Root]) -> Option<String> {
    let clusters: usize = roots.iter().map(|root| root.clusters.len()).sum();
    if clusters < 2 {
        return None;
    }

    if clusters == roots.len() {
        return Some("No two clusters share a root CA.".to_owned());
    }

    let mut parts = Vec::new();
    let mut single = Vec::new();
    for root in roots {
        let names: Vec<&str> = root.clusters.iter().map(ClusterId::as_str).collect();
        match &root.name {
            Some(name) if names.len() > 1 => {
                parts.push(format!("{} share the root CA {name}", names.join(", ")));
            }
            _ => single.extend(names),
        }
    }

    if !single.is_empty() {
        parts.push(format!("not shared: {}", single.join(", ")));
    }
    Some(format!("Clusters {}.", parts.join("; ")))
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    fn describe(roots_of_clusters: [(&str, &str); 3]) -> String {
        let clusters: [ClusterId; 3] = ["east", "south", "west"].map(parse);
        let issuers = roots_of_clusters.map(|(root, key_id)| CaIssuer {
            root: root.to_owned(),
            root_key_id: key_id.to_owned(),
            ..CaIssuer::default()
        });

        describe_roots(&roots(clusters.iter().zip(&issuers))).unwrap()
    }

    #[test]
    fn clusters_share_a_root_only_with_the_same_name_and_key() {
        assert_eq!(describe([("", ""); 3]), "No two clusters share a root CA.");
        assert_eq!(
            describe([("O=a", "01"), ("O=a", "02"), ("O=a", "01")]),
            "Clusters east, west share the root CA O=a; not shared: south."
        );
    }
}
