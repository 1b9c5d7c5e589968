//! The RBAC rules that the agent needs. A test compares the roles of the chart with this table, and
//! `isthmus-agent check` asks the API server about each rule.

mod rules;

use federation_model::Namespace;
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use kube::api::PostParams;
use kube::{Api, Client};

use self::Scope::{
    Cluster, DnsOperator, DnsRestart, ExportByLabel, Ingress, KubeSystem, NewNamespaces,
    OwnNamespace, Replicas, Secrets, Sidecars, Validation,
};
pub use self::rules::RULES;
use crate::connect::ApiServerError;

/// Maximum number of concurrent access reviews.
const MAX_CONCURRENT: usize = 8;

/// A rule for one resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// API group; empty for the core group.
    pub group: &'static str,
    /// The resource, with its subresource if any, such as `serviceimports/status`.
    pub resource: &'static str,
    pub verbs: &'static [&'static str],
    /// Where the rule applies.
    pub scope: Scope,
    /// The only object that the rule allows. `create` cannot be restricted by name, so rules with a
    /// name do not have it.
    pub name: Option<&'static str>,
    /// What the agent needs it for.
    pub purpose: &'static str,
}

/// Where a rule applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// In all namespaces: a ClusterRole with a ClusterRoleBinding.
    Cluster,
    /// In the agent's own namespace: a Role.
    OwnNamespace,
    /// In the agent's own namespace, if it has replicas: a Role of its own.
    Replicas,
    /// In `kube-system`, if the agent configures the cluster's DNS: a Role.
    KubeSystem,
    /// In `kube-system`, if the agent restarts CoreDNS: a rule in that Role.
    DnsRestart,
    /// Outside of namespaces, if the agent configures the cluster's DNS: a ClusterRole of its own.
    DnsOperator,
    /// Outside of namespaces, if the agent serves the validating webhook: a ClusterRole of its own.
    Validation,
    /// In all namespaces, if there are sidecars: a ClusterRole of its own.
    Sidecars,
    /// In all namespaces, if the agent runs Gateways: a ClusterRole of its own.
    Ingress,
    /// In all namespaces, if Gateways or DestinationRules can name Secrets: a rule in the
    /// ClusterRole of that feature.
    Secrets,
    /// In all namespaces, if labels start exports: a rule in the agent's ClusterRole.
    ExportByLabel,
    /// Outside of namespaces, if the agent creates the namespaces of imports: a rule in that role.
    NewNamespaces,
}

/// The Secret with the agent's identity.
pub const IDENTITY_SECRET: &str = "isthmus-agent";
/// The ConfigMap with the CA certificates of the cluster's trust domain.
pub const CA_CONFIG_MAP: &str = "isthmus-ca";
/// The Secret with the join token.
pub const JOIN_SECRET: &str = "isthmus-join";
/// The Lease of the leader among the replicas.
pub const LEASE: &str = "isthmus-agent";
/// The Secret with the certificates of the webhooks.
pub const WEBHOOK_SECRET: &str = "isthmus-webhook";
/// The Secrets with the last valid state: two generations of four parts. The chart can add more.
const STATE_SECRETS: [[&str; 4]; 2] = [
    [
        "isthmus-state-a0",
        "isthmus-state-a1",
        "isthmus-state-a2",
        "isthmus-state-a3",
    ],
    [
        "isthmus-state-b0",
        "isthmus-state-b1",
        "isthmus-state-b2",
        "isthmus-state-b3",
    ],
];

/// Verbs of a rule that the agent lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingPermission {
    pub rule: Rule,
    /// The missing verbs.
    pub verbs: Vec<&'static str>,
}

impl std::fmt::Display for MissingPermission {
    /// `list, watch of discovery.k8s.io/endpointslices in the whole cluster: PURPOSE`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {}", self.verbs.join(", "), self.rule)
    }
}

impl std::fmt::Display for Rule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if !self.group.is_empty() {
            write!(f, "{}/", self.group)?;
        }

        f.write_str(self.resource)?;
        if let Some(name) = self.name {
            write!(f, " {name}")?;
        }

        let place = match self.scope {
            ExportByLabel | NewNamespaces | Cluster | Validation | Sidecars | Ingress | Secrets
            | DnsOperator => "the whole cluster",
            OwnNamespace | Replicas => "the agent's namespace",
            KubeSystem | DnsRestart => "kube-system",
        };
        write!(f, " in {place}: {}", self.purpose)
    }
}

/// The cluster-wide rule for a resource.
pub fn read_rule(group: &str, resource: &str) -> Option<&'static Rule> {
    RULES
        .iter()
        .find(|rule| rule.scope == Cluster && rule.group == group && rule.resource == resource)
}

/// Checks all cluster-wide rules and those for `own`, the agent's namespace, by
/// SelfSubjectAccessReviews, which every authenticated user may create. `optional` lists which of
/// the other scopes apply.
///
/// # Errors
/// If a review fails.
pub async fn missing_permissions(
    client: &Client,
    own: &Namespace,
    optional: &[Scope],
) -> Result<Vec<MissingPermission>, ApiServerError> {
    let applies = |scope: Scope| match scope {
        Cluster | OwnNamespace => true,
        Replicas | KubeSystem | DnsRestart | DnsOperator | Validation | Sidecars | Ingress
        | Secrets | ExportByLabel | NewNamespaces => optional.contains(&scope),
    };

    let rules = RULES.iter().filter(|rule| applies(rule.scope));
    let reviews = futures::stream::iter(rules.map(|rule| missing_verbs(client, own, rule)));
    let all: Vec<Option<MissingPermission>> =
        reviews.buffered(MAX_CONCURRENT).try_collect().await?;
    Ok(all.into_iter().flatten().collect())
}

async fn missing_verbs(
    client: &Client,
    own: &Namespace,
    rule: &'static Rule,
) -> Result<Option<MissingPermission>, ApiServerError> {
    let mut verbs = Vec::new();
    for verb in rule.verbs {
        if !is_allowed(client, own, rule, verb).await? {
            verbs.push(*verb);
        }
    }
    Ok((!verbs.is_empty()).then_some(MissingPermission { rule: *rule, verbs }))
}

async fn is_allowed(
    client: &Client,
    own: &Namespace,
    rule: &Rule,
    verb: &str,
) -> Result<bool, ApiServerError> {
    let (resource, subresource) = match rule.resource.split_once('/') {
        Some((resource, sub)) => (resource, Some(sub.to_owned())),
        None => (rule.resource, None),
    };

    let namespace = match rule.scope {
        Cluster | Validation | Sidecars | Ingress | Secrets | DnsOperator | ExportByLabel
        | NewNamespaces => None,
        OwnNamespace | Replicas => Some(own.to_string()),
        KubeSystem | DnsRestart => Some("kube-system".to_owned()),
    };

    let review = SelfSubjectAccessReview {
        spec: SelfSubjectAccessReviewSpec {
            resource_attributes: Some(ResourceAttributes {
                group: Some(rule.group.to_owned()),
                resource: Some(resource.to_owned()),
                subresource,
                verb: Some(verb.to_owned()),
                name: rule.name.map(str::to_owned),
                namespace,
                ..ResourceAttributes::default()
            }),
            ..SelfSubjectAccessReviewSpec::default()
        },
        ..SelfSubjectAccessReview::default()
    };

    let api: Api<SelfSubjectAccessReview> = Api::all(client.clone());
    let review = api.create(&PostParams::default(), &review).await;
    let review = review.map_err(|error| ApiServerError::from_kube(&error))?;
    Ok(review.status.is_some_and(|status| status.allowed))
}

#[cfg(test)]
mod tests;
