//! Collects the evidence for the problems that come with time.

use federation_health::time::STALLED_ROTATION_MILLIS;
use federation_health::{StalledRotation, TimeHealth};
use federation_model::{Rotation, State, TrustDomain, UnixMillis};

use crate::clock;
use crate::services::Context;

pub(crate) fn evaluate(context: &Context) -> TimeHealth {
    let node = &context.node;
    let mut health = TimeHealth::default();

    health.add_clock(format!("server {}", node.id()), clock::own_offset_ms(node));
    for (cluster, offset_ms) in context.health.live.clock_offsets() {
        health.add_clock(format!("cluster {cluster}"), offset_ms);
    }

    let now = node.now();
    let locked_out = context.refused_agents.locked_out();
    node.read(|state, _| {
        for (domain, rotation) in state.rotations() {
            if let Some(stalled) = stalled(state, domain, rotation, now) {
                health
                    .stalled_rotations
                    .insert(stalled.cluster.clone(), stalled);
            }
        }

        // The cluster may have returned with a token.
        for cluster in locked_out {
            if !state.cluster(&cluster).is_some_and(|it| it.lease.is_held()) {
                health.locked_out.insert(cluster.to_string());
            }
        }
    });

    health
}

fn stalled(
    state: &State,
    domain: &TrustDomain,
    rotation: &Rotation,
    now: UnixMillis,
) -> Option<StalledRotation> {
    let millis = now.since(rotation.at);
    if millis <= STALLED_ROTATION_MILLIS {
        return None;
    }

    let owner = state.clusters().find(|it| it.trust_domain == *domain)?;
    let mut waits_for: Vec<String> = state
        .pending_clusters(rotation)
        .map(|it| it.id.to_string())
        .collect();
    if waits_for.is_empty() {
        waits_for.push(owner.id.to_string());
    }

    Some(StalledRotation {
        cluster: owner.id.to_string(),
        step: rotation.progress.step.name().to_owned(),
        millis,
        waits_for,
    })
}
