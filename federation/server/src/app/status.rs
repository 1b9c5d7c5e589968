//! The JSON page `/status`.

use std::time::Duration;

use federation_raft::MemberRole;
use serde_json::{Value, json};

use crate::services::Context;

/// The present state of this server.
pub(super) fn status(context: &Context) -> Value {
    let status = context.node.status();
    let members: Vec<Value> = status
        .members
        .iter()
        .map(|member| {
            let role = match member.role {
                MemberRole::Leader => "leader",
                MemberRole::Follower => "follower",
                MemberRole::Learner => "learner",
            };

            json!({
                "id": member.id,
                "api": member.member.api,
                "raft": member.member.raft,
                "role": role,
                "matched": member.matched,
                "stalled": status.stalled.contains(&member.id),
                "round_trip_seconds": status.round_trips.get(&member.id).map(Duration::as_secs_f64),
            })
        })
        .collect();

    let clusters: Vec<Value> = context.node.read(|state, _| {
        let summary = |cluster: &federation_model::Cluster| {
            let exports = state
                .exports()
                .filter(|export| export.cluster == cluster.id)
                .count();

            json!({
                "id": cluster.id,
                "trust_domain": cluster.trust_domain,
                "alive": cluster.lease.is_held(),
                "exports": exports,
                "reported": context.reports.of(&cluster.id),
            })
        };

        state.clusters().map(summary).collect()
    });

    let join_state = context.node.join_state().borrow().clone();
    let disk = *context.node.disk_status().borrow();

    json!({
        "server": context.node.id(),
        "disk_full": disk.low,
        "disk_free_bytes": disk.free,
        "standing": join_state.as_str(),
        "standing_means": join_state.to_string(),
        "clusterset": context.trust.clusterset(),
        "version": federation_kit::build_info::version().to_string(),
        "leader": status.leadership.leader,
        "term": status.leadership.term,
        "revision": status.revision,
        "last_log_index": status.last_log_index,
        "snapshot_index": status.snapshot_index,
        "disk_bytes": status.disk_bytes,
        "members": members,
        "clusters": clusters,
        "watchers": context.metrics.watchers.get(),
        "publishers": context.metrics.publishers.get(),
    })
}
