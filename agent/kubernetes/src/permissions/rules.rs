//! The table of the RBAC rules.

use agent_mcs::names::RELEASE_ROLE;
use federation_model::user::LOGIN_SIGNER;

use super::Scope::{
    Cluster, DnsOperator, DnsRestart, ExportByLabel, Ingress, KubeSystem, NewNamespaces,
    OwnNamespace, Replicas, Secrets, Sidecars, Validation,
};
use super::{
    CA_CONFIG_MAP, IDENTITY_SECRET, JOIN_SECRET, LEASE, Rule, STATE_SECRETS, Scope, WEBHOOK_SECRET,
};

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
const CERTIFICATES: &str = "certificates.k8s.io";
const ADMISSION: &str = "admissionregistration.k8s.io";

const LOCAL_ADDRESSES: &str = "only the addresses of pods and nodes may use imports";
const SIGNS: &str = "a Service with state or a local role inherits no label of its namespace";
const CNI_POLICIES: &str = "neither the gateways nor a failover may bypass them";
const LOGINS: &str = "lets users log in";
const ELECTION: &str = "elects the leader among the replicas";
const WEBHOOK_CA: &str = "publishes the certificate of the webhook";
const GATEWAY_CA: &str = "publishes the CA certificates for gateways";
const SIDECAR_CA: &str = "publishes the CA certificates for sidecars";
const ROUTE_STATUS: &str = "reports whether sidecars and Gateways follow a route";
const VALIDATION_STATUS: &str = "reports validation errors in the resource";
const GATEWAY_STATUS: &str = "reports the state of Gateways";

/// All rules.
#[rustfmt::skip]
pub const RULES: &[Rule] = &[
    rule(Cluster, "", "namespaces", READ, "imports are created only in existing namespaces"),
    rule(
        Cluster,
        "",
        "nodes",
        READ,
        "zones and address ranges of pods, and addresses of the gateways if their Service has the type NodePort",
    ),
    rule(Cluster, "", "pods", &["list", "watch"], "knows the owners of addresses, for exports and imports"),
    rule(Cluster, "cilium.io", "ciliumnodes", &["list", "watch"], LOCAL_ADDRESSES),
    rule(
        Cluster,
        "",
        "services",
        WRITE,
        "reads exported Services; writes the derived Services of imports",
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
        "rbac.authorization.k8s.io",
        "clusterroles",
        &["get", "watch"],
        "makes its role the owner of failover endpoints, so that they end with the installation",
    )
    .named(RELEASE_ROLE),
    rule(Cluster, "apps", "statefulsets", &["list", "watch"], SIGNS),
    rule(Cluster, "apps", "deployments", &["list", "watch"], SIGNS),
    rule(Cluster, ADMISSION, "validatingwebhookconfigurations", &["list", "watch"], SIGNS),
    rule(Cluster, ADMISSION, "mutatingwebhookconfigurations", &["list", "watch"], SIGNS),
    rule(Cluster, "apiregistration.k8s.io", "apiservices", &["list", "watch"], SIGNS),
    rule(Cluster, "cilium.io", "ciliumnetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "cilium.io", "ciliumclusterwidenetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "crd.projectcalico.org", "networkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "crd.projectcalico.org", "globalnetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "crd.antrea.io", "networkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "crd.antrea.io", "clusternetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "networking.k8s.aws", "clusternetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "policy.networking.k8s.io", "adminnetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "policy.networking.k8s.io", "baselineadminnetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, "policy.networking.k8s.io", "clusternetworkpolicies", READ, CNI_POLICIES),
    rule(Cluster, MCS, "serviceexports", READ, "reads which Services are exported"),
    rule(Cluster, MCS, "serviceexports/status", &["patch"], "sets the conditions of exports"),
    rule(Cluster, MCS, "serviceimports", WRITE, "writes the imported services"),
    rule(Cluster, MCS, "serviceimports/status", &["patch"], "sets the exporters of imports"),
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
        "isthmus.dev",
        "trafficoverrides",
        READ,
        "reads drains that need no federation server",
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
    rule(Cluster, NETWORKING, "gateways", READ, "reads what gateways accept"),
    rule(Cluster, NETWORKING, "destinationrules", READ, "reads how sidecars use services"),
    rule(Cluster, NETWORKING, "serviceentries", READ, "reads external services"),
    rule(Cluster, NETWORKING, "workloadentries", READ, "reads the endpoints of external services"),
    rule(Cluster, NETWORKING, "sidecars", READ, "reads what sidecars may connect to"),
    rule(Cluster, NETWORKING, "virtualservices/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "gateways/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "destinationrules/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "serviceentries/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "workloadentries/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "sidecars/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, SECURITY, "authorizationpolicies", READ, "reads authorization policies"),
    rule(Cluster, SECURITY, "requestauthentications", READ, "reads which tokens workloads accept"),
    rule(
        Cluster,
        "isthmus.dev",
        "ratelimitpolicies",
        READ,
        "reads how many requests workloads accept",
    ),
    rule(Cluster, "isthmus.dev", "failoverpolicies/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, "isthmus.dev", "ratelimitpolicies/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, "isthmus.dev", "trafficoverrides/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, SECURITY, "peerauthentications/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, SECURITY, "requestauthentications/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, SECURITY, "authorizationpolicies/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "envoyfilters", READ, "reads patches for proxies"),
    rule(Cluster, NETWORKING, "envoyfilters/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "proxyconfigs", READ, UNSUPPORTED),
    rule(Cluster, NETWORKING, "proxyconfigs/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, NETWORKING, "workloadgroups", READ, "validating WorkloadGroups"),
    rule(Cluster, NETWORKING, "workloadgroups/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, EXTENSIONS, "wasmplugins", READ, UNSUPPORTED),
    rule(Cluster, EXTENSIONS, "wasmplugins/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, EXTENSIONS, "trafficextensions", READ, UNSUPPORTED),
    rule(Cluster, EXTENSIONS, "trafficextensions/status", &["patch"], VALIDATION_STATUS),
    rule(Cluster, TELEMETRY, "telemetries", READ, "reads what proxies report"),
    rule(Cluster, TELEMETRY, "telemetries/status", &["patch"], VALIDATION_STATUS),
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
    rule(Cluster, GATEWAY_API, "tlsroutes", READ, "reads where connections of Gateways go"),
    rule(Cluster, GATEWAY_API, "tcproutes", READ, "reads where connections of Gateways go"),
    rule(Cluster, GATEWAY_API, "udproutes", READ, "reads where datagrams of Gateways go"),
    rule(Cluster, GATEWAY_API, "gatewayclasses", READ, "reads which Gateways it manages"),
    rule(Cluster, GATEWAY_API, "gateways", READ, "reads what Gateways accept"),
    rule(Cluster, GATEWAY_API, "listenersets", READ, "reads what Gateways accept"),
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
    rule(Cluster, "authentication.k8s.io", "tokenreviews", &["create"], "authenticates gateways"),
    rule(Cluster, CERTIFICATES, "certificatesigningrequests", &["watch"], LOGINS),
    rule(Cluster, CERTIFICATES, "certificatesigningrequests/approval", &["patch"], LOGINS),
    rule(Cluster, CERTIFICATES, "certificatesigningrequests/status", &["patch"], LOGINS),
    rule(Cluster, CERTIFICATES, "signers", &["approve", "sign"], LOGINS).named(LOGIN_SIGNER),
    rule(Cluster, "authorization.k8s.io", "subjectaccessreviews", &["create"], LOGINS),
    rule(ExportByLabel, MCS, "serviceexports", &["create", "delete"], "exports labeled Services"),
    rule(NewNamespaces, "", "namespaces", &["create"], "creates the namespaces of imports"),
    rule(OwnNamespace, "", "secrets", &["create"], "stores the agent's identity"),
    rule(OwnNamespace, "", "secrets", &["get", "update", "patch"], "stores the agent's identity")
        .named(IDENTITY_SECRET),
    rule(OwnNamespace, "", "secrets", &["get"], "reads the join token").named(JOIN_SECRET),
    rule(OwnNamespace, "", "configmaps", &["create"], GATEWAY_CA),
    rule(OwnNamespace, "", "configmaps", &["get", "update", "patch"], GATEWAY_CA)
        .named(CA_CONFIG_MAP),
    rule(
        OwnNamespace,
        "",
        "services",
        &["get"],
        "reads the address of the agent's DNS, for CoreDNS",
    ),
    rule(Replicas, COORDINATION, "leases", &["create"], ELECTION),
    rule(Replicas, COORDINATION, "leases", &["get", "watch", "update"], ELECTION).named(LEASE),
    rule(Replicas, "", "pods", &["list", "watch"], "finds the other replicas and the gateways"),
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
        "pods/eviction",
        &["create"],
        "moves agents and gateways that share a node, and gateways whose node is cut off",
    ),
    rule(Replicas, "", "secrets", &["watch"], "follows the agent's identity")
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
    rule(Sidecars, "", "pods", READ, "reads the labels of pods, and which have a sidecar"),
    rule(Sidecars, GATEWAY_API, "httproutes/status", &["patch"], ROUTE_STATUS),
    rule(Sidecars, GATEWAY_API, "grpcroutes/status", &["patch"], ROUTE_STATUS),
    rule(Sidecars, "", "configmaps", &["create"], SIDECAR_CA),
    rule(Sidecars, "", "configmaps", &["get", "watch", "update", "patch"], SIDECAR_CA)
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
        Validation,
        ADMISSION,
        "validatingwebhookconfigurations",
        &["get", "watch", "patch"],
        WEBHOOK_CA,
    )
    .named("isthmus-validation"),
    rule(
        Ingress,
        GATEWAY_API,
        "gatewayclasses",
        &["create", "patch"],
        "creates the GatewayClass isthmus",
    ),
    rule(Ingress, GATEWAY_API, "gatewayclasses/status", &["patch"], GATEWAY_STATUS),
    rule(Ingress, GATEWAY_API, "gateways/status", &["patch"], GATEWAY_STATUS),
    rule(Ingress, GATEWAY_API, "listenersets/status", &["patch"], GATEWAY_STATUS),
    rule(Ingress, GATEWAY_API, "backendtlspolicies/status", &["patch"], GATEWAY_STATUS),
    rule(Ingress, GATEWAY_API, "tlsroutes/status", &["patch"], ROUTE_STATUS),
    rule(Ingress, GATEWAY_API, "tcproutes/status", &["patch"], ROUTE_STATUS),
    rule(Ingress, GATEWAY_API, "udproutes/status", &["patch"], ROUTE_STATUS),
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
    rule(Ingress, "", "configmaps", &["get"], "reads the CA certificates that Gateways refer to"),
    rule(
        KubeSystem,
        "",
        "configmaps",
        &["create"],
        "creates coredns-custom if the Corefile imports it",
    ),
    rule(KubeSystem, "", "configmaps", &["get", "patch"], "adds the stub zone to the Corefile")
        .named("coredns"),
    rule(KubeSystem, "", "configmaps", &["get", "patch"], "adds it to a managed Corefile")
        .named("coredns-custom"),
    rule(KubeSystem, "", "configmaps", &["get", "patch"], "adds it to the DNS cache of the nodes")
        .named("node-local-dns"),
    rule(KubeSystem, "", "configmaps", &["get", "patch"], "adds it to kube-dns").named("kube-dns"),
    rule(DnsOperator, "operator.openshift.io", "dnses", &["get", "patch"], "adds it on OpenShift")
        .named("default"),
    rule(
        DnsRestart,
        "apps",
        "deployments",
        &["get", "patch"],
        "restarts CoreDNS",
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
