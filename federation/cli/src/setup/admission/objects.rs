//! The objects for the dry runs. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};

use crate::failure::{Failure, Kind};
use crate::json::{Fields, merged};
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
    let mut objects: Vec<Value> = serde_saphyr::from_multiple(manifests).map_err(|error| {
        Failure::new(
            Kind::Refused,
            format!("helm printed invalid manifests: {error}"),
        )
    })?;

    objects.retain(|object| {
        !object.name().is_empty() && object.text("/kind") != "CustomResourceDefinition"
    });
    Ok(objects)
}

fn namespace_of(object: &Value) -> &str {
    object.text("/metadata/namespace")
}

pub(super) fn with_namespaces(objects: &[Value]) -> Vec<Value> {
    let names: BTreeSet<&str> = objects
        .iter()
        .map(namespace_of)
        .filter(|name| !name.is_empty())
        .collect();

    let namespaces = names
        .into_iter()
        .map(|name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
    namespaces.chain(objects.iter().cloned()).collect()
}

impl Plan {
    pub(super) fn new(objects: &[Value], existing: &[Value], system_namespace: &str) -> Self {
        let contains = |list: &[Value], kind: &str, namespace: &str, name: &str| {
            list.iter().any(|it| {
                (it.text("/kind"), namespace_of(it), it.name()) == (kind, namespace, name)
            })
        };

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

        for object in objects {
            let kind = object.text("/kind");
            let own = namespace_of(object);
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
                plan.new_objects.push(merged([object, &place]));
            }

            if WORKLOADS.contains(&kind) {
                plan.is_installed |= !is_new;

                // Admission rejects a pod that names an object which the chart has yet to create.
                let mut pod = merged([&pod(object), &place]);
                for (field, kind, namespace, substitute) in [
                    ("serviceAccountName", "ServiceAccount", own, "default"),
                    ("priorityClassName", "PriorityClass", "", ""),
                ] {
                    let name = pod.text(&format!("/spec/{field}"));
                    if contains(objects, kind, namespace, name) && is_missing(kind, namespace, name)
                    {
                        pod = merged([&pod, &json!({"spec": {field: substitute}})]);
                    }
                }

                plan.pods.push(pod);
            }
        }

        plan
    }
}

/// The pod that the controller of a workload would create.
fn pod(workload: &Value) -> Value {
    let template = workload.at("/spec/template");
    let claims = workload.list("/spec/volumeClaimTemplates").iter();
    let claims = claims.map(
        |claim| json!({"name": claim.name(), "persistentVolumeClaim": {"claimName": claim.name()}}),
    );

    let volumes: Vec<Value> = template
        .list("/spec/volumes")
        .iter()
        .cloned()
        .chain(claims)
        .collect();

    let identity = json!({"name": format!("{}-dry-run", workload.name()), "namespace": namespace_of(workload)});
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": merged([template.at("/metadata"), &identity]),
        "spec": merged([template.at("/spec"), &json!({"volumes": volumes})]),
    })
}

/// A derived Service and its EndpointSlice, with the fields that policies look at.
pub(super) fn import(namespace: &str, values: &Value, facts: &Facts) -> [Value; 2] {
    const NAME: &str = "isthmus-dry-run-clusterset";

    let mut spec = json!({"type": "ClusterIP", "ipFamilyPolicy": "PreferDualStack", "ports": [{"name": "http", "port": 80}]});
    if values.text("/imports/addresses") == "vip" {
        let balancer = json!({"type": "LoadBalancer", "loadBalancerClass": "isthmus.dev/vip", "allocateLoadBalancerNodePorts": false});
        spec = merged([&spec, &balancer]);
    }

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
