//! Reads the objects of a cluster that decide what the two labels do.

use agent_objects::service_labels::{ExportByLabel, LabelInventory, LabelSettings, evidence};
use serde_json::Value;

use crate::failure::Failure;
use crate::kubectl::Cluster;

/// The kinds that can show the state of a Service, as `kubectl get` names them.
pub(crate) fn evidence_kinds() -> String {
    let names = evidence::KINDS.map(|kind| match kind.group {
        "" => kind.name(),
        group => format!("{}.{group}", kind.name()),
    });
    names.join(",")
}

pub(crate) async fn objects(cluster: &Cluster) -> Result<Vec<Value>, Failure> {
    let built_in = format!("namespaces,services,{}", evidence_kinds());
    let mut objects = cluster.get(&[&built_in, "--all-namespaces"]).await?;

    // Without its CRD, this kind would hide the others. Its field managers show who wrote an export.
    let exports = "serviceexports.multicluster.x-k8s.io";
    let arguments = [exports, "--all-namespaces", "--show-managed-fields"];
    objects.extend(cluster.get(&arguments).await?);
    Ok(objects)
}

pub(crate) fn new(
    system_namespace: &str,
    export_by_label: ExportByLabel,
    objects: &[Value],
) -> LabelInventory {
    let mut inventory = LabelInventory::default();
    inventory.settings = LabelSettings {
        export_by_label,
        system_namespace: system_namespace.parse().ok(),
    };

    for object in objects {
        inventory.add_object(object);
    }
    inventory.update();
    inventory
}
