//! ClusterProperties.

use serde_json::{Value, json};

use super::{name_metadata, object};
use crate::crd::{ABOUT_GROUP, ABOUT_VERSION};
use crate::names::{MANAGED_BY, MANAGED_BY_VALUE};

pub(super) fn body(name: &str, value: &str) -> Value {
    let content = json!({ "metadata": { "labels": { MANAGED_BY: MANAGED_BY_VALUE } }, "spec": { "value": value } });
    object(
        &format!("{ABOUT_GROUP}/{ABOUT_VERSION}"),
        "ClusterProperty",
        content,
        name_metadata(name, None),
    )
}
