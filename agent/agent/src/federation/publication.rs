//! The data that this cluster publishes to the federation.

use std::sync::Arc;

use agent_exports::LocalView;
use agent_exports::local::LocalExport;
use federation_client::publish::Publication;
use federation_model::command::Registration;
use federation_model::global_host::IngressHosts;
use federation_model::named_gateway::OwnGateways;
use federation_model::{Bundle, Export, InstanceId};

use crate::config::Config;

/// What all east-west gateways of the cluster support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GatewaySupport {
    /// Exports can list their endpoints.
    pub lists_endpoints: bool,
    /// The cluster can use reverse sessions and relays.
    pub knows_paths: bool,
}

/// Combines the registration of the cluster, its bundle and its valid exports.
pub fn build(
    config: &Config,
    instance: &InstanceId,
    bundle: Option<Bundle>,
    gateways: OwnGateways,
    ingress_hosts: &IngressHosts,
    local: &LocalView,
    support: GatewaySupport,
) -> Publication {
    let export = |own: &LocalExport| {
        if support.lists_endpoints {
            Arc::clone(&own.export)
        } else {
            Arc::new(Export {
                endpoint_list: None,
                ..Export::clone(&own.export)
            })
        }
    };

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
            connectivity: support
                .knows_paths
                .then(|| config.connectivity.published.clone()),
            ingress_hosts: ingress_hosts.clone(),
            claims: Default::default(),
            provisional_vips: Default::default(),
        },
        bundle,
        exports: local
            .exports
            .iter()
            .map(|(id, own)| (id.clone(), export(own)))
            .collect(),
    }
}
