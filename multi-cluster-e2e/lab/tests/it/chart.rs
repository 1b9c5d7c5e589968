//! Renders the chart with helm, and checks the agent's RBAC rules against
//! `agent_kubernetes::permissions::RULES` and the PodMonitor against the pods. Helm comes from
//! `deploy/setup/kubernetes.sh` or `ISTHMUS_HELM`.

mod connectivity;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use agent_kubernetes::permissions::{RULES, Scope};
use anyhow::{Context, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The chart binds these ClusterRoles to nothing.
const USER_ROLES: [&str; 3] = ["isthmus-viewer", "isthmus-operator", "isthmus-admin"];

/// One permission: scope, API group, resource, object name, verb.
type Permission = (Scope, String, String, Option<String>, String);

#[derive(Deserialize)]
struct Object {
    kind: String,
    metadata: Metadata,
    #[serde(default)]
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
struct Metadata {
    name: String,
    namespace: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Rule {
    api_groups: Vec<String>,
    resources: Vec<String>,
    #[serde(default)]
    resource_names: Vec<String>,
    verbs: Vec<String>,
}

impl Rule {
    fn permissions(&self, scope: Scope) -> Vec<Permission> {
        let names: Vec<Option<String>> = if self.resource_names.is_empty() {
            vec![None]
        } else {
            self.resource_names.iter().cloned().map(Some).collect()
        };

        let mut permissions = Vec::new();
        for group in &self.api_groups {
            for resource in &self.resources {
                let scope = if scope == Scope::Ingress && resource == "secrets" {
                    Scope::Secrets
                } else if scope == Scope::KubeSystem && resource == "deployments" {
                    Scope::DnsRestart
                } else if resource == "serviceexports" && self.verbs == ["create", "delete"] {
                    Scope::ExportByLabel
                } else if resource == "namespaces" && self.verbs == ["create"] {
                    Scope::NewNamespaces
                } else {
                    scope
                };

                for name in &names {
                    for verb in &self.verbs {
                        permissions.push((
                            scope,
                            group.clone(),
                            resource.clone(),
                            name.clone(),
                            verb.clone(),
                        ));
                    }
                }
            }
        }

        permissions
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn helm() -> anyhow::Result<PathBuf> {
    if let Some(helm) = std::env::var_os("ISTHMUS_HELM") {
        return Ok(helm.into());
    }

    let script = root().join("deploy/setup/kubernetes.sh");
    let output = Command::new(&script)
        .arg("helm")
        .output()
        .context("cannot run deploy/setup/kubernetes.sh")?;

    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(Path::new(String::from_utf8(output.stdout)?.trim()).join("helm"))
}

fn rendered<T: DeserializeOwned>(values: &str, arguments: &[&str]) -> anyhow::Result<Vec<T>> {
    let chart = root().join("deploy/chart");
    let mut command = Command::new(helm()?);
    command.args([
        "template",
        "isthmus",
        "--namespace",
        "isthmus-system",
        "--values",
    ]);

    let output = command
        .arg(chart.join("ci").join(values))
        .args(arguments)
        .arg(&chart)
        .output()
        .context("cannot run helm")?;

    ensure!(
        output.status.success(),
        "helm: {}",
        String::from_utf8_lossy(&output.stderr)
    );

    let text = String::from_utf8(output.stdout)?;
    let documents = text
        .split("\n---")
        .filter(|document| document.contains("kind:"));
    documents
        .map(|document| Ok(serde_saphyr::from_str(document.trim_start_matches("---"))?))
        .collect()
}

fn permissions_in(objects: &[Object]) -> BTreeSet<Permission> {
    let scope = |object: &Object| match (object.kind.as_str(), object.metadata.namespace.as_deref())
    {
        ("ClusterRole", _) if USER_ROLES.contains(&object.metadata.name.as_str()) => None,
        ("ClusterRole", _) if object.metadata.name == "isthmus-sidecars" => Some(Scope::Sidecars),
        ("ClusterRole", _) if object.metadata.name == "isthmus-validation" => {
            Some(Scope::Validation)
        }
        ("ClusterRole", _) if object.metadata.name == "isthmus-ingress" => Some(Scope::Ingress),
        ("ClusterRole", _) if object.metadata.name.ends_with("dns") => Some(Scope::DnsOperator),
        ("ClusterRole", _) => Some(Scope::Cluster),
        ("Role", _) if object.metadata.name == "isthmus-replicas" => Some(Scope::Replicas),
        ("Role", Some("kube-system")) => Some(Scope::KubeSystem),
        ("Role", Some("isthmus-system")) => Some(Scope::OwnNamespace),
        _ => None,
    };

    let permissions = |object: &Object| {
        let scope = scope(object)?;
        Some(
            object
                .rules
                .iter()
                .flat_map(move |rule| rule.permissions(scope))
                .collect::<Vec<_>>(),
        )
    };

    objects.iter().filter_map(permissions).flatten().collect()
}

/// `all` includes the permissions for CoreDNS, sidecars and Gateways.
fn required(all: bool) -> BTreeSet<Permission> {
    let is_required = |scope: Scope| {
        all || matches!(
            scope,
            Scope::Cluster
                | Scope::OwnNamespace
                | Scope::Replicas
                | Scope::Validation
                | Scope::ExportByLabel
        )
    };

    let rules = RULES.iter().filter(|rule| is_required(rule.scope));

    let permissions = |rule: &'static agent_kubernetes::permissions::Rule| {
        rule.verbs.iter().map(|verb| {
            let name = rule.name.map(str::to_owned);
            (
                rule.scope,
                rule.group.to_owned(),
                rule.resource.to_owned(),
                name,
                (*verb).to_owned(),
            )
        })
    };

    rules.flat_map(permissions).collect()
}

#[test]
fn chart_grants_agent_exactly_its_permissions() -> anyhow::Result<()> {
    let objects = rendered::<Object>(
        "agent-values.yaml",
        &["--set", "dns.restart=true,imports.createNamespaces={shop}"],
    )?;
    // The hook that removes the stub zone has the agent's permissions for the cluster's DNS, except
    // for creating objects.
    let (hook, agent): (Vec<Object>, Vec<Object>) = objects
        .into_iter()
        .partition(|object| object.metadata.name == "isthmus-coredns");
    let is_for_dns = |(scope, _, _, _, verb): &Permission| {
        matches!(
            scope,
            Scope::KubeSystem | Scope::DnsRestart | Scope::DnsOperator
        ) && verb != "create"
    };
    let mut expected: BTreeSet<Permission> =
        required(true).into_iter().filter(is_for_dns).collect();
    // Its ClusterRole also lets it see whether the agent is installed, and end failovers.
    for (group, resource, name, verb) in [
        ("apps", "deployments", Some("isthmus-agent"), "get"),
        ("discovery.k8s.io", "endpointslices", None, "list"),
        ("discovery.k8s.io", "endpointslices", None, "delete"),
    ] {
        let name = name.map(str::to_owned);
        expected.insert((
            Scope::DnsOperator,
            group.into(),
            resource.into(),
            name,
            verb.into(),
        ));
    }
    assert_eq!(permissions_in(&hook), expected);

    let granted = permissions_in(&agent);
    let required = required(true);
    let missing: Vec<_> = required.difference(&granted).collect();
    let unused: Vec<_> = granted.difference(&required).collect();
    assert!(missing.is_empty(), "the chart does not grant: {missing:#?}");
    assert!(
        unused.is_empty(),
        "the chart grants permissions that are not used: {unused:#?}"
    );
    Ok(())
}

#[test]
fn chart_without_coredns_grants_nothing_in_kube_system() -> anyhow::Result<()> {
    for mode in ["dns.coredns=print", "dns.coredns=none"] {
        let (hook, agent): (Vec<Object>, Vec<Object>) =
            rendered::<Object>("print-values.yaml", &["--set", mode])?
                .into_iter()
                .partition(|object| object.metadata.name == "isthmus-coredns");
        assert_eq!(permissions_in(&agent), required(false));

        // The hook still ends failovers.
        let of_hook = permissions_in(&hook).into_iter();
        let resources: BTreeSet<String> = of_hook.map(|(_, _, resource, ..)| resource).collect();
        assert_eq!(Vec::from_iter(resources), ["deployments", "endpointslices"]);
    }
    Ok(())
}

#[test]
fn agent_without_write_changes_only_its_own_state() -> anyhow::Result<()> {
    let mut objects = rendered::<Object>(
        "print-values.yaml",
        &["--set", "agent.write=false,dns.coredns=manage"],
    )?;
    objects.retain(|object| object.metadata.name != "isthmus-coredns");

    let mut writes = permissions_in(&objects);
    writes.retain(|(scope, _, resource, _, verb)| {
        !matches!(scope, Scope::OwnNamespace | Scope::Replicas)
            && !["get", "list", "watch"].contains(&verb.as_str())
            && resource != "tokenreviews"
    });

    assert_eq!(writes, BTreeSet::new());
    Ok(())
}

#[test]
fn gateways_and_servers_have_no_permissions() -> anyhow::Result<()> {
    assert_eq!(
        permissions_in(&rendered("server-values.yaml", &[])?),
        BTreeSet::new()
    );

    let objects = rendered::<Object>("full-values.yaml", &[])?;
    let binds = |object: &&Object| object.kind.ends_with("Binding");
    let bound: BTreeSet<&str> = objects
        .iter()
        .filter(binds)
        .map(|object| object.metadata.name.as_str())
        .collect();

    assert_eq!(
        bound,
        BTreeSet::from([
            "isthmus-agent",
            "isthmus-coredns",
            "isthmus-dns",
            "isthmus-replicas",
            "isthmus-validation"
        ])
    );

    Ok(())
}

#[test]
fn pod_monitor_selects_every_pod_and_sets_its_cluster() -> anyhow::Result<()> {
    let objects: Vec<Value> = rendered("full-values.yaml", &["--set", "podMonitor.enabled=true"])?;
    let monitor = objects
        .iter()
        .find(|object| object["kind"] == "PodMonitor")
        .context("no PodMonitor")?;
    let selector = monitor["spec"]["selector"]["matchLabels"]
        .as_object()
        .context("no labels")?;
    let endpoint = &monitor["spec"]["podMetricsEndpoints"][0];

    let pods = objects.iter().filter(|object| {
        ["Deployment", "StatefulSet"]
            .iter()
            .any(|kind| object["kind"] == *kind)
    });

    let mut found = 0;

    for pod in pods.map(|object| &object["spec"]["template"]) {
        assert!(
            selector
                .iter()
                .all(|(name, value)| &pod["metadata"]["labels"][name] == value),
            "{pod}"
        );

        let ports = pod["spec"]["containers"][0]["ports"]
            .as_array()
            .context("no ports")?;
        assert!(
            ports.iter().any(|port| port["name"] == endpoint["port"]),
            "{pod}"
        );

        found += 1;
    }

    assert_eq!(found, 3);
    assert_eq!(
        (
            &endpoint["relabelings"][1]["targetLabel"],
            &endpoint["relabelings"][1]["replacement"]
        ),
        (&json!("cluster"), &json!("east"))
    );

    Ok(())
}
