//! What a change of the labels does to each Service, before the change is made.

use std::collections::BTreeSet;

use federation_model::{ClusterId, FederationView, ServiceId};
use serde::{Deserialize, Serialize};

use super::{Effect, ExportByLabel, ExportDecision, LabelInventory, Obstacle, Sign, has_selector};
use crate::ServiceExport;

/// The failovers that are in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failovers {
    /// The local Services that lead to other clusters.
    pub outgoing: BTreeSet<ServiceId>,
    /// The services that other clusters export too, and whose only ready pods are local.
    pub incoming: BTreeSet<ServiceId>,
}

impl Failovers {
    /// The failovers that `cluster` serves for other clusters.
    pub fn incoming(view: &FederationView, cluster: &ClusterId) -> Self {
        let mut failovers = Self::default();
        for (id, exporters) in view.exports.iter() {
            let mut ready = exporters.values().filter(|export| export.ready() > 0);
            let is_last =
                ready.next().is_some_and(|it| it.cluster == *cluster) && ready.next().is_none();

            if is_last && exporters.len() > 1 {
                failovers.incoming.insert(id.clone());
            }
        }
        failovers
    }
}

/// What a running agent knows beyond the objects of its cluster. It is part of its status page.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LabelStatus {
    pub export_by_label: ExportByLabel,
    pub earlier_signs: Vec<(ServiceId, Sign)>,
    pub failovers: Failovers,
}

/// One Service after a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ServicePreview {
    pub service: ServiceId,
    pub exported: bool,
    pub fails_over: bool,
    /// Both facts in words, with their reasons.
    pub description: String,
    /// Whether the change ends a failover that is in progress.
    pub ends_failover: bool,
}

/// Describes those of `services` to which a label applies before or after the change.
pub fn preview<'a>(
    before: &LabelInventory,
    after: &LabelInventory,
    services: impl IntoIterator<Item = &'a ServiceId>,
    failovers: &Failovers,
) -> Vec<ServicePreview> {
    let mut previews = Vec::new();
    for id in services {
        let Some(effect) = after.effect(id) else {
            continue;
        };
        let old_effect = before.effect(id).unwrap_or(Effect::UNLABELED);
        if effect == Effect::UNLABELED && old_effect == Effect::UNLABELED {
            continue;
        }

        let old = result(before, id, old_effect);
        let new = result(after, id, effect);
        let ends_outgoing = failovers.outgoing.contains(id) && effect.failover.is_err();
        let ends_incoming =
            failovers.incoming.contains(id) && old.export.is_ok() && new.export.is_err();

        previews.push(ServicePreview {
            service: id.clone(),
            exported: new.export.is_ok(),
            fails_over: new.failover.is_ok(),
            description: describe(new),
            ends_failover: ends_outgoing || ends_incoming,
        });
    }
    previews
}

/// The effect of the labels, together with the ServiceExport that exists.
fn result(inventory: &LabelInventory, id: &ServiceId, mut effect: Effect) -> Effect {
    let Some(known) = inventory.export(id) else {
        return effect;
    };

    let stays = !known.is_generated
        || !inventory.starts_exports()
        || effect.export_decision() != ExportDecision::Absent;
    if !stays || effect.export == Err(Obstacle::Regional) {
        return effect;
    }
    effect.export = Ok(());

    let is_manual = known.export.has_mode(ServiceExport::FAILOVER, "Manual");
    let spec = inventory.service(id).and_then(|it| it.spec.as_ref());
    if is_manual && spec.is_some_and(has_selector) {
        effect.failover = effect.failover.and(Err(Obstacle::ManualFailover));
    }
    effect
}

fn describe(effect: Effect) -> String {
    match (effect.export, effect.failover) {
        (Ok(()), Ok(())) => "exported, and fails over".to_owned(),
        (Ok(()), Err(reason)) => format!("exported, but does not fail over, because {reason}"),
        (Err(reason), Ok(())) => format!("fails over, but is not exported, because {reason}"),
        (Err(export), Err(failover)) if export == failover => {
            format!("not exported, and does not fail over, because {export}")
        }
        (Err(export), Err(failover)) => {
            format!("not exported, because {export}; does not fail over, because {failover}")
        }
    }
}
