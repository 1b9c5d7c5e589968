//! ClusterProperties (KEP-2149, About API).

use std::collections::BTreeMap;

use crate::input::Input;
use crate::names::{CLUSTER_PROPERTY, CLUSTERSET_PROPERTY};
use crate::observed::ObservedObjects;

/// Both properties, while this cluster is a member of the federation.
pub(super) fn properties(input: &Input, observed: &ObservedObjects) -> BTreeMap<String, String> {
    if !(input.catalog.member && observed.capabilities.properties) {
        return BTreeMap::new();
    }
    BTreeMap::from([
        (CLUSTER_PROPERTY.to_owned(), input.plan.cluster.to_string()),
        (CLUSTERSET_PROPERTY.to_owned(), input.clusterset.to_string()),
    ])
}
