//! The clusters that inserted filters connect to.

use agent_envoy_api::envoy::config::cluster::v3::cluster::{DiscoveryType, DnsLookupFamily};
use agent_ir::{Ir, Origin};
use agent_policy::Client;
use agent_policy::envoy_filter::{Cluster, Operation, Patch};
use federation_model::{AppProtocol, Namespace};

use crate::common::messages::{duration, host_address};
use crate::resource::ResourceSet;
use crate::upstream;
use crate::upstream::cluster::Path;
use crate::upstream::{ClientKind, Upstream, cluster, endpoint};

/// The clusters that patches name or add, and their endpoints. That of a missing service has none.
pub(crate) fn clusters(
    ir: &Ir,
    namespace: Option<&Namespace>,
    patches: &[&Patch],
) -> [ResourceSet; 2] {
    let view = ir.for_client(Client {
        namespace,
        ..Client::UNKNOWN
    });

    let upstreams = patches
        .iter()
        .flat_map(|patch| &patch.clusters)
        .map(|(name, to)| {
            match ir
                .catalog
                .resolve(to, Origin::Ingress)
                .ok()
                .and_then(|id| view.backend(&id))
            {
                Some(backend) => Upstream::new(name.clone(), backend, ClientKind::Ingress),
                None => Upstream::without_endpoints(name),
            }
        });

    let added = patches.iter().filter_map(|patch| match &patch.operation {
        Operation::AddCluster(cluster) => Some(added(cluster)),
        _ => None,
    });
    upstream::by_type(upstreams.chain(added).collect::<Vec<_>>().iter())
}

fn added(
    Cluster {
        name,
        host,
        port,
        is_http2,
        connect_timeout,
    }: &Cluster,
) -> Upstream {
    let app = if *is_http2 {
        AppProtocol::Http2
    } else {
        AppProtocol::Http
    };

    let server = endpoint::at(host_address(host.clone(), port.get()));
    let mut cluster = cluster::base(name.clone(), DiscoveryType::StrictDns);
    cluster.dns_lookup_family = DnsLookupFamily::V4Preferred.into();
    cluster.connect_timeout = connect_timeout.map(duration);
    cluster.typed_extension_protocol_options =
        cluster::protocol(app, Path::Direct, &Default::default());
    cluster.load_assignment = Some(endpoint::inline(name.clone(), vec![server]));
    Upstream::inline(&cluster)
}
