//! Checks of resources before they are applied, for `isthmus analyze` and the webhook. A running
//! agent finds the same while it derives exports, adds sidecars and publishes global hosts.

use agent_exports::findings::{self, Cluster};
use agent_inject::options::PodOptions;
use agent_objects::Kind;
use agent_objects::names::Metadata;
use agent_objects::service_labels::{ExportByLabel, LabelSettings};
use agent_objects::source_state::Problem;
use agent_objects::{Document, FieldPath, Finding, KINDS, LocalObjects};
use agent_policy::ClusterDomain;
use k8s_openapi::api::core::v1::Service;
use serde::Deserialize;
use serde_json::Value;

use super::clusterset;
use crate::ingress::global;

/// Where workloads have their pod template.
const TEMPLATES: [&[&str]; 2] = [
    &["spec", "template"],
    &["spec", "jobTemplate", "spec", "template"],
];
/// ServiceExports have their own parser. The other kinds get the labels of a Service.
const UNCHECKED_KINDS: [&str; 4] = [
    "ServiceExport",
    "ServiceImport",
    "EndpointSlice",
    "Endpoints",
];

/// Checks ServiceExports, FailoverPolicies, TrafficOverrides, the annotations of Gateways and the
/// labels of Services.
pub fn check(objects: &LocalObjects, cluster: Option<Cluster<'_>>) -> Vec<Problem> {
    let mut problems = findings::of_resources(objects, cluster);
    problems.extend(clusterset::check(
        objects,
        cluster.map(|cluster| cluster.view),
    ));
    for (key, gateway) in &objects.gateways {
        problems.extend(global::check_annotations(key, gateway));
    }

    // The settings of the cluster and the labels of its namespaces are unknown.
    let labels = LabelSettings {
        export_by_label: ExportByLabel::Services,
        system_namespace: None,
    };
    for (id, service) in &objects.services {
        for finding in labels.decide_by_own_labels(id, service).findings {
            problems.push(Problem::ignored_metadata(
                &Service::RESOURCE,
                id.into(),
                finding,
            ));
        }
    }

    problems
}

/// The same for one resource. Empty if it cannot be decoded.
pub fn check_one(
    object: &Value,
    cluster_domain: &ClusterDomain,
    cluster: Cluster<'_>,
) -> Vec<Problem> {
    match decode(object, cluster_domain) {
        Some(objects) => check(&objects, Some(cluster)),
        None => Vec::new(),
    }
}

/// The labels and annotations of any object, and of its pod template, that have no effect.
pub fn check_metadata(object: &Value) -> Vec<Finding> {
    let kind = object
        .get("kind")
        .and_then(Value::as_str)
        .unwrap_or_default();
    if UNCHECKED_KINDS.contains(&kind) {
        return Vec::new();
    }

    let own = metadata(object);
    if kind == "Pod" {
        return check_pod(&own);
    }

    let template = TEMPLATES.into_iter().find_map(|path| {
        let template = path.iter().try_fold(object, |value, key| value.get(key))?;
        template.pointer("/spec/containers")?;
        Some((path, metadata(template)))
    });
    let Some((path, template)) = template else {
        return own.findings(kind);
    };

    let mut findings = own.findings_of_workload(&template);
    for finding in check_pod(&template) {
        findings.push(Finding {
            field: FieldPath::of(path).join(finding.field),
            ..finding
        });
    }

    findings
}

fn check_pod(pod: &Metadata) -> Vec<Finding> {
    let mut findings = pod.findings("Pod");
    if let Some(Err(error)) = pod.annotations.as_ref().map(PodOptions::parse) {
        let field = FieldPath::of(&["metadata", "annotations"]);
        findings.push(Finding::new(field, error.to_string()));
    }

    findings
}

fn metadata(object: &Value) -> Metadata {
    let parsed = object.get("metadata").map(Metadata::deserialize);
    parsed.and_then(Result::ok).unwrap_or_default()
}

fn decode(object: &Value, cluster_domain: &ClusterDomain) -> Option<LocalObjects> {
    let (group, _version) = object.get("apiVersion")?.as_str()?.split_once('/')?;
    let name = object.get("kind")?.as_str()?;
    let kind = KINDS
        .iter()
        .find(|it| (it.resource.group, it.resource.kind) == (group, name))?;

    // As from a watch: the API server has validated the metadata.
    let key = Document::from_value(object).ok()?.key().clone();
    let json = object.to_string();
    let document = Document::from_json(key.clone(), &json).with_cluster_domain(cluster_domain);

    let mut objects = LocalObjects::default();
    (kind.decode)(&document).ok()?.store(&key, &mut objects);
    Some(objects)
}
