//! The RBAC rules that the agent needs. A test compares the roles of the chart with this table, and `isthmus-agent
//! check` asks the API server about each rule.

use federation_model::Namespace;
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use kube::api::PostParams;
use kube::{Api, Client};

use self::Scope::{
    Cluster, DnsOperator, Ingress, KubeSystem, OwnNamespace, Replicas, Secrets, Sidecars,
};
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
    /// In the agent's own namespace, if it has replicas: a Role of its own.
    Replicas,
    /// In `kube-system`, if the agent configures the cluster's DNS: a Role.
    KubeSystem,
    /// Outside of namespaces, if the agent configures the cluster's DNS: a ClusterRole of its own.
    DnsOperator,
    /// In all namespaces, if there are sidecars: a ClusterRole of its own.
    Sidecars,
    /// In all namespaces, if the agent runs Gateways: a ClusterRole of its own.
    Ingress,
    /// In all namespaces, if Gateways or DestinationRules can name Secrets: a rule in the ClusterRole of that feature.
    Secrets,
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
/// The Secrets with the last valid state: two generations of up to four parts.
pub const STATE_SECRETS: [[&str; 4]; 2] = [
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

const READ: &[&str] = &["get", "list", "watch"];
const WRITE: &[&str] = &["get", "list", "watch", "create", "patch", "delete"];

const GATEWAY_API: &str = "gateway.networking.k8s.io";
const MCS: &str = "multicluster.x-k8s.io";
const NETWORKING: &str = "networking.istio.io";
const SECURITY: &str = "security.istio.io";
const EXTENSIONS: &str = "extensions.istio.io";
const UNSUPPORTED: &str = "reports that these resources have no effect";
const TELEMETRY: &str = "telemetry.istio.io";
const COORDINATION: &str = "coordination.k8s.io";
const ADMISSION: &str = "admissionregistration.k8s.io";

const ELECTION: &str = "elects the leader among the replicas";
const WEBHOOK_CA: &str = "publishes the certificate of the webhook";
const GATEWAY_CA: &str = "publishes the CA certificates for gateways";
const SIDECAR_CA: &str = "publishes the CA certificates for sidecars";
const ROUTE_STATUS: &str = "reports whether sidecars and Gateways follow a route";
const VALIDATION_STATUS: &str = "reports validation errors in the resource";
const GATEWAY_STATUS: &str = "reports the state of Gateways";

/// All rules.
pub const RULES: &[Rule] = &[
    rule(
        Cluster,
        "",
        "namespaces",
        READ,
        "imports are created only in existing namespaces",
    ),
    rule(
        Cluster,
        "",
        "nodes",
        READ,
        "zones of pods, and addresses of the gateways if their Service has the type NodePort",
    ),
    rule(
        Cluster,
        "",
        "services",
        WRITE,
        "reads exported Services; writes the derived Services of imports",
    ),
    rule(
        Cluster,
        "",
        "services/status",
        &["patch"],
        "sets the VIPs of derived Services",
    ),
    rule(
        Cluster,
        "discovery.k8s.io",
        "endpointslices",
        WRITE,
        "reads the endpoints of exported Services; writes the EndpointSlices of imports",
    ),
    rule(
        Cluster,
        "discovery.k8s.io",
        "endpointslices/restricted",
        &["create"],
        "OpenShift requires it for EndpointSlices with the addresses of pods",
    ),
    rule(
        Cluster,
        "networking.k8s.io",
        "networkpolicies",
        READ,
        "local clients must not bypass them through the gateways",
    ),
    rule(
        Cluster,
        MCS,
        "serviceexports",
        READ,
        "reads which Services are exported",
    ),
    rule(
        Cluster,
        MCS,
        "serviceexports/status",
        &["patch"],
        "sets the conditions of exports",
    ),
    rule(
        Cluster,
        MCS,
        "serviceimports",
        WRITE,
        "writes the imported services",
    ),
    rule(
        Cluster,
        MCS,
        "serviceimports/status",
        &["patch"],
        "sets the exporters of imports",
    ),
    rule(
        Cluster,
        "about.k8s.io",
        "clusterproperties",
        WRITE,
        "writes the names of the cluster and the clusterset",
    ),
    rule(
        Cluster,
        "isthmus.dev",
        "failoverpolicies",
        READ,
        "reads how traffic fails over to other clusters",
    ),
    rule(
        Cluster,
        SECURITY,
        "peerauthentications",
        READ,
        "reads which workloads accept connections without mTLS",
    ),
    rule(
        Cluster,
        NETWORKING,
        "virtualservices",
        READ,
        "reads where requests of sidecars and gateways go",
    ),
    rule(
        Cluster,
        NETWORKING,
        "gateways",
        READ,
        "reads what gateways accept",
    ),
    rule(
        Cluster,
        NETWORKING,
        "destinationrules",
        READ,
        "reads how sidecars use services",
    ),
    rule(
        Cluster,
        NETWORKING,
        "serviceentries",
        READ,
        "reads external services",
    ),
    rule(
        Cluster,
        NETWORKING,
        "workloadentries",
        READ,
        "reads the endpoints of external services",
    ),
    rule(
        Cluster,
        NETWORKING,
        "sidecars",
        READ,
        "reads what sidecars may connect to",
    ),
    rule(
        Cluster,
        NETWORKING,
        "virtualservices/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        NETWORKING,
        "gateways/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        NETWORKING,
        "destinationrules/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        NETWORKING,
        "serviceentries/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        NETWORKING,
        "workloadentries/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        NETWORKING,
        "sidecars/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        SECURITY,
        "authorizationpolicies",
        READ,
        "reads authorization policies",
    ),
    rule(
        Cluster,
        SECURITY,
        "requestauthentications",
        READ,
        "reads which tokens workloads accept",
    ),
    rule(
        Cluster,
        "isthmus.dev",
        "ratelimitpolicies",
        READ,
        "reads how many requests workloads accept",
    ),
    rule(
        Cluster,
        SECURITY,
        "peerauthentications/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        SECURITY,
        "requestauthentications/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        SECURITY,
        "authorizationpolicies/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        NETWORKING,
        "envoyfilters",
        READ,
        "reads patches for proxies",
    ),
    rule(
        Cluster,
        NETWORKING,
        "envoyfilters/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(Cluster, NETWORKING, "proxyconfigs", READ, UNSUPPORTED),
    rule(
        Cluster,
        NETWORKING,
        "proxyconfigs/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        NETWORKING,
        "workloadgroups",
        READ,
        "validating WorkloadGroups",
    ),
    rule(
        Cluster,
        NETWORKING,
        "workloadgroups/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(Cluster, EXTENSIONS, "wasmplugins", READ, UNSUPPORTED),
    rule(
        Cluster,
        EXTENSIONS,
        "wasmplugins/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(Cluster, EXTENSIONS, "trafficextensions", READ, UNSUPPORTED),
    rule(
        Cluster,
        EXTENSIONS,
        "trafficextensions/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        TELEMETRY,
        "telemetries",
        READ,
        "reads what proxies report",
    ),
    rule(
        Cluster,
        TELEMETRY,
        "telemetries/status",
        &["patch"],
        VALIDATION_STATUS,
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "httproutes",
        READ,
        "reads where requests of sidecars and Gateways go",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "grpcroutes",
        READ,
        "reads where requests of sidecars and Gateways go",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "tlsroutes",
        READ,
        "reads where connections of Gateways go",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "tcproutes",
        READ,
        "reads where connections of Gateways go",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "udproutes",
        READ,
        "reads where datagrams of Gateways go",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "gatewayclasses",
        READ,
        "reads which Gateways it manages",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "gateways",
        READ,
        "reads what Gateways accept",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "listenersets",
        READ,
        "reads what Gateways accept",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "referencegrants",
        READ,
        "reads which references between namespaces are allowed",
    ),
    rule(
        Cluster,
        GATEWAY_API,
        "backendtlspolicies",
        READ,
        "reads which services expect TLS from Gateways",
    ),
    rule(
        Cluster,
        "events.k8s.io",
        "events",
        &["create", "patch"],
        "reports changes and problems of objects",
    ),
    rule(
        Cluster,
        "authentication.k8s.io",
        "tokenreviews",
        &["create"],
        "authenticates gateways",
    ),
    rule(
        OwnNamespace,
        "",
        "secrets",
        &["create"],
        "stores the agent's identity",
    ),
    rule(
        OwnNamespace,
        "",
        "secrets",
        &["get", "update", "patch"],
        "stores the agent's identity",
    )
    .named(IDENTITY_SECRET),
    rule(
        OwnNamespace,
        "",
        "secrets",
        &["get"],
        "reads the join token",
    )
    .named(JOIN_SECRET),
    rule(OwnNamespace, "", "configmaps", &["create"], GATEWAY_CA),
    rule(
        OwnNamespace,
        "",
        "configmaps",
        &["get", "update", "patch"],
        GATEWAY_CA,
    )
    .named(CA_CONFIG_MAP),
    rule(
        OwnNamespace,
        "",
        "services",
        &["get"],
        "reads the address of the agent's DNS, for CoreDNS",
    ),
    rule(Replicas, COORDINATION, "leases", &["create"], ELECTION),
    rule(
        Replicas,
        COORDINATION,
        "leases",
        &["get", "watch", "update"],
        ELECTION,
    )
    .named(LEASE),
    rule(
        Replicas,
        "",
        "pods",
        &["list", "watch"],
        "finds the other replicas and the gateways",
    ),
    rule(
        Replicas,
        "",
        "pods/status",
        &["patch"],
        "removes unresponsive agents and gateways from their Services",
    ),
    rule(
        Replicas,
        "",
        "secrets",
        &["watch"],
        "follows the agent's identity",
    )
    .named(IDENTITY_SECRET),
    rule(
        Replicas,
        "",
        "secrets",
        &["get", "watch", "patch"],
        "shares the certificate of the webhook",
    )
    .named(WEBHOOK_SECRET),
    state_rule(STATE_SECRETS[0][0]),
    state_rule(STATE_SECRETS[0][1]),
    state_rule(STATE_SECRETS[0][2]),
    state_rule(STATE_SECRETS[0][3]),
    state_rule(STATE_SECRETS[1][0]),
    state_rule(STATE_SECRETS[1][1]),
    state_rule(STATE_SECRETS[1][2]),
    state_rule(STATE_SECRETS[1][3]),
    rule(
        Sidecars,
        "",
        "pods",
        READ,
        "reads the labels of pods, and which have a sidecar",
    ),
    rule(
        Sidecars,
        GATEWAY_API,
        "httproutes/status",
        &["patch"],
        ROUTE_STATUS,
    ),
    rule(
        Sidecars,
        GATEWAY_API,
        "grpcroutes/status",
        &["patch"],
        ROUTE_STATUS,
    ),
    rule(Sidecars, "", "configmaps", &["create"], SIDECAR_CA),
    rule(
        Sidecars,
        "",
        "configmaps",
        &["get", "watch", "update", "patch"],
        SIDECAR_CA,
    )
    .named(CA_CONFIG_MAP),
    rule(
        Sidecars,
        ADMISSION,
        "mutatingwebhookconfigurations",
        &["get", "watch", "patch"],
        WEBHOOK_CA,
    )
    .named("isthmus-sidecars"),
    rule(
        Sidecars,
        ADMISSION,
        "validatingwebhookconfigurations",
        &["get", "watch", "patch"],
        WEBHOOK_CA,
    )
    .named("isthmus-validation"),
    rule(
        Sidecars,
        ADMISSION,
        "validatingwebhookconfigurations",
        &["list"],
        "finds an Istio that validates its resources itself",
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "gatewayclasses",
        &["create", "patch"],
        "creates the GatewayClass isthmus",
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "gatewayclasses/status",
        &["patch"],
        GATEWAY_STATUS,
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "gateways/status",
        &["patch"],
        GATEWAY_STATUS,
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "listenersets/status",
        &["patch"],
        GATEWAY_STATUS,
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "backendtlspolicies/status",
        &["patch"],
        GATEWAY_STATUS,
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "tlsroutes/status",
        &["patch"],
        ROUTE_STATUS,
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "tcproutes/status",
        &["patch"],
        ROUTE_STATUS,
    ),
    rule(
        Ingress,
        GATEWAY_API,
        "udproutes/status",
        &["patch"],
        ROUTE_STATUS,
    ),
    rule(
        Ingress,
        "apps",
        "deployments",
        &["get", "list", "create", "patch", "delete"],
        "runs the Envoys of Gateways",
    ),
    rule(
        Ingress,
        "policy",
        "poddisruptionbudgets",
        &["get", "create", "patch", "delete"],
        "keeps Envoys of Gateways during a drain",
    ),
    rule(
        Ingress,
        "",
        "serviceaccounts",
        &["get", "create", "patch", "delete"],
        "gives the Envoys of Gateways an identity",
    ),
    rule(
        Secrets,
        "",
        "secrets",
        &["get"],
        "reads the certificates that Gateways and DestinationRules refer to",
    ),
    rule(
        Ingress,
        "",
        "configmaps",
        &["get"],
        "reads the CA certificates that Gateways refer to",
    ),
    rule(
        KubeSystem,
        "",
        "configmaps",
        &["create"],
        "creates coredns-custom if the Corefile imports it",
    ),
    rule(
        KubeSystem,
        "",
        "configmaps",
        &["get", "patch"],
        "adds the stub zone to the Corefile",
    )
    .named("coredns"),
    rule(
        KubeSystem,
        "",
        "configmaps",
        &["get", "patch"],
        "adds it to a managed Corefile",
    )
    .named("coredns-custom"),
    rule(
        KubeSystem,
        "",
        "configmaps",
        &["get", "patch"],
        "adds it to the DNS cache of the nodes",
    )
    .named("node-local-dns"),
    rule(
        KubeSystem,
        "",
        "configmaps",
        &["get", "patch"],
        "adds it to kube-dns",
    )
    .named("kube-dns"),
    rule(
        DnsOperator,
        "operator.openshift.io",
        "dnses",
        &["get", "patch"],
        "adds it on OpenShift",
    )
    .named("default"),
    rule(
        KubeSystem,
        "apps",
        "deployments",
        &["get", "patch"],
        "restarts CoreDNS if it does not reload its Corefile",
    )
    .named("coredns"),
];

const fn rule(
    scope: Scope,
    group: &'static str,
    resource: &'static str,
    verbs: &'static [&'static str],
    purpose: &'static str,
) -> Rule {
    Rule {
        group,
        resource,
        verbs,
        scope,
        name: None,
        purpose,
    }
}

const fn state_rule(name: &'static str) -> Rule {
    rule(
        Replicas,
        "",
        "secrets",
        &["get", "patch"],
        "stores the last valid state",
    )
    .named(name)
}

impl Rule {
    const fn named(self, name: &'static str) -> Self {
        Self {
            name: Some(name),
            ..self
        }
    }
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
            Cluster | Sidecars | Ingress | Secrets | DnsOperator => "the whole cluster",
            OwnNamespace | Replicas => "the agent's namespace",
            KubeSystem => "kube-system",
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
        Cluster | OwnNamespace => true,
        Replicas | KubeSystem | DnsOperator | Sidecars | Ingress | Secrets => {
            optional.contains(&scope)
        }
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
        Cluster | Sidecars | Ingress | Secrets | DnsOperator => None,
        OwnNamespace | Replicas => Some(own.to_string()),
        KubeSystem => Some("kube-system".to_owned()),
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
