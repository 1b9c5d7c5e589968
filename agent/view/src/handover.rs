//! What the clusters have decided without the servers. An agent adds it to its registration.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::command::Registration;
use federation_model::{ActiveCluster, ServiceId};

/// The fields of [`Registration`] with these names. Both are usually empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handover {
    pub(crate) claims: BTreeMap<ServiceId, ActiveCluster>,
    pub(crate) provisional_vips: BTreeSet<ServiceId>,
}

impl Handover {
    pub fn add_to(&self, registration: &mut Registration) {
        registration.claims.clone_from(&self.claims);
        registration
            .provisional_vips
            .clone_from(&self.provisional_vips);
    }
}
