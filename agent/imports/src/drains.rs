//! What the east-west gateways need to know about the drains of their own cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_data_plane::CompletedDrain;
use agent_exports::LocalView;
use agent_exports::local::ExportRole;
use federation_model::drain::MAX_PARTIAL_DRAINS;
use federation_model::{Cluster, DrainScope, ServiceId, Traffic, Zone};

/// The drains of `own` that have reached 0 %. A standby counts as drained, so that a promotion
/// closes the connections of the cluster that was active.
pub(crate) fn completed(own: &Cluster, local: &LocalView) -> BTreeMap<DrainScope, CompletedDrain> {
    let drain = |scope: &DrainScope| {
        let endpoints = match scope {
            DrainScope::Zone(zone) => addresses_in(zone, local),
            DrainScope::Cluster | DrainScope::Service(_) => BTreeSet::new(),
        };

        (
            scope.clone(),
            CompletedDrain {
                closes: own.closing.contains(scope),
                endpoints,
            },
        )
    };

    let scopes = [&DrainScope::Cluster]
        .into_iter()
        .chain(own.partial_traffic.keys());
    let standbys = with_role(local, ExportRole::Standby).map(|service| {
        (
            DrainScope::Service(service.clone()),
            CompletedDrain {
                closes: true,
                endpoints: BTreeSet::new(),
            },
        )
    });

    let drains = scopes
        .filter(|scope| own.traffic_in(scope) == Traffic::NONE)
        .map(drain);

    drains
        .chain(standbys)
        .take(MAX_PARTIAL_DRAINS + 1)
        .collect()
}

pub(crate) fn with_role(local: &LocalView, role: ExportRole) -> impl Iterator<Item = &ServiceId> {
    local
        .exports
        .iter()
        .filter(move |(_, own)| own.role == role)
        .map(|(service, _)| service)
}

/// The endpoints whose UDP flows continue, although a drain keeps new clients from them.
pub(crate) fn withheld_endpoints(cluster: Option<&Cluster>, local: &LocalView) -> BTreeSet<IpAddr> {
    let mut withheld = BTreeSet::new();
    for (service, own) in &local.exports {
        withheld.extend(&own.withheld_udp_backends);

        if !own.udp_backends.is_empty() && cluster.is_some_and(|it| it.is_fenced(service)) {
            let ready = own.udp_backends.iter().filter(|it| it.ready);
            withheld.extend(ready.map(|it| it.address.ip()));
        }
    }
    withheld
}

fn addresses_in(zone: &Zone, local: &LocalView) -> BTreeSet<IpAddr> {
    let backends = local
        .exports
        .values()
        .flat_map(|own| own.backends.iter().chain(&own.udp_backends));
    backends
        .filter(|it| it.zone.as_ref() == Some(zone))
        .map(|it| it.address.ip())
        .collect()
}
