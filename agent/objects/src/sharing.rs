//! The label that carries a resource to other clusters.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;

use crate::names::Metadata;
use crate::{Document, Finding};

/// Label of an AuthorizationPolicy, HTTPRoute, GRPCRoute, VirtualService or DestinationRule: with
/// `clusterset`, it applies in all clusters.
pub const SHARE: &str = "isthmus.dev/share";

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
}

/// The `spec` of a route or a DestinationRule as JSON, if the resource has the label.
pub(crate) fn shared_spec(document: &Document<'_>) -> Result<Option<Arc<str>>, Finding> {
    // Labels that are not strings do not make the resource invalid.
    let manifest = document.parse_fast::<Manifest>().ok();
    let labels = manifest
        .and_then(|it| it.metadata.labels)
        .unwrap_or_default();
    if labels.get(SHARE).is_none_or(|value| value != "clusterset") {
        return Ok(None);
    }

    let spec: Value = document.spec()?;
    Ok(Some(spec.to_string().into()))
}
