//! The targets that one exporting cluster adds to a target group.

use std::collections::BTreeSet;

use agent_data_plane::{ClusterTag, ExpectedPeer, ServicePortId, Via};
use agent_exports::local::{LocalEndpoint, LocalExport};
use agent_ir::Endpoint;
use federation_model::export::Protocol;
use federation_model::{Export, MtlsMode, Path, ServicePort, SpiffeId, TrustDomain};

use super::context::PlanContext;
use super::paths::Weights;

/// The proxy that targets are for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Client {
    /// An east-west gateway.
    Gateway,
    /// An Envoy or a node proxy.
    WorkloadProxy,
}

/// Factor for a cluster's weight, so that even the smallest can be split between its targets.
const SCALE: u64 = 1_000;

/// The ready endpoints of an own export that serve this port.
pub(crate) fn ready_backends<'a>(
    own: &'a LocalExport,
    port: &ServicePort,
) -> impl Iterator<Item = &'a LocalEndpoint> {
    let backends = if port.protocol == Protocol::Udp {
        &own.udp_backends
    } else {
        &own.backends
    };

    let number = port.port;
    backends
        .iter()
        .filter(move |it| it.ready && it.port == number)
}

/// Ready endpoints of this cluster, with equal weights. Endpoints that terminate mTLS from other
/// clusters also get it from local clients, and may reject plaintext connections.
pub(crate) fn local(own: &LocalExport, port: &ServicePort, context: &PlanContext) -> Vec<Endpoint> {
    let is_tcp = port.protocol == Protocol::Tcp;
    let for_all = if is_tcp && own.gateways_forward {
        Some(mtls(&own.export, port, "", &context.trust_domain))
    } else {
        None
    };

    let target = |backend: &LocalEndpoint| {
        let via = match (&for_all, own.sidecars.get(&backend.address)) {
            (Some(via), _) => via.clone()?,
            (None, Some(id)) if is_tcp => Via::Mtls {
                sni: ServicePortId {
                    service: own.export.service.clone(),
                    port: port.port,
                }
                .sni(),
                trust_domain: id.trust_domain().clone(),
                expect: ExpectedPeer::OneOf(BTreeSet::from([id.clone()])),
            },
            (None, _) => Via::Plain,
        };

        context.revoked.exclude(Endpoint {
            zone: backend.zone.clone(),
            ..Endpoint::new(backend.address, context.cluster.clone(), via)
        })
    };

    let mut targets: Vec<Endpoint> = ready_backends(own, port).filter_map(target).collect();
    targets.sort_by_key(|target| target.address);
    targets
}

/// The gateways that lead to another cluster, with their weights, for each of the `paths` that has
/// any. None if all identities that the server may have are revoked: Envoy cannot check that
/// itself.
pub(crate) fn remote(
    export: &Export,
    port: &ServicePort,
    paths: &[Path],
    client: Client,
    context: &PlanContext,
) -> Vec<Vec<Endpoint>> {
    let id = &export.cluster;
    let Some((cluster, addresses)) = context.clusters.get(id).zip(context.addresses.get(id)) else {
        return Vec::new();
    };

    let outbound_gateways = if client == Client::WorkloadProxy && !paths.is_empty() {
        context.outbound_gateways.as_ref()
    } else {
        None
    };

    let by_path = match outbound_gateways {
        Some(gateways) => vec![(&Path::Reverse, gateways)],
        None => paths
            .iter()
            .filter_map(|path| Some((path, addresses.get(path)?)))
            .collect(),
    };

    // Envoy has one server name for all addresses of an endpoint, so its direct path gets the tag
    // too.
    let tags_all =
        client == Client::WorkloadProxy && by_path.iter().any(|(path, _)| **path != Path::Direct);

    let targets = |(path, weights): (&Path, &Weights)| {
        let subset = ClusterTag::prepend(
            (tags_all || *path != Path::Direct).then(|| ClusterTag::of(id)),
            "",
        );

        let via = mtls(export, port, &subset, &cluster.trust_domain)?;
        let undrained = weights.iter().filter(|(_, weight)| **weight > 0);
        let target = |(&address, &weight)| Endpoint {
            weight,
            ..Endpoint::new(address, id.clone(), via.clone())
        };

        Some(
            undrained
                .map(target)
                .filter_map(|target| context.revoked.exclude(target))
                .collect::<Vec<_>>(),
        )
    };

    by_path
        .into_iter()
        .filter_map(targets)
        .filter(|targets| !targets.is_empty())
        .collect()
}

/// Scales the weights of one cluster's targets so that together they have `weight` in their group.
pub(crate) fn distribute_weight(weight: u32, mut targets: Vec<Endpoint>) -> Vec<Endpoint> {
    let total = targets
        .iter()
        .fold(0_u64, |sum, target| {
            sum.saturating_add(target.weight.into())
        })
        .max(1);

    for target in &mut targets {
        let scaled = (u64::from(weight) * SCALE).saturating_mul(target.weight.into()) / total;
        target.weight = u32::try_from(scaled).unwrap_or(u32::MAX).max(1);
    }

    targets
}

/// Divides the weights of a group by their greatest common divisor.
pub(crate) fn reduce_weights(targets: &mut [Endpoint]) {
    let divisor = targets
        .iter()
        .fold(0, |divisor, target| gcd(divisor, target.weight))
        .max(1);
    for target in targets {
        target.weight = (target.weight / divisor).max(1);
    }
}

fn gcd(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// The connection to an exporter. The peer is its gateway, or the workload itself in `EndToEnd`
/// mode. `None` for a UDP port if the export does not accept the gateway, which decrypts datagrams.
fn mtls(export: &Export, port: &ServicePort, subset: &str, domain: &TrustDomain) -> Option<Via> {
    let gateway = SpiffeId::gateway(domain)?;
    let expect = match &export.mtls {
        _ if port.protocol == Protocol::Udp => {
            if !export.has_datagrams_from(&gateway) {
                return None;
            }
            ExpectedPeer::OneOf(BTreeSet::from([gateway]))
        }
        MtlsMode::Gateway => ExpectedPeer::OneOf(BTreeSet::from([gateway])),
        MtlsMode::EndToEnd { identities } if identities.is_empty() => {
            ExpectedPeer::AnyOfNamespace(export.service.namespace.clone())
        }
        MtlsMode::EndToEnd { identities } => ExpectedPeer::OneOf(identities.clone()),
    };

    let sni = ServicePortId {
        service: export.service.clone(),
        port: port.port,
    }
    .subset_sni(subset);

    Some(Via::Mtls {
        sni,
        trust_domain: domain.clone(),
        expect,
    })
}

#[cfg(test)]
mod tests;
