//! The table `[source.kubernetes]`, and `[control]` and `[gateway]`, which are valid only together
//! with it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::str::FromStr;

use agent_kubernetes::coredns::RestartPolicy;
use agent_kubernetes::logins::ROLE_GROUP;
use agent_mcs::PortRange;
use agent_objects::service_labels::ExportByLabel;
use agent_policy::{ClusterDomain, RootNamespaces};
use agent_translate::cluster::AmbientSettings;
use agent_translate::{MeshSettings, Proxies};
use federation_model::{Namespace, ServiceId};
use serde::Deserialize;

use super::environment::Environment;
use super::imports::ImportsConfig;
use super::problems::Problems;
use super::replicas::ReplicaConfig;
use super::sidecars::SidecarConfig;

/// The default system namespace.
const NAMESPACE: &str = "isthmus-system";
/// The Service of the agent's DNS server, in the namespace of the agent.
const DNS_SERVICE: &str = "isthmus-dns";
/// Lower ports require a privilege.
const LOWEST_PORT: u16 = 1024;
/// Maximum number of gateway service accounts.
const MAX_ACCOUNTS: usize = 16;

/// The configuration for the API server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KubernetesConfig {
    /// The kubeconfig file; `None`: the service account of the pod.
    pub kubeconfig: Option<PathBuf>,
    /// The context of the kubeconfig; `None`: the current context.
    pub context: Option<String>,
    /// The namespace of the agent and its gateways.
    pub namespace: Namespace,
    /// The Service that selects the gateways of this cluster.
    pub gateway_service: ServiceId,
    /// The Service of the agent's DNS server.
    pub dns_service: ServiceId,
    /// Whether the MCS controller runs. Without it, the agent does not write ServiceImports,
    /// EndpointSlices or conditions.
    pub write: bool,
    /// How pods without a proxy reach imports.
    pub imports: ImportsConfig,
    pub export_by_label: ExportByLabel,
    /// Whether the file sets `export_by_label`.
    pub is_export_by_label_set: bool,
    /// How the agent adds `clusterset.local` to the cluster's DNS; `None`: an operator does.
    pub coredns: Option<RestartPolicy>,
    /// Whether it is a problem if the cluster's DNS does not forward `clusterset.local`.
    pub check_dns: bool,
    /// The ports on which gateways listen for imported services.
    pub egress_ports: PortRange,
    /// Gateway control over TLS; `None`: only the local socket.
    pub control: Option<ControlConfig>,
    /// The address of the validating webhook without sidecars; `None`: there is no webhook.
    pub validation: Option<SocketAddr>,
    /// Sidecars for pods; `None`: there are none.
    pub sidecars: Option<SidecarConfig>,
    /// This replica; `None`: the agent runs alone, and needs no Lease.
    pub replica: Option<ReplicaConfig>,
}

/// The configuration of gateway control over TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlConfig {
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The service accounts of gateways.
    pub accounts: BTreeSet<AccountName>,
    /// The ConfigMap for the CA that gateways verify the agent with (key `ca.pem`).
    pub ca_config_map: String,
}

impl KubernetesConfig {
    /// The DNS name of the agent's Service.
    pub fn agent_service(&self) -> String {
        format!("isthmus-agent.{}.svc", self.namespace)
    }

    /// The listen address of the admission webhooks.
    pub fn webhook_address(&self) -> Option<SocketAddr> {
        self.sidecars
            .as_ref()
            .map(|sidecars| sidecars.webhook)
            .or(self.validation)
    }

    /// The settings for the translation of resources.
    pub fn mesh_settings(&self) -> MeshSettings {
        let added = self
            .sidecars
            .iter()
            .flat_map(|sidecars| &sidecars.root_namespaces);

        let root: RootNamespaces = [&self.namespace]
            .into_iter()
            .chain(added)
            .cloned()
            .collect();
        let Some(sidecars) = self.sidecars.clone() else {
            return MeshSettings {
                proxies: Proxies::None,
                ..root.into()
            };
        };

        let accounts = self.control.iter().flat_map(|control| &control.accounts);
        let node_namespace = sidecars.node_proxy_namespace().cloned();

        MeshSettings {
            // It is a key of the whole configuration: `Config::mesh_settings` sets it.
            cluster_domain: ClusterDomain::default(),
            root,
            proxies: Proxies::OfPods,
            ingress_namespace: sidecars.ingress.is_some().then(|| self.namespace.clone()),
            ingress: sidecars.ingress.unwrap_or_default(),
            read_secrets: sidecars.read_secrets,
            outbound: sidecars.outbound_traffic_policy,
            authorizers: sidecars.authorizers,
            telemetry: sidecars.telemetry.unwrap_or_default(),
            semantics: sidecars.semantics,
            path_normalization: sidecars.path_normalization,
            aliases: sidecars.trust_domain_aliases,
            envoy_filter_namespaces: sidecars.envoy_filter_namespaces,
            cluster_local_failover: sidecars.cluster_local_failover,
            global_hosts: Default::default(),
            node_namespace,
            gateway_accounts: accounts
                .map(|it| (it.namespace.clone(), it.name.clone()))
                .collect(),
            ambient: sidecars.ambient.map(|ambient| AmbientSettings {
                has_machines: ambient.machines.is_some(),
                system: self.namespace.clone(),
                nodes: sidecars.node_namespace,
                reads_istio_label: ambient.istio_label,
            }),
        }
    }
}

/// A service account, written as `namespace/name`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountName {
    /// The namespace.
    pub namespace: Namespace,
    /// The name.
    pub name: String,
}

/// The text is not a service account name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not namespace/name of a service account")]
pub struct InvalidAccountName(String);

impl FromStr for AccountName {
    type Err = InvalidAccountName;

    fn from_str(text: &str) -> Result<Self, InvalidAccountName> {
        let invalid = || InvalidAccountName(text.to_owned());
        let (namespace, name) = text.split_once('/').ok_or_else(invalid)?;
        let namespace = namespace.parse().map_err(|_| invalid())?;
        if !is_object_name(name) {
            return Err(invalid());
        }

        Ok(Self {
            namespace,
            name: name.to_owned(),
        })
    }
}

impl fmt::Display for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// Whether the text is a DNS subdomain (RFC 1123), as required for the names of most objects.
fn is_object_name(text: &str) -> bool {
    let is_edge = |byte: Option<u8>| {
        byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    let is_inner = |byte: u8| {
        byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.')
    };

    text.len() <= 253
        && text.bytes().all(is_inner)
        && is_edge(text.bytes().next())
        && is_edge(text.bytes().next_back())
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawKubernetes {
    /// Default: the service account of the pod.
    kubeconfig: Option<PathBuf>,
    /// Default: the current context of the kubeconfig.
    context: Option<String>,
    /// The system namespace. Default: `POD_NAMESPACE`, or `isthmus-system`.
    namespace: Option<String>,
    /// Service of the east-west gateways. Default: `isthmus-gateway`.
    gateway_service: Option<String>,
    /// Whether the agent writes ServiceImports and conditions. Default: true.
    #[serde(default = "yes")]
    write: bool,
    /// How pods without a proxy reach imports.
    #[serde(default)]
    imports: ImportsConfig,
    /// Which objects can start exports with the label `isthmus.dev/export`: `namespaces`, also single
    /// `services`, or `off`. Default: `namespaces`, but `off` without `write`.
    export_by_label: Option<ExportByLabel>,
    /// Only `login.isthmus.dev` is valid. The chart sets it for agents of release 0.5, which
    /// default to the API group of the CRDs.
    login_api_group: Option<String>,
    /// Whether the agent adds `clusterset.local` to the configuration of the cluster's DNS, and
    /// keeps it there.
    #[serde(default)]
    manage_coredns: bool,
    /// Whether it restarts the CoreDNS pods instead of waiting for a reload.
    #[serde(default)]
    restart_coredns: bool,
    /// Whether the agent reports a problem if the cluster's DNS does not forward
    /// `clusterset.local`. Default: true.
    #[serde(default = "yes")]
    check_dns: bool,
}

pub(super) fn yes() -> bool {
    true
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawControl {
    /// Listen address. Default: `0.0.0.0:15012`.
    listen: Option<String>,
    /// Service accounts (`namespace/name`) of east-west gateways. Default: `isthmus-gateway` in the
    /// system namespace.
    gateway_accounts: Option<Vec<String>>,
    /// ConfigMap in which the agent publishes its CA certificates. Default: `isthmus-ca`.
    ca_config_map: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawGatewayPorts {
    /// Ports for imported services. Default: `16000-24999`.
    egress_ports: Option<String>,
}

/// Parses the three tables.
pub(super) fn parse(
    raw: RawKubernetes,
    control: Option<RawControl>,
    ports: Option<RawGatewayPorts>,
    environment: &Environment,
    problems: &mut Problems,
) -> Option<KubernetesConfig> {
    let pod_namespace = environment.pod_namespace.as_deref();
    let namespace = raw
        .namespace
        .as_deref()
        .or(pod_namespace)
        .unwrap_or(NAMESPACE);

    let namespace: Option<Namespace> = problems.parse("source.kubernetes.namespace", namespace);
    let service = raw.gateway_service.as_deref().unwrap_or("isthmus-gateway");
    let service = problems.parse("source.kubernetes.gateway_service", service);
    let ports = ports.and_then(|gateway| gateway.egress_ports);
    let egress_ports: Option<Option<PortRange>> =
        problems.parse_some("gateway.egress_ports", ports.as_deref());

    if let Some(Some(range)) = egress_ports
        && (1..LOWEST_PORT)
            .filter_map(NonZeroU16::new)
            .any(|port| range.contains(port))
    {
        problems.add(
            "gateway.egress_ports",
            format!("ports under {LOWEST_PORT} require a privilege that gateways do not have"),
        );
    }

    let control = match control {
        Some(control) => parse_control(control, namespace.as_ref(), problems).map(Some),
        None => Some(None),
    };

    let validation = problems.parse_some(
        "ISTHMUS_WEBHOOK_LISTEN",
        environment.webhook_listen.as_deref(),
    );

    raw.imports.check(problems);
    if raw.login_api_group.is_some_and(|group| group != ROLE_GROUP) {
        problems.add(
            "source.kubernetes.login_api_group",
            format!(
                "the roles of `isthmus login` are in the API group {ROLE_GROUP}: add that group to \
                 your own RBAC rules, and remove this key"
            ),
        );
    }

    // An export by label is a ServiceExport that the agent writes.
    let default_export_by_label = if raw.write {
        ExportByLabel::Namespaces
    } else {
        ExportByLabel::Off
    };

    let namespace = namespace?;
    Some(KubernetesConfig {
        kubeconfig: raw.kubeconfig,
        context: raw.context,
        gateway_service: ServiceId {
            namespace: namespace.clone(),
            name: service?,
        },
        dns_service: ServiceId {
            namespace: namespace.clone(),
            name: DNS_SERVICE.parse().ok()?,
        },
        namespace,
        write: raw.write,
        imports: raw.imports,
        export_by_label: raw.export_by_label.unwrap_or(default_export_by_label),
        is_export_by_label_set: raw.export_by_label.is_some(),
        coredns: raw.manage_coredns.then_some(if raw.restart_coredns {
            RestartPolicy::Always
        } else {
            RestartPolicy::IfNeeded
        }),
        check_dns: raw.check_dns,
        egress_ports: egress_ports?.unwrap_or_default(),
        control: control?,
        validation: validation?,
        sidecars: None,
        replica: None,
    })
}

fn parse_control(
    raw: RawControl,
    namespace: Option<&Namespace>,
    problems: &mut Problems,
) -> Option<ControlConfig> {
    let listen = match raw.listen {
        None => Some((Ipv4Addr::UNSPECIFIED, 15_012).into()),
        Some(text) => problems.parse("control.listen", &text),
    };
    let accounts = match raw.gateway_accounts {
        None => vec![format!("{}/isthmus-gateway", namespace?)],
        Some(accounts) => accounts,
    };

    if accounts.is_empty() || accounts.len() > MAX_ACCOUNTS {
        let count = accounts.len();
        problems.add(
            "control.gateway_accounts",
            format!("{count} given, 1 to {MAX_ACCOUNTS} are allowed"),
        );
    }

    let parsed: Vec<Option<AccountName>> = accounts
        .iter()
        .map(|text| problems.parse("control.gateway_accounts", text))
        .collect();

    let ca_config_map = raw.ca_config_map.unwrap_or_else(|| "isthmus-ca".to_owned());
    if !is_object_name(&ca_config_map) {
        problems.add(
            "control.ca_config_map",
            format!("`{ca_config_map}` is not a valid name of a ConfigMap"),
        );
    }

    Some(ControlConfig {
        listen: listen?,
        accounts: parsed.into_iter().collect::<Option<_>>()?,
        ca_config_map,
    })
}
