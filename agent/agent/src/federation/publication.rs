//! The data that this cluster publishes to the federation.

use std::sync::Arc;

use agent_exports::LocalView;
use federation_client::publish::Publication;
use federation_model::command::Registration;
use federation_model::global_host::IngressHosts;
use federation_model::named_gateway::OwnGateways;
use federation_model::{Bundle, InstanceId};

use crate::config::Config;

/// Combines the registration of the cluster, its bundle and its valid exports.
pub fn build(
    config: &Config,
    instance: &InstanceId,
    bundle: Option<Bundle>,
    gateways: OwnGateways,
    ingress_hosts: &IngressHosts,
    local: &LocalView,
) -> Publication {
    Publication {
        registration: Registration {
            cluster: config.cluster.clone(),
            instance: instance.clone(),
            network: config.network.clone(),
            region: config.region.clone(),
            zone: config.zone.clone(),
            trust_domain: config.trust_domain.clone(),
            gateways: gateways.addresses,
            named_gateways: gateways.named,
            connectivity: Some(config.connectivity.published.clone()),
            ingress_hosts: ingress_hosts.clone(),
            claims: Default::default(),
            provisional_vips: Default::default(),
        },
        bundle,
        exports: local
            .exports
            .iter()
            .map(|(id, own)| (id.clone(), Arc::clone(&own.export)))
            .collect(),
    }
}
