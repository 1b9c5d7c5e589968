//! `network-policies`: prints the NetworkPolicies with which a namespace with default deny can use
//! the clusterset.

mod rules;

use federation_model::ServiceId;
use serde_json::{Value, json};

use self::rules::{Needs, has_proxies};
use crate::arguments::{ConnectionArgs, Format, NetworkPoliciesArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::kubectl::Cluster;
use crate::kubernetes::{
    ConfigMap, EndpointSlice, NetworkPolicy, Object, Workload, decode_object, of_kind,
};
use crate::output::write;
use crate::setup::AGENT;
use crate::setup::agent::setting;

const KINDS: &str =
    "services,pods,networkpolicies.networking.k8s.io,serviceexports.multicluster.x-k8s.io";

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &NetworkPoliciesArgs,
    output: Format,
) -> Result<(), Failure> {
    let name = arguments.namespace.as_str();
    let system = &arguments.cluster.system_namespace;
    let cluster = Cluster::open(arguments.cluster.context.as_deref(), system).await?;
    let of_namespace = ["namespace", name];

    let objects = [KINDS, "--namespace", name];
    let (namespace, objects) =
        tokio::try_join!(cluster.list::<Object>(&of_namespace), cluster.get(&objects))?;
    let Some(namespace) = namespace.first() else {
        let cause = format!("{} has no namespace {name}", cluster.context);
        return Err(Failure::new(Kind::NotFound, cause)
            .hint("create it, or select another cluster with --context"));
    };

    let remote_gateways = if has_proxies(namespace, &of_kind(&objects, "Pod")?) {
        let view = Client::connect(connection).await?.catalog(None).await?.view;
        Some(view.clusters.values().cloned().collect())
    } else {
        None
    };

    let agent = cluster.get(&["configmap,deployment", AGENT]).await?;
    let config_maps: Vec<ConfigMap> = of_kind(&agent, "ConfigMap")?;
    let deployments: Vec<Workload> = of_kind(&agent, "Deployment")?;
    let import_ports = import_ports(&cluster, &config_maps, &arguments.imports).await?;
    let has_host_agents = deployments
        .iter()
        .any(|agent| agent.spec.template.spec.host_network);
    let network = config_maps
        .iter()
        .find_map(|it| setting(it, "network").or_else(|| setting(it, "cluster")));
    let network = network.unwrap_or_default();

    let needs = Needs {
        namespace: name,
        system,
        network,
        objects: &objects,
        import_ports,
        remote_gateways,
        has_host_agents,
    };

    let existing: Vec<NetworkPolicy> = of_kind(&objects, "NetworkPolicy")?;
    let mut policies = Vec::new();
    for policy in needs.policies()? {
        // A policy of a direction that is open would close it.
        let directions = decode_object::<NetworkPolicy>(&policy)?.spec.policy_types;
        if arguments.all || directions.iter().all(|it| is_denied(&existing, it)) {
            policies.push(policy);
        }
    }

    if !arguments.all
        && !["Ingress", "Egress"]
            .iter()
            .any(|direction| is_denied(&existing, direction))
    {
        let cause = format!(
            "{name} has no default deny, so these policies would deny all other connections of its pods"
        );
        return Err(Failure::new(Kind::Refused, cause)
            .hint("add --all if you apply them together with a default deny"));
    }

    let text = match output {
        Format::Json => {
            json!({"apiVersion": "v1", "kind": "List", "items": policies}).to_string() + "\n"
        }
        Format::Table => {
            let documents: Result<Vec<_>, _> =
                policies.iter().map(serde_saphyr::to_string).collect();
            documents
                .map_err(|error| Failure::new(Kind::Refused, error.to_string()))?
                .join("---\n")
        }
    };

    write(text.as_bytes())
}

/// Whether another policy isolates all pods in this direction.
fn is_denied(policies: &[NetworkPolicy], direction: &str) -> bool {
    policies
        .iter()
        .filter(|policy| !policy.name().starts_with(rules::PREFIX))
        .any(|policy| {
            policy.selects_all_pods() && policy.spec.policy_types.iter().any(|it| it == direction)
        })
}

/// The ports on which the local east-west gateways listen for these imports; for all imports if
/// there are none.
async fn import_ports(
    cluster: &Cluster,
    agent: &[ConfigMap],
    imports: &[ServiceId],
) -> Result<Vec<Value>, Failure> {
    let Some((first, last)) = port_range(agent) else {
        let cause = format!(
            "no agent is installed in the namespace {}",
            cluster.namespace
        );
        return Err(Failure::new(Kind::NotFound, cause)
            .hint("select another cluster or namespace with --context and --system-namespace"));
    };

    if imports.is_empty() {
        return Ok(["TCP", "UDP"]
            .map(|protocol| json!({"protocol": protocol, "port": first, "endPort": last}))
            .into());
    }

    let mut ports = Vec::new();
    for import in imports {
        let selector = format!("multicluster.kubernetes.io/service-name={}", import.name);
        let slices: Vec<EndpointSlice> = cluster
            .list(&[
                "endpointslices",
                "--namespace",
                import.namespace.as_str(),
                "-l",
                &selector,
            ])
            .await?;

        let mut found: Vec<_> = slices.iter().flat_map(|slice| &slice.ports).collect();
        found.retain(|port| (first..=last).contains(&port.port));

        // A rule without ports would allow all imports.
        if found.is_empty() {
            let cause = format!(
                "the east-west gateways of {} have no port for {import}",
                cluster.context
            );
            return Err(Failure::new(Kind::NotFound, cause)
                .hint("name an import that is not headless and has a connected exporter: isthmus services"));
        }

        for port in found {
            let port = json!({"protocol": port.protocol, "port": port.port});
            if !ports.contains(&port) {
                ports.push(port);
            }
        }
    }

    Ok(ports)
}

fn port_range(agent: &[ConfigMap]) -> Option<(u64, u64)> {
    let (first, last) = agent
        .iter()
        .find_map(|it| setting(it, "egress_ports"))?
        .split_once('-')?;
    first.parse().ok().zip(last.parse().ok())
}
