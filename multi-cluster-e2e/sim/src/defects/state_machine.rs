//! State machines with defects.

use federation_model::item::ItemKey;
use federation_model::state::Applied;
use federation_model::{
    Batch, ClusterId, Command, ExportScope, InstanceId, Lease, Revision, ServiceId, State,
};

use super::Defect;

/// With [`Defect::ChangeForgotten`], exports changed in every sixteenth entry are not reported.
const FORGOTTEN_EVERY: u64 = 16;

impl Defect {
    /// Applies `batch` as `State::apply` does, but with this defect.
    pub fn apply(self, state: &mut State, revision: Revision, batch: &Batch) -> Applied {
        match self {
            Self::NoFencing => state.apply(revision, &sent_by_lease_holders(state, batch)),
            Self::NoScope => state.apply(revision, &without_scopes(batch)),
            Self::VipGivenAgain => {
                let applied = state.apply(revision, batch);
                release_unused_vips(state);
                applied
            }
            Self::ChangeForgotten => {
                let mut applied = state.apply(revision, batch);
                if revision.0.is_multiple_of(FORGOTTEN_EVERY) {
                    applied
                        .changed
                        .retain(|key| !matches!(key, ItemKey::Export(..)));
                }
                applied
            }
            _ => state.apply(revision, batch),
        }
    }
}

/// The batch with the sender of each command replaced by the holder of the cluster's lease.
fn sent_by_lease_holders(state: &State, batch: &Batch) -> Batch {
    let mut batch = batch.clone();
    for command in &mut batch.commands {
        let (cluster, instance) = match command {
            Command::RegisterCluster(registration) | Command::OpenSession { registration, .. } => {
                (registration.cluster.clone(), &mut registration.instance)
            }
            Command::PutExport {
                instance, export, ..
            } => (export.cluster.clone(), instance),
            Command::PatchExport {
                instance, patch, ..
            } => (patch.export.cluster.clone(), instance),
            Command::RenewLease {
                cluster, instance, ..
            }
            | Command::RemoveExport {
                cluster, instance, ..
            }
            | Command::PutBundle {
                cluster, instance, ..
            } => (cluster.clone(), instance),
            _ => continue,
        };

        if let Some(holder) = lease_holder(state, &cluster) {
            *instance = holder;
        }
    }

    batch
}

fn lease_holder(state: &State, cluster: &ClusterId) -> Option<InstanceId> {
    match &state.cluster(cluster)?.lease {
        Lease::Held { instance, .. } => Some(instance.clone()),
        Lease::Expired { .. } => None,
    }
}

/// The batch with all exports visible to every cluster.
fn without_scopes(batch: &Batch) -> Batch {
    let mut batch = batch.clone();
    for command in &mut batch.commands {
        match command {
            Command::PutExport { export, .. } => export.scope = ExportScope::All,
            Command::PatchExport { patch, .. } => patch.export.scope = ExportScope::All,
            _ => {}
        }
    }

    batch
}

/// Removes the VIPs of services without exports, and assigns their numbers again. The state has no
/// such operation, so this edits its serialized form.
fn release_unused_vips(state: &mut State) {
    let unused: Vec<ServiceId> = state
        .vips()
        .map(|(service, _)| service.clone())
        .filter(|service| state.exports_of(service).next().is_none())
        .collect();

    for service in unused {
        if let Some(changed) = without_vip(state, &service) {
            *state = changed;
        }
    }
}

fn without_vip(state: &State, service: &ServiceId) -> Option<State> {
    let mut json = serde_json::to_value(state).ok()?;
    json.get_mut("vips")?
        .as_object_mut()?
        .remove(&service.to_string())?;
    let next_vip = json.get_mut("next_vip")?;
    *next_vip = next_vip.as_u64()?.saturating_sub(1).into();
    serde_json::from_value(json).ok()
}
