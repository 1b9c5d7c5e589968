//! ServiceImports.

use std::collections::BTreeSet;

use federation_model::export::{InternalTrafficPolicy, SessionAffinity};
use federation_model::{ExportKind, ServiceId, ServicePort};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::{conditions, hash, mcs_version, name_metadata, object, put};
use crate::content::{ImportContent, ImportStatus};
use crate::names::{MANAGED_BY, MANAGED_BY_VALUE};
use crate::observed::{ImportField, McsVersion, ObservedImport, ObservedObject};

/// The value of the annotation `isthmus.dev/content` after `content` was applied.
pub fn import_hash(content: &ImportContent) -> String {
    hash::hash(&metadata_and_spec(content))
}

pub(super) fn body(
    version: McsVersion,
    id: &ServiceId,
    content: &ImportContent,
    existing: Option<&ObservedObject<ObservedImport>>,
    lacks: &BTreeSet<ImportField>,
) -> Value {
    let name = name_metadata(id.name.as_str(), Some(id.namespace.as_str()));
    let mut body = object(
        &mcs_version(version),
        "ServiceImport",
        metadata_and_spec(content),
        name,
    );

    if let Some(spec) = body.get_mut("spec").and_then(Value::as_object_mut) {
        for field in lacks {
            spec.remove(field.as_str());
        }

        let set_by_other =
            existing.is_some_and(|existing| has_other_distribution(content, existing));
        if content.traffic_distribution.is_none() && set_by_other {
            spec.insert(
                ImportField::TrafficDistribution.as_str().to_owned(),
                "".into(),
            );
        }
    }

    body
}

/// Whether another field manager set a traffic distribution. Leaving the field out would not remove
/// it.
fn has_other_distribution(
    content: &ImportContent,
    existing: &ObservedObject<ObservedImport>,
) -> bool {
    let spec = existing
        .content
        .as_ref()
        .and_then(|import| import.spec.as_ref());
    spec.is_some_and(|spec| spec.traffic_distribution.is_some())
        && existing.applied_hash.as_deref() == Some(import_hash(content).as_str())
}

fn metadata_and_spec(content: &ImportContent) -> Value {
    let mut labels = json!(content.labels);
    put(&mut labels, MANAGED_BY, Some(MANAGED_BY_VALUE));

    let (affinity, timeout) = match content.session_affinity {
        SessionAffinity::None => ("None", None),
        SessionAffinity::ClientIp { timeout_seconds } => ("ClientIP", Some(timeout_seconds)),
    };

    let mut spec = json!({
        "type": match content.kind {
            ExportKind::ClusterSetIp => "ClusterSetIP",
            ExportKind::Headless => "Headless",
        },
        "ports": content.ports.iter().map(port).collect::<Vec<_>>(),
        "sessionAffinity": affinity,
        "internalTrafficPolicy": match content.internal_traffic_policy {
            InternalTrafficPolicy::Cluster => "Cluster",
            InternalTrafficPolicy::Local => "Local",
        },
    });

    let timeout = timeout.map(|seconds| json!({ "clientIP": { "timeoutSeconds": seconds } }));
    put(&mut spec, "sessionAffinityConfig", timeout);

    let families: Vec<&str> = content
        .families
        .iter()
        .map(|family| family.as_str())
        .collect();

    put(
        &mut spec,
        "ipFamilies",
        Some(families).filter(|families| !families.is_empty()),
    );

    let ips: Vec<String> = content.ips.iter().map(ToString::to_string).collect();
    put(&mut spec, "ips", Some(ips).filter(|ips| !ips.is_empty()));

    put(
        &mut spec,
        "trafficDistribution",
        content.traffic_distribution.clone(),
    );
    json!({ "metadata": { "labels": labels, "annotations": content.annotations }, "spec": spec })
}

/// A port of a ServiceImport or a Service.
pub(super) fn port(port: &ServicePort) -> Value {
    let mut body = json!({ "port": port.port, "protocol": port.protocol.as_str() });
    put(
        &mut body,
        "name",
        port.name.as_ref().map(|name| name.as_str()),
    );
    put(&mut body, "appProtocol", port.app_protocol.clone());
    body
}

pub(super) fn status(
    version: McsVersion,
    id: &ServiceId,
    status: &ImportStatus,
    existing: Option<&ObservedObject<ObservedImport>>,
    now: &Time,
) -> Value {
    let before = existing.and_then(|existing| existing.content.as_ref()?.status.as_ref());
    let before = before.and_then(|before| {
        Some((
            before.status.ready.status,
            before.last_transition_time.as_ref()?,
        ))
    });

    let generation = existing
        .map(|existing| existing.generation)
        .unwrap_or_default();
    let mut body = json!({
        "clusters": status.clusters.iter().map(|id| json!({ "cluster": id.as_str() })).collect::<Vec<_>>(),
        "conditions": [conditions::condition(&status.ready, generation, before, now)],
    });

    let slices = status
        .slices_present
        .map(|present| if present { "Present" } else { "Absent" });
    put(&mut body, "endpointSliceObjects", slices);

    json!({
        "apiVersion": mcs_version(version),
        "kind": "ServiceImport",
        "metadata": name_metadata(id.name.as_str(), Some(id.namespace.as_str())),
        "status": body,
    })
}
