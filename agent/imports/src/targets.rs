//! The targets that one exporting cluster adds to a target group.

use std::collections::BTreeSet;

use agent_data_plane::{ExpectedPeer, ServicePortId, Via};
use agent_exports::local::{LocalEndpoint, LocalExport};
use agent_ir::Endpoint;
use federation_model::export::Protocol;
use federation_model::{Cluster, Export, MtlsMode, ServicePort, SpiffeId, TrustDomain};

use super::context::PlanContext;

/// Factor for a cluster's weight, so that even the smallest can be split between its targets.
const SCALE: u64 = 1_000;

/// The ready endpoints of an own export that serve this port.
pub(crate) fn ready_backends<'a>(
    own: &'a LocalExport,
    port: &ServicePort,
) -> impl Iterator<Item = &'a LocalEndpoint> {
    let backends = if port.protocol == Protocol::Udp { &own.udp_backends } else { &own.backends };
    let number = port.port;
    backends.iter().filter(move |it| it.ready && it.port == number)
}

/// Ready endpoints of this cluster, with equal weights. Endpoints that terminate mTLS from other clusters also get it from local
/// clients, and may reject plaintext connections.
pub(crate) fn local(own: &LocalExport, port: &ServicePort, context: &PlanContext) -> Vec<Endpoint> {
    let is_tcp = port.protocol == Protocol::Tcp;
    let for_all = (is_tcp && own.gateways_forward)
        .then(|| mtls(&own.export, port, &context.trust_domain, &context.revoked));
    let target = |backend: &LocalEndpoint| {
        let via = match (&for_all, own.sidecars.get(&backend.address)) {
            (Some(via), _) => via.clone()?,
            (None, Some(id)) if is_tcp => Via::Mtls {
                sni: ServicePortId { service: own.export.service.clone(), port: port.port }.sni(),
                trust_domain: id.trust_domain().clone(),
                expect: ExpectedPeer::OneOf(BTreeSet::from([id.clone()])),
            },
            (None, _) => Via::Plain,
        };
        Some(Endpoint {
            zone: backend.zone.clone(),
            ..Endpoint::new(backend.address, context.cluster.clone(), via)
        })
    };
    let mut targets: Vec<Endpoint> = ready_backends(own, port).filter_map(target).collect();
    targets.sort_by_key(|target| target.address);
    targets
}

/// The gateways of another cluster, with their weights. None if all identities that they may have are revoked: Envoy
/// cannot check that itself.
pub(crate) fn remote(
    export: &Export,
    port: &ServicePort,
    cluster: &Cluster,
    revoked: &BTreeSet<SpiffeId>,
) -> Vec<Endpoint> {
    let Some(via) = mtls(export, port, &cluster.trust_domain, revoked) else { return Vec::new() };
    let target =
        |(address, weight)| Endpoint { weight, ..Endpoint::new(address, cluster.id.clone(), via.clone()) };
    cluster.gateway_weights().into_iter().map(target).collect()
}

/// Scales the weights of one cluster's targets so that together they have `weight` in their group.
pub(crate) fn distribute_weight(weight: u32, mut targets: Vec<Endpoint>) -> Vec<Endpoint> {
    let total = targets.iter().fold(0_u64, |sum, target| sum.saturating_add(target.weight.into())).max(1);
    for target in &mut targets {
        let scaled = (u64::from(weight) * SCALE).saturating_mul(target.weight.into()) / total;
        target.weight = u32::try_from(scaled).unwrap_or(u32::MAX).max(1);
    }
    targets
}

/// Divides the weights of a group by their greatest common divisor.
pub(crate) fn reduce_weights(targets: &mut [Endpoint]) {
    let divisor = targets.iter().fold(0, |divisor, target| gcd(divisor, target.weight)).max(1);
    for target in targets {
        target.weight = (target.weight / divisor).max(1);
    }
}

fn gcd(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// The connection to an exporter. The peer is its gateway, or the workload itself in `EndToEnd` mode. `None` if every
/// accepted identity is revoked, or if the export does not accept the gateway, which decrypts datagrams.
fn mtls(
    export: &Export,
    port: &ServicePort,
    domain: &TrustDomain,
    revoked: &BTreeSet<SpiffeId>,
) -> Option<Via> {
    let valid = |ids: BTreeSet<SpiffeId>| {
        let valid: BTreeSet<SpiffeId> = ids.difference(revoked).cloned().collect();
        (!valid.is_empty()).then_some(ExpectedPeer::OneOf(valid))
    };
    let gateway = SpiffeId::gateway(domain)?;
    let expect = match &export.mtls {
        _ if port.protocol == Protocol::Udp => {
            valid(export.has_datagrams_from(&gateway).then_some(gateway).into_iter().collect())?
        }
        MtlsMode::Gateway => valid(BTreeSet::from([gateway]))?,
        MtlsMode::EndToEnd { identities } if identities.is_empty() => {
            ExpectedPeer::AnyOfNamespace(export.service.namespace.clone())
        }
        MtlsMode::EndToEnd { identities } => valid(identities.clone())?,
    };
    let sni = ServicePortId { service: export.service.clone(), port: port.port }.sni();
    Some(Via::Mtls { sni, trust_domain: domain.clone(), expect })
}

#[cfg(test)]
mod tests;
