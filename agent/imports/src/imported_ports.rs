//! The imported ports of a service, with their endpoints in failover order.

use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{ServicePortId, proxy_timing};
use agent_ir::{Endpoint, ImportedPort, LocalRank, PortEndpoints, Priority};
use federation_model::export::Protocol;
use federation_model::failover::{RankReason, RankedExporter, Ranking};
use federation_model::{ActiveCluster, ServicePort, Traffic, UnixMillis};

use super::context::PlanContext;
use super::pod_access::{LocalPath, prefers_zone};
use super::service::VisibleService;
use super::targets::Client;
use super::{remote_endpoints, targets};

/// An imported port with its ranked exporters.
pub(crate) struct RankedPort<'a> {
    pub(crate) id: ServicePortId,
    pub(crate) ranking: Ranking,
    service: &'a VisibleService<'a>,
    port: &'a ServicePort,
    context: &'a PlanContext,
}

/// The ports on the VIP for `protocol`.
pub(crate) fn ports<'a>(
    service: &'a VisibleService<'a>,
    protocol: Protocol,
    context: &'a PlanContext,
    now: UnixMillis,
) -> Vec<RankedPort<'a>> {
    let ports = service
        .import
        .ports
        .iter()
        .filter(|it| it.port.protocol == protocol && service.vip().is_some());

    let ports = ports.map(|merged| RankedPort {
        id: ServicePortId {
            service: service.id.clone(),
            port: merged.port.port,
        },
        ranking: context.caller(now).rank_port(
            service.id,
            service.exports.iter().map(AsRef::as_ref),
            merged,
        ),
        service,
        port: &merged.port,
        context,
    });

    ports.collect()
}

impl RankedPort<'_> {
    /// A port without a usable exporter stays, without endpoints, so that proxies refuse its
    /// connections at once.
    pub(crate) fn import(&self) -> ImportedPort {
        let Self {
            service,
            context,
            ranking,
            ..
        } = self;

        let is_impaired = |exporter: &&RankedExporter| {
            let traffic = context
                .clusters
                .get(&exporter.cluster)
                .map(|cluster| cluster.traffic_of(service.id));
            exporter.reason.is_last_resort()
                || exporter.ramp_up != Traffic::ALL
                || traffic != Some(Traffic::ALL)
        };

        // Proxies know both addresses in each mode, so that a change of the mode fails no request.
        let mut addresses = service
            .vip()
            .map(|vip| context.vip_view.addresses(vip))
            .unwrap_or_default();
        addresses.extend(&service.access.cluster_ips);

        let mut port = PortEndpoints {
            vip: addresses,
            app: self.port.application_protocol(),
            connect_timeout: self.connect_timeout(),
            sticky: service.import.session_affinity.is_client_ip(),
            affinity_seconds: service.import.session_affinity.timeout_seconds(),
            active: self.only_active_cluster().cloned(),
            priorities: self.priorities(Client::WorkloadProxy),
        };
        context.revoked_for_envoys.exclude_from(&mut port);

        ImportedPort {
            port,
            by_gateway: self.priorities(Client::Gateway),
            is_direct: service.access.local_path == LocalPath::Direct,
            local_rank: self.local_rank(),
            is_manual: ranking.is_manual,
            has_failover_policy: ranking.policy.is_some(),
            spills_over: ranking.spills_over(),
            prefers_zone: prefers_zone(service.import.traffic_distribution.as_deref()),
            impaired: ranking
                .exporters
                .iter()
                .filter(is_impaired)
                .map(|it| it.cluster.clone())
                .collect(),
        }
    }

    /// The claim, if the local clients may use no other cluster. They may while the claim binds only
    /// some exports, and none of this cluster.
    fn only_active_cluster(&self) -> Option<&ActiveCluster> {
        let exports = self.service.exports.iter().map(AsRef::as_ref);
        let claim = ActiveCluster::among(exports.clone())?;
        let own = self.service.export_of(&self.context.cluster);

        let is_bound =
            own.is_some_and(|it| claim.binds(it)) || exports.clone().all(|it| claim.binds(it));
        is_bound.then_some(claim)
    }

    fn local_rank(&self) -> LocalRank {
        if self.service.is_passive(self.context) {
            return LocalRank::Excluded;
        }

        let local = self
            .ranking
            .exporters
            .iter()
            .find(|it| it.cluster == self.context.cluster);
        match local.map(|it| (&it.reason, it.share)) {
            Some((RankReason::Drained, _)) => LocalRank::Excluded,
            Some((RankReason::Terminating { .. }, 0)) => LocalRank::Last,
            _ => LocalRank::First,
        }
    }

    /// The timeout for the most distant exporter.
    fn connect_timeout(&self) -> Duration {
        proxy_timing::connect_timeout(
            self.ranking
                .exporters
                .iter()
                .filter_map(|it| it.round_trip)
                .max(),
        )
    }

    /// The first group holds all exporters with a share of the traffic. One group follows for each
    /// tier of the others, to be tried if no target before it can be reached. Exporters that are
    /// drained, not allowed, or without ready endpoints or a known gateway have no targets. The
    /// paths that are not in use follow, each in a group of its own.
    fn priorities(&self, client: Client) -> Arc<Vec<Priority>> {
        let (sharing, others): (Vec<_>, Vec<_>) =
            self.ranking.exporters.iter().partition(|it| it.share > 0);
        let mut groups = Vec::new();
        let mut standby = Vec::new();

        for exporters in
            std::iter::once(sharing.as_slice()).chain(others.chunk_by(|a, b| a.tier == b.tier))
        {
            let mut group = Vec::new();
            for exporter in exporters {
                let mut by_path = self.targets(exporter, client).into_iter().flatten();
                group.extend(by_path.next().into_iter().flatten());
                standby.extend(by_path);
            }
            groups.push(group);
        }

        let priorities = groups
            .into_iter()
            .chain(standby)
            .filter(|group| !group.is_empty())
            .map(|mut endpoints| {
                targets::reduce_weights(&mut endpoints);
                Priority { endpoints }
            });

        let priorities = Arc::new(priorities.collect());
        let mut port = PortEndpoints {
            priorities,
            ..PortEndpoints::new(self.port.application_protocol(), Vec::new())
        };

        if self.port.protocol == Protocol::Tcp {
            port.demote(|target| {
                target
                    .addresses()
                    .iter()
                    .all(|address| self.context.is_unreachable(&target.cluster, *address))
            });
        }

        port.priorities
    }

    /// The targets for each path to an exporter, the one in use first.
    fn targets(&self, exporter: &RankedExporter, client: Client) -> Option<Vec<Vec<Endpoint>>> {
        let Self {
            id,
            service,
            port,
            context,
            ..
        } = self;

        let RankedExporter {
            cluster,
            share,
            reason,
            paths,
            ..
        } = exporter;

        let ready = reason.ready_endpoints()?;

        let by_path = if cluster == &context.cluster {
            vec![targets::local(service.own?, port, context)]
        } else {
            let export = service.export_of(cluster)?;
            let gateways = targets::remote(export, port, paths, client, context);

            match (client, &export.endpoint_list) {
                (Client::Gateway, _) => gateways,
                (Client::WorkloadProxy, Some(list)) => {
                    vec![remote_endpoints::targets(list, id, &gateways, context)]
                }
                // Locality settings would merge the groups of all paths.
                (Client::WorkloadProxy, None) => gateways.into_iter().take(1).collect(),
            }
        };

        let weight = if *share > 0 { *share } else { ready };
        Some(
            by_path
                .into_iter()
                .map(|targets| targets::distribute_weight(weight, targets))
                .collect(),
        )
    }
}
