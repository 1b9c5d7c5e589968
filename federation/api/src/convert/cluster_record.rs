//! The records that clusters send each other.

use std::sync::Arc;

use federation_model::view::ClusterRecord;
use federation_model::{ClusterId, Export};

use super::{ConvertError, claim, export, registration};
use crate::federation as wire;

/// Converts the record of `cluster`, the cluster in the certificate of the sender. Exports that the
/// servers would reject are left out.
pub fn from_wire(
    cluster: &ClusterId,
    from: wire::ClusterRecord,
) -> Result<ClusterRecord, ConvertError> {
    let registration =
        registration::registration(cluster.clone(), from.registration.unwrap_or_default())?;
    let accept = |sent: wire::Export| {
        export::check_size(&sent).ok()?;
        let export = Export::try_from(sent).ok()?;
        export.check_bounds().ok()?;

        Some((export.service.clone(), Arc::new(export)))
    };
    let exports = from.exports.into_iter().filter_map(accept);

    Ok(ClusterRecord {
        registration,
        claims: claim::by_hash(from.claims)?,
        exports: exports
            .filter(|(_, export)| export.cluster == *cluster)
            .collect(),
    })
}

/// The part of `record` that `viewer` may see.
pub fn to_wire(record: &ClusterRecord, viewer: &ClusterId) -> wire::ClusterRecord {
    let visible = record
        .exports
        .values()
        .filter(|export| export.visible_to(viewer));

    wire::ClusterRecord {
        registration: Some(wire::Registration {
            // They name services that the viewer may not see.
            claims: Vec::new(),
            provisional_vips: Vec::new(),
            ..(&record.registration).into()
        }),
        claims: record.claims.iter().map(Into::into).collect(),
        exports: visible.map(|export| export.as_ref().into()).collect(),
        operator_state: None,
    }
}
