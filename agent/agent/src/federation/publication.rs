//! The data that this cluster publishes to the federation.

use std::sync::Arc;

use agent_exports::LocalView;
use agent_exports::local::LocalExport;
use federation_client::publish::Publication;
use federation_model::command::Registration;
use federation_model::named_gateway::OwnGateways;
use federation_model::{Bundle, Export, InstanceId};

use crate::config::Config;

/// Combines the registration of the cluster, its bundle and its valid exports.
pub fn build(
    config: &Config,
    instance: &InstanceId,
    bundle: Option<Bundle>,
    gateways: OwnGateways,
    local: &LocalView,
    lists_endpoints: bool,
) -> Publication {
    let export = |own: &LocalExport| match lists_endpoints {
        true => Arc::clone(&own.export),
        false => Arc::new(Export { endpoint_list: None, ..Export::clone(&own.export) }),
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
        },
        bundle,
        exports: local.exports.iter().map(|(id, own)| (id.clone(), export(own))).collect(),
    }
}
