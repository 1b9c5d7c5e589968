//! The endpoints of Services with topology hints, which depend on where the client runs.

use std::collections::BTreeMap;

use agent_policy::Domain;
use federation_model::ServiceId;
use federation_model::sidecars::Topology;

use super::MeshConfig;
use super::services::Services;
use crate::resource::ByName;

/// The endpoints that sidecars have needed since the Services changed.
#[derive(Debug, Default)]
pub(super) struct NearbyEndpoints(BTreeMap<(ServiceId, Topology), ByName>);

impl NearbyEndpoints {
    /// The endpoints that differ for a client. As in kube-proxy, hints for its node take precedence over those for its zone.
    pub(super) fn get(&mut self, client: &[Topology], config: &MeshConfig, services: &Services) -> ByName {
        let mut endpoints = ByName::new();
        for (service, hints) in &config.hints {
            // The weights of a TCP route take precedence.
            let is_routed = config.routing.tcp.contains_key(&(Domain::Cluster, service.clone()));
            let hint = client.iter().find_map(|place| hints.get_key_value(place)).filter(|_| !is_routed);
            let Some((place, preferred)) = hint else { continue };
            let built = self.0.entry((service.clone(), place.clone()));
            endpoints.extend(built.or_insert_with(|| services.preferring(service, preferred)).clone());
        }
        endpoints
    }
}
