//! The RBAC rules that the agent needs. A test compares the roles of the chart with this table, and `isthmus-agent
//! check` asks the API server about each rule.

use federation_model::Namespace;
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use kube::api::PostParams;
use kube::{Api, Client};

use crate::connect::ApiServerError;

/// Maximum number of concurrent access reviews.
const MAX_CONCURRENT: usize = 8;

/// A rule for one resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// API group; empty for the core group.
    pub group: &'static str,
    /// The resource, with its subresource if any, such as `services/status`.
    pub resource: &'static str,
    /// The verbs.
    pub verbs: &'static [&'static str],
    /// Where the rule applies.
    pub scope: Scope,
    /// The only object that the rule allows. `create` cannot be restricted by name, so rules with a name do not have
    /// it.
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
    /// In `kube-system`, if the agent configures CoreDNS: a Role.
    KubeSystem,
    /// In all namespaces, if there are sidecars: a ClusterRole of its own.
    Sidecars,
    /// In all namespaces, if the agent runs Gateways: a ClusterRole of its own.
    Ingress,
}

/// The Secret with the agent's identity.
pub const IDENTITY_SECRET: &str = "isthmus-agent";
/// The ConfigMap with the CA certificates of the cluster's trust domain.
pub const CA_CONFIG_MAP: &str = "isthmus-ca";
/// The Secret with the join token.
pub const JOIN_SECRET: &str = "isthmus-join";

const READ: &[&str] = &["get", "list", "watch"];
const WRITE: &[&str] = &["get", "list", "watch", "create", "patch", "delete"];

const GATEWAY_API: &str = "gateway.networking.k8s.io";
const ROUTE_STATUS: &str = "reports whether sidecars and Gateways follow a route";
const DOCUMENT_STATUS: &str = "reports validation errors in the resource";
const GATEWAY_STATUS: &str = "reports the state of Gateways";

/// All rules.
pub const RULES: &[Rule] = &[
    cluster("", "namespaces", READ, "imports are created only in existing namespaces"),
    cluster("", "nodes", READ, "addresses of the gateways if their Service has the type NodePort"),
    cluster("", "services", WRITE, "reads exported Services; writes the derived Services of imports"),
    cluster("", "services/status", &["patch"], "sets the VIPs of derived Services"),
    cluster(
        "discovery.k8s.io",
        "endpointslices",
        WRITE,
        "reads the endpoints of exported Services; writes the EndpointSlices of imports",
    ),
    cluster("multicluster.x-k8s.io", "serviceexports", READ, "reads which Services are exported"),
    cluster("multicluster.x-k8s.io", "serviceexports/status", &["patch"], "sets the conditions of exports"),
    cluster("multicluster.x-k8s.io", "serviceimports", WRITE, "writes the imported services"),
    cluster("multicluster.x-k8s.io", "serviceimports/status", &["patch"], "sets the exporters of imports"),
    cluster("about.k8s.io", "clusterproperties", WRITE, "writes the names of the cluster and the clusterset"),
    cluster("isthmus.dev", "failoverpolicies", READ, "reads how traffic fails over to other clusters"),
    cluster(
        "security.istio.io",
        "peerauthentications",
        READ,
        "reads which workloads accept connections without mTLS",
    ),
    cluster(
        "networking.istio.io",
        "virtualservices",
        READ,
        "reads where requests of sidecars and gateways go",
    ),
    cluster("networking.istio.io", "gateways", READ, "reads what gateways accept"),
    cluster("networking.istio.io", "destinationrules", READ, "reads how sidecars use services"),
    cluster("networking.istio.io", "serviceentries", READ, "reads external services"),
    cluster("networking.istio.io", "workloadentries", READ, "reads the endpoints of external services"),
    cluster("networking.istio.io", "sidecars", READ, "reads what sidecars may connect to"),
    cluster("networking.istio.io", "virtualservices/status", &["patch"], DOCUMENT_STATUS),
    cluster("networking.istio.io", "gateways/status", &["patch"], DOCUMENT_STATUS),
    cluster("networking.istio.io", "destinationrules/status", &["patch"], DOCUMENT_STATUS),
    cluster("networking.istio.io", "serviceentries/status", &["patch"], DOCUMENT_STATUS),
    cluster("networking.istio.io", "workloadentries/status", &["patch"], DOCUMENT_STATUS),
    cluster("networking.istio.io", "sidecars/status", &["patch"], DOCUMENT_STATUS),
    cluster("security.istio.io", "authorizationpolicies", READ, "reads authorization policies"),
    cluster("security.istio.io", "requestauthentications", READ, "reads which tokens workloads accept"),
    cluster("isthmus.dev", "ratelimitpolicies", READ, "reads how many requests workloads accept"),
    cluster("security.istio.io", "peerauthentications/status", &["patch"], DOCUMENT_STATUS),
    cluster("security.istio.io", "requestauthentications/status", &["patch"], DOCUMENT_STATUS),
    cluster("security.istio.io", "authorizationpolicies/status", &["patch"], DOCUMENT_STATUS),
    cluster(GATEWAY_API, "httproutes", READ, "reads where requests of sidecars and Gateways go"),
    cluster(GATEWAY_API, "grpcroutes", READ, "reads where requests of sidecars and Gateways go"),
    cluster(GATEWAY_API, "tlsroutes", READ, "reads where connections of Gateways go"),
    cluster(GATEWAY_API, "tcproutes", READ, "reads where connections of Gateways go"),
    cluster(GATEWAY_API, "udproutes", READ, "reads where datagrams of Gateways go"),
    cluster(GATEWAY_API, "gatewayclasses", READ, "reads which Gateways it manages"),
    cluster(GATEWAY_API, "gateways", READ, "reads what Gateways accept"),
    cluster(GATEWAY_API, "listenersets", READ, "reads what Gateways accept"),
    cluster(GATEWAY_API, "referencegrants", READ, "reads which references between namespaces are allowed"),
    cluster(GATEWAY_API, "backendtlspolicies", READ, "reads which services expect TLS from Gateways"),
    cluster("events.k8s.io", "events", &["create", "patch"], "reports changes and problems of objects"),
    cluster("authentication.k8s.io", "tokenreviews", &["create"], "authenticates gateways"),
    own("secrets", &["create"], None, "stores the agent's identity"),
    own("secrets", &["get", "update", "patch"], Some(IDENTITY_SECRET), "stores the agent's identity"),
    own("secrets", &["get"], Some(JOIN_SECRET), "reads the join token"),
    own("configmaps", &["create"], None, "publishes the CA certificates for gateways"),
    own(
        "configmaps",
        &["get", "update", "patch"],
        Some(CA_CONFIG_MAP),
        "publishes the CA certificates for gateways",
    ),
    own("services", &["get"], None, "reads the address of the agent's DNS, for CoreDNS"),
    sidecars("", "pods", READ, None, "reads which pods have a sidecar"),
    sidecars(GATEWAY_API, "httproutes/status", &["patch"], None, ROUTE_STATUS),
    sidecars(GATEWAY_API, "grpcroutes/status", &["patch"], None, ROUTE_STATUS),
    sidecars("", "configmaps", &["create"], None, "publishes the CA certificates for sidecars"),
    sidecars(
        "",
        "configmaps",
        &["get", "update", "patch"],
        Some(CA_CONFIG_MAP),
        "publishes the CA certificates for sidecars",
    ),
    sidecars(
        "admissionregistration.k8s.io",
        "mutatingwebhookconfigurations",
        &["get", "patch"],
        Some("isthmus-sidecars"),
        "publishes the certificate of the webhook",
    ),
    sidecars(
        "admissionregistration.k8s.io",
        "validatingwebhookconfigurations",
        &["get", "patch"],
        Some("isthmus-validation"),
        "publishes the certificate of the webhook",
    ),
    sidecars(
        "admissionregistration.k8s.io",
        "validatingwebhookconfigurations",
        &["list"],
        None,
        "finds an Istio that validates its resources itself",
    ),
    ingress(GATEWAY_API, "gatewayclasses", &["create", "patch"], "creates the GatewayClass isthmus"),
    ingress(GATEWAY_API, "gatewayclasses/status", &["patch"], GATEWAY_STATUS),
    ingress(GATEWAY_API, "gateways/status", &["patch"], GATEWAY_STATUS),
    ingress(GATEWAY_API, "listenersets/status", &["patch"], GATEWAY_STATUS),
    ingress(GATEWAY_API, "backendtlspolicies/status", &["patch"], GATEWAY_STATUS),
    ingress(GATEWAY_API, "tlsroutes/status", &["patch"], ROUTE_STATUS),
    ingress(GATEWAY_API, "tcproutes/status", &["patch"], ROUTE_STATUS),
    ingress(GATEWAY_API, "udproutes/status", &["patch"], ROUTE_STATUS),
    ingress(
        "apps",
        "deployments",
        &["get", "list", "create", "patch", "delete"],
        "runs the Envoys of Gateways",
    ),
    ingress(
        "",
        "serviceaccounts",
        &["get", "create", "patch", "delete"],
        "gives the Envoys of Gateways an identity",
    ),
    ingress("", "secrets", &["get"], "reads the certificates that Gateways refer to"),
    ingress("", "configmaps", &["get"], "reads the CA certificates that Gateways refer to"),
    core_dns("", "configmaps", &["create"], None, "creates coredns-custom if the Corefile imports it"),
    core_dns("", "configmaps", &["get", "patch"], Some("coredns"), "adds the stub zone to the Corefile"),
    core_dns("", "configmaps", &["get", "patch"], Some("coredns-custom"), "adds it to a managed Corefile"),
    core_dns(
        "",
        "configmaps",
        &["get", "patch"],
        Some("node-local-dns"),
        "adds it to the DNS cache of the nodes",
    ),
    core_dns(
        "apps",
        "deployments",
        &["get", "patch"],
        Some("coredns"),
        "restarts CoreDNS if it does not reload its Corefile",
    ),
];

const fn cluster(
    group: &'static str,
    resource: &'static str,
    verbs: &'static [&'static str],
    purpose: &'static str,
) -> Rule {
    Rule { group, resource, verbs, scope: Scope::Cluster, name: None, purpose }
}

const fn own(
    resource: &'static str,
    verbs: &'static [&'static str],
    name: Option<&'static str>,
    purpose: &'static str,
) -> Rule {
    Rule { group: "", resource, verbs, scope: Scope::OwnNamespace, name, purpose }
}

const fn sidecars(
    group: &'static str,
    resource: &'static str,
    verbs: &'static [&'static str],
    name: Option<&'static str>,
    purpose: &'static str,
) -> Rule {
    Rule { group, resource, verbs, scope: Scope::Sidecars, name, purpose }
}

const fn ingress(
    group: &'static str,
    resource: &'static str,
    verbs: &'static [&'static str],
    purpose: &'static str,
) -> Rule {
    Rule { group, resource, verbs, scope: Scope::Ingress, name: None, purpose }
}

const fn core_dns(
    group: &'static str,
    resource: &'static str,
    verbs: &'static [&'static str],
    name: Option<&'static str>,
    purpose: &'static str,
) -> Rule {
    Rule { group, resource, verbs, scope: Scope::KubeSystem, name, purpose }
}

/// Verbs of a rule that the agent lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingPermission {
    /// The rule.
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
            Scope::Cluster | Scope::Sidecars | Scope::Ingress => "the whole cluster",
            Scope::OwnNamespace => "the agent's namespace",
            Scope::KubeSystem => "kube-system",
        };
        write!(f, " in {place}: {}", self.purpose)
    }
}

/// The cluster-wide rule for a resource.
pub fn read_rule(group: &str, resource: &str) -> Option<&'static Rule> {
    RULES.iter().find(|rule| rule.scope == Scope::Cluster && rule.group == group && rule.resource == resource)
}

/// Checks all cluster-wide rules and those for `own`, the agent's namespace, by SelfSubjectAccessReviews, which every
/// authenticated user may create. `optional` lists which of the other scopes apply.
///
/// # Errors
/// If a review fails.
pub async fn missing_permissions(
    client: &Client,
    own: &Namespace,
    optional: &[Scope],
) -> Result<Vec<MissingPermission>, ApiServerError> {
    let applies = |scope: Scope| match scope {
        Scope::Cluster | Scope::OwnNamespace => true,
        Scope::KubeSystem | Scope::Sidecars | Scope::Ingress => optional.contains(&scope),
    };
    let rules = RULES.iter().filter(|rule| applies(rule.scope));
    let reviews = futures::stream::iter(rules.map(|rule| missing_verbs(client, own, rule)));
    let all: Vec<Option<MissingPermission>> = reviews.buffered(MAX_CONCURRENT).try_collect().await?;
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
        Scope::Cluster | Scope::Sidecars | Scope::Ingress => None,
        Scope::OwnNamespace => Some(own.to_string()),
        Scope::KubeSystem => Some("kube-system".to_owned()),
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
