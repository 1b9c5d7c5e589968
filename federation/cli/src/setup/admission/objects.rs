//! The objects for the dry runs. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::failure::{Failure, Kind};
use crate::json::merged;
use crate::kubernetes::{Object, Workload, decode_all, decode_object};
use crate::setup::facts::Facts;

/// The API server rejects a dry run in a namespace that does not exist. This one has the cluster's
/// defaults, as a new one would.
pub(super) const STAND_IN: &str = "default";
const WORKLOADS: [&str; 3] = ["Deployment", "StatefulSet", "DaemonSet"];

/// What the manifests would add to a cluster.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The system namespace, or its stand-in.
    pub(super) namespace: String,
    /// Without those that exist: their creation would conflict with themselves, for example in node
    /// ports and quotas.
    pub(super) new_objects: Vec<Value>,
    /// One for each workload.
    pub(super) pods: Vec<Value>,
    /// Other missing namespaces. They are for privileged pods, so the stand-in would be too strict.
    pub(super) untested_namespaces: BTreeSet<String>,
    /// Whether one of the workloads exists.
    pub(super) is_installed: bool,
}

/// The objects without the CRDs, whose validation is slow and the same in each cluster.
pub(super) fn parse(manifests: &str) -> Result<Vec<Value>, Failure> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(manifests).map_err(|error| {
        Failure::new(
            Kind::Refused,
            format!("helm printed invalid manifests: {error}"),
        )
    })?;

    let mut objects = Vec::new();
    for document in documents {
        let object: Object = decode_object(&document)?;
        if !object.name().is_empty() && object.kind != "CustomResourceDefinition" {
            objects.push(document);
        }
    }
    Ok(objects)
}

pub(super) fn with_namespaces(objects: &[Value]) -> Result<Vec<Value>, Failure> {
    let decoded: Vec<Object> = decode_all(objects)?;
    let names: BTreeSet<&str> = decoded
        .iter()
        .map(Object::namespace)
        .filter(|name| !name.is_empty())
        .collect();

    let namespaces = names
        .into_iter()
        .map(|name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
    Ok(namespaces.chain(objects.iter().cloned()).collect())
}

impl Plan {
    pub(super) fn new(
        manifests: &[Value],
        existing: &[Object],
        system_namespace: &str,
    ) -> Result<Self, Failure> {
        let objects: Vec<Object> = decode_all(manifests)?;
        let is_missing =
            |kind: &str, namespace: &str, name: &str| !contains(existing, kind, namespace, name);
        let namespace = if is_missing("Namespace", "", system_namespace) {
            STAND_IN
        } else {
            system_namespace
        };

        let mut plan = Self {
            namespace: namespace.to_owned(),
            ..Self::default()
        };

        for (manifest, object) in manifests.iter().zip(&objects) {
            let kind = object.kind.as_str();
            let own = object.namespace();
            let place = if own == system_namespace {
                json!({"metadata": {"namespace": namespace}})
            } else if !own.is_empty() && is_missing("Namespace", "", own) {
                plan.untested_namespaces.insert(own.to_owned());
                continue;
            } else {
                Value::Null
            };

            let is_new = is_missing(kind, own, object.name());
            if is_new {
                plan.new_objects.push(merged([manifest, &place]));
            }

            if WORKLOADS.contains(&kind) {
                plan.is_installed |= !is_new;

                let workload: Workload = decode_object(manifest)?;
                let spec = &workload.spec.template.spec;
                let mut pod = merged([&pod(&workload, manifest)?, &place]);

                // Admission rejects a pod that names an object which the chart has yet to create.
                let account = &spec.service_account_name;
                let class = &spec.priority_class_name;
                for (field, kind, namespace, name, substitute) in [
                    (
                        "serviceAccountName",
                        "ServiceAccount",
                        own,
                        account,
                        "default",
                    ),
                    ("priorityClassName", "PriorityClass", "", class, ""),
                ] {
                    if contains(&objects, kind, namespace, name)
                        && is_missing(kind, namespace, name)
                    {
                        pod = merged([&pod, &json!({"spec": {field: substitute}})]);
                    }
                }

                plan.pods.push(pod);
            }
        }

        Ok(plan)
    }
}

fn contains(objects: &[Object], kind: &str, namespace: &str, name: &str) -> bool {
    objects
        .iter()
        .any(|it| it.kind == kind && it.namespace() == namespace && it.name() == name)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WholeSpec {
    template: WholeTemplate,
}

/// A pod template with all its fields, because admission can depend on each of them.
#[derive(Default, Deserialize)]
#[serde(default)]
struct WholeTemplate {
    metadata: Value,
    spec: Value,
}

/// The pod that the controller of a workload would create.
fn pod(workload: &Workload, manifest: &Value) -> Result<Value, Failure> {
    let template = decode_object::<Object<WholeSpec>>(manifest)?.spec.template;
    let claims = workload.spec.volume_claim_templates.iter();
    let claims = claims.map(
        |claim| json!({"name": claim.name(), "persistentVolumeClaim": {"claimName": claim.name()}}),
    );

    let volumes: Vec<Value> = workload
        .spec
        .template
        .spec
        .volumes
        .iter()
        .cloned()
        .chain(claims)
        .collect();

    let identity =
        json!({"name": format!("{}-dry-run", workload.name()), "namespace": workload.namespace()});
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": merged([&template.metadata, &identity]),
        "spec": merged([&template.spec, &json!({"volumes": volumes})]),
    }))
}

/// A derived Service and its EndpointSlice, with the fields that policies look at.
pub(super) fn import(namespace: &str, facts: &Facts) -> [Value; 2] {
    const NAME: &str = "isthmus-dry-run-clusterset";

    let spec = json!({"type": "ClusterIP", "ipFamilyPolicy": "PreferDualStack", "ports": [{"name": "http", "port": 80}]});

    // The slices point to gateway pods, and OpenShift restricts the addresses of the pod network.
    let in_range = || facts.pod_ranges.first()?.hosts().nth(1);
    let address = facts
        .pod_addresses
        .first()
        .copied()
        .or_else(in_range)
        .unwrap_or(IpAddr::V4(Ipv4Addr::new(10, 128, 0, 2)));

    let metadata = |labels| json!({"name": NAME, "namespace": namespace, "labels": labels});
    let labels = json!({"app.kubernetes.io/managed-by": "isthmus", "multicluster.kubernetes.io/service-name": "isthmus-dry-run"});

    [
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata(labels), "spec": spec}),
        json!({
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": metadata(json!({"app.kubernetes.io/managed-by": "isthmus", "kubernetes.io/service-name": NAME})),
            "addressType": if address.is_ipv4() { "IPv4" } else { "IPv6" },
            "ports": [{"name": "http", "port": 16_000}],
            "endpoints": [{"addresses": [address]}],
        }),
    ]
}

/// The errors of `kubectl create`, without its warnings and prefixes.
pub(super) fn reasons(failure: &str) -> String {
    let lines = failure
        .strip_prefix("kubectl create failed: ")
        .unwrap_or(failure)
        .lines();

    let errors = lines.filter(|line| !line.starts_with("Warning: "));
    let errors = errors.map(|line| {
        line.split_once("\"STDIN\": ")
            .map_or(line, |(_, reason)| reason)
    });
    errors.collect::<Vec<_>>().join("\n  ")
}
