//! ClusterProperties.

use std::sync::Arc;

use super::meta;
use crate::crd::ClusterProperty;
use crate::names::{MANAGED_BY, MANAGED_BY_VALUE};
use crate::observed::ObservedObject;

/// Maximum length of a value that is kept, in bytes. This controller writes much shorter ones.
const MAX_VALUE: usize = 1_024;

/// Parses a ClusterProperty, managed or not.
pub fn property(object: &ClusterProperty) -> Option<(String, Arc<ObservedObject<String>>)> {
    let value = object
        .spec
        .known()
        .map(|spec| &spec.value)
        .filter(|value| value.len() <= MAX_VALUE);

    let property = meta::observed_object(
        &object.metadata,
        (MANAGED_BY, MANAGED_BY_VALUE),
        value.cloned(),
    );
    Some((object.metadata.name.clone()?, property))
}
