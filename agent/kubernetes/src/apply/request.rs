//! Builds the request for an action.

use agent_mcs::content::Condition;
use agent_mcs::crd::{ABOUT_GROUP, ABOUT_VERSION, MCS_GROUP};
use agent_mcs::names::CONTENT_HASH;
use agent_mcs::observed::{Capabilities, ObservedCondition};
use agent_mcs::{Action, Object, ObservedObjects, render};
use http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::{FIELD_MANAGER, overlay};
use crate::call;

/// A request to the API server.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) content_type: &'static str,
    pub(super) body: Vec<u8>,
    pub(super) applied: AppliedMetadata,
}

/// Fields of the body that the action does not contain. They become part of the observed state
/// after the write.
#[derive(Debug, Clone, Default)]
pub(super) struct AppliedMetadata {
    /// The uid that is the precondition of the write; `None` if the write creates the object.
    pub(super) uid: Option<String>,
    /// The annotation with the content hash.
    pub(super) content_hash: Option<String>,
    /// The conditions with their times.
    pub(super) conditions: Vec<ObservedCondition>,
}

/// Builds the request for `action`. `None` if the API server does not serve the kind.
///
/// An existing object is written with its uid as a precondition. If it was replaced in the
/// meantime, the API server responds with a conflict, and neither changes the new object nor
/// creates a deleted one again.
pub(super) fn request(action: &Action, observed: &ObservedObjects, now: &Time) -> Option<Request> {
    let object = action.object();
    let mut path = path(&object, &observed.capabilities)?;

    if let Action::Delete { uid, .. } = action {
        let body = json!({
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "propagationPolicy": "Background",
            "preconditions": {"uid": uid},
        });

        let body = body.to_string().into_bytes();
        return Some(Request {
            method: Method::DELETE,
            path,
            content_type: call::JSON,
            body,
            applied: AppliedMetadata::default(),
        });
    }

    let render::Patch {
        status, mut body, ..
    } = render::render(action, observed, now)?;

    // Server-side apply would take over an object that a user has just created.
    if matches!(
        action,
        Action::CreateExport { .. } | Action::CreateNamespace(_)
    ) {
        let (collection, _) = path.rsplit_once('/')?;
        return Some(Request {
            method: Method::POST,
            path: format!("{collection}?fieldManager={FIELD_MANAGER}"),
            content_type: call::JSON,
            body: body.to_string().into_bytes(),
            applied: AppliedMetadata::default(),
        });
    }

    if let (Some(version), Some(Value::Object(metadata))) = (
        overlay::version(observed, &object),
        body.get_mut("metadata"),
    ) {
        metadata.insert("uid".to_owned(), version.uid.into());
    }

    let applied = applied_metadata(action, &body);
    if status {
        path.push_str("/status");
    }

    path.push_str("?fieldManager=");
    path.push_str(FIELD_MANAGER);

    // Fields that the schema lacks were left out already, so validation would only cost the API
    // server time.
    path.push_str("&force=true&fieldValidation=Ignore");

    Some(Request {
        method: Method::PATCH,
        path,
        content_type: call::APPLY,
        body: body.to_string().into_bytes(),
        applied,
    })
}

/// The path of an object in the API; `None` if the API server does not serve its kind.
pub(super) fn path(object: &Object, capabilities: &Capabilities) -> Option<String> {
    let mcs = |version: agent_mcs::observed::McsVersion,
               id: &federation_model::ServiceId,
               resource: &str| {
        let version = version.as_str();
        format!(
            "/apis/{MCS_GROUP}/{version}/namespaces/{}/{resource}/{}",
            id.namespace, id.name
        )
    };

    Some(match object {
        Object::Import(id) => mcs(capabilities.imports?, id, "serviceimports"),
        Object::Export(id) => mcs(capabilities.exports?, id, "serviceexports"),
        Object::Derived(name) => format!(
            "/api/v1/namespaces/{}/services/{}",
            name.namespace, name.name
        ),
        Object::Slice(name) => {
            let namespace = &name.namespace;
            let name = &name.name;
            format!("/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices/{name}")
        }
        Object::Property(name) => {
            format!("/apis/{ABOUT_GROUP}/{ABOUT_VERSION}/clusterproperties/{name}")
        }
        Object::Namespace(name) => format!("/api/v1/namespaces/{name}"),
    })
}

fn applied_metadata(action: &Action, body: &Value) -> AppliedMetadata {
    let hash = body
        .pointer("/metadata/annotations")
        .and_then(|annotations| annotations.get(CONTENT_HASH));
    let content_hash = hash.and_then(Value::as_str).map(str::to_owned);

    let conditions: &[Condition] = match action {
        Action::ApplyExportStatus { conditions, .. } => conditions,
        Action::ApplyImportStatus { status, .. } => std::slice::from_ref(&status.ready),
        _ => &[],
    };

    let rendered = body
        .pointer("/status/conditions")
        .and_then(Value::as_array)
        .map(Vec::as_slice);

    let conditions = conditions.iter().map(|condition| {
        let mut rendered = rendered.unwrap_or_default().iter();
        let rendered = rendered.find(|one| {
            one.get("type")
                .is_some_and(|kind| kind == condition.kind.as_str())
        });

        let last_transition_time = rendered.and_then(|one| {
            one.get("lastTransitionTime")?
                .as_str()?
                .parse()
                .ok()
                .map(Time)
        });

        let observed_generation = rendered.and_then(|one| one.get("observedGeneration")?.as_i64());
        ObservedCondition {
            condition: condition.clone(),
            last_transition_time,
            observed_generation,
        }
    });

    let uid = body
        .pointer("/metadata/uid")
        .and_then(Value::as_str)
        .map(str::to_owned);

    AppliedMetadata {
        uid,
        content_hash,
        conditions: conditions.collect(),
    }
}
