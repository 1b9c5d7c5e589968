//! The status of one server, for operators.

use std::time::SystemTime;

use federation_api::federation as wire;
use federation_health::RefusedAgent;
use federation_model::{Intermediate, Lease, Revoked, ServerId, State, TrustDomain};

use super::Context;
use crate::expiry;
use crate::health::time;
use crate::trust::clusters_with_shared_ca;

pub(super) fn status(context: &Context) -> wire::StatusResponse {
    let status = context.node.status();
    let (clusters, expired, exports) = context.node.read(|state, _| {
        let expired = expired_clusters(state);
        (state.clusters().count(), expired, state.exports().count())
    });
    let refused = context.metrics.refusal_counts();
    let health = context.health.report();
    let history = context.history_health();
    let shared_cas = context.node.read(|state, _| clusters_with_shared_ca(state));

    let certificates = expiry::all_certificates(
        context,
        &context.node.read(|state, _| expiry::catalog_cas(state)),
    );
    let ending = expiry::ending(&certificates, SystemTime::now())
        .into_iter()
        .map(|(what, remaining_seconds)| wire::EndingCertificate {
            what,
            remaining_seconds,
        });

    let (refused_agents, refused_trust_domains) = context
        .recently_refused_agents()
        .into_iter()
        .map(refused_agent)
        .partition(|agent| agent.trust_domain.is_none());

    wire::StatusResponse {
        clusterset: context.trust.clusterset().to_string(),
        server_id: context.node.id().0,
        leader_id: status.leadership.leader.map(|leader| leader.0),
        term: status.leadership.term,
        revision: status.revision.0,
        last_log_index: status.last_log_index,
        version: federation_kit::build_info::version().to_string(),
        clusters: to_u32(clusters),
        clusters_alive: to_u32(clusters.saturating_sub(expired.len())),
        exports: to_u32(exports),
        watchers: u32::try_from(context.metrics.watchers.get()).unwrap_or(0),
        disk_bytes: status.disk_bytes,
        snapshot_index: status.snapshot_index,
        stalled_servers: status.stalled.iter().map(|server| server.0).collect(),
        quorum_millis: status.quorum_millis,
        uptime_seconds: context.uptime().as_secs(),
        leader_unix_millis: context.node.last_batch_at().0,
        expired,
        ending: ending.collect(),
        certificates: expiry::earliest_of_each_kind(&certificates),
        time: Some(time::evaluate(context).into()),
        now_unix_millis: context.node.now().0,
        unconnected_clusters: context
            .health
            .live
            .unconnected()
            .iter()
            .map(ToString::to_string)
            .collect(),
        refused: refused
            .into_iter()
            .map(|(reason, count)| (reason.to_owned(), count))
            .collect(),
        refused_agents,
        refused_trust_domains,
        shared_cas: shared_cas
            .into_iter()
            .map(|clusters| wire::SharedCa { clusters })
            .collect(),
        calls: health.call_problems.iter().map(Into::into).collect(),
        slow_links: health.slow_links.iter().map(Into::into).collect(),
        disconnected_agents: health
            .disconnected_agents
            .iter()
            .map(|(cluster, since)| wire::DisconnectedAgent {
                cluster: cluster.to_string(),
                disconnected_millis: health.now.since(*since),
            })
            .collect(),
        conflicting_services: to_u32(health.catalog.conflict_count()),
        // The CLI of release 0.5 chooses its behavior by these three fields.
        keeps_earlier_defaults: false,
        guards_promotions: true,
        drains_are_last_resort: true,
        disk_full: context.node.disk_status().borrow().low,
        proxy_problems: health.proxies.iter().cloned().map(Into::into).collect(),
        foreign_agents: history.foreign_agents.into_iter().collect(),
        outdated_agents: history
            .outdated_agents
            .into_iter()
            .map(|(cluster, outdated_millis)| wire::OutdatedAgent {
                cluster,
                outdated_millis,
            })
            .collect(),
        rollback: history
            .rollback
            .map(|(reporter, age_millis)| wire::Rollback {
                reporter,
                age_millis,
            }),
        lost_drains: history
            .lost_drains
            .into_iter()
            .map(|(cluster, scope)| wire::LostDrain { cluster, scope })
            .collect(),
        applied_revisions: context.reports.applied_revisions(),
        revoked: context.node.read(|state, _| {
            let revoked = state.revoked().get(context.trust.clusterset());
            revoked
                .into_iter()
                .flatten()
                .map(ToString::to_string)
                .collect()
        }),
        declaration: Some(declaration_status(context)),
        intermediates: context
            .node
            .read(|state, _| intermediates(state, context.trust.clusterset())),
    }
}

fn declaration_status(context: &Context) -> wire::DeclarationStatus {
    let health = context.declaration_health();
    context.node.read(|state, _| wire::DeclarationStatus {
        generation: state.declared().generation(),
        ignored: health.ignored.into_values().next(),
        differences: health.differences.into_iter().collect(),
        awaited_clusters: state.awaited_clusters().map(ToString::to_string).collect(),
    })
}

fn intermediates(state: &State, clusterset: &TrustDomain) -> Vec<wire::ServerIntermediate> {
    let revoked = state.revoked().get(clusterset);
    let describe = |(server, intermediate): (&ServerId, &Intermediate)| wire::ServerIntermediate {
        server_id: server.0,
        serial: intermediate.serial.to_string(),
        not_after_unix_seconds: intermediate.not_after,
        is_revoked: revoked.is_some_and(|revoked| {
            revoked.contains(&Revoked::Certificate(intermediate.serial.clone()))
        }),
    };

    state.intermediates().iter().map(describe).collect()
}

fn expired_clusters(state: &State) -> Vec<wire::ExpiredCluster> {
    state
        .clusters()
        .filter_map(|cluster| match &cluster.lease {
            Lease::Held { .. } => None,
            Lease::Expired { at } => Some(wire::ExpiredCluster {
                id: cluster.id.to_string(),
                since_unix_millis: at.0,
                exports: to_u32(state.exports().filter(|e| e.cluster == cluster.id).count()),
            }),
        })
        .collect()
}

fn refused_agent(agent: RefusedAgent) -> wire::RefusedAgent {
    wire::RefusedAgent {
        cluster: agent.cluster,
        instance: agent.instance,
        copied: agent.copied,
        trust_domain: agent.trust_domain,
    }
}

fn to_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
