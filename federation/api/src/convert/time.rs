//! The dates of certificates, and the problems that come with time.

use federation_health::{StalledRotation, TimeHealth};
use federation_model::certificate_kind::EarliestEnds;
use federation_model::{CertificateKind, Lifetime};

use crate::federation as wire;

/// `holder` is empty in measurements.
pub fn certificate_to_wire(
    kind: CertificateKind,
    lifetime: Lifetime,
    holder: &str,
) -> wire::CertificateDates {
    wire::CertificateDates {
        kind: kind.code().to_owned(),
        not_before_unix_seconds: lifetime.not_before,
        not_after_unix_seconds: lifetime.not_after,
        holder: holder.to_owned(),
    }
}

/// `None` for a kind of a later release.
pub fn certificate_from_wire(from: &wire::CertificateDates) -> Option<(CertificateKind, Lifetime)> {
    let lifetime = Lifetime {
        not_before: from.not_before_unix_seconds,
        not_after: from.not_after_unix_seconds,
    };
    Some((CertificateKind::from_code(&from.kind)?, lifetime))
}

pub(super) fn certificates_to_wire(from: &EarliestEnds) -> Vec<wire::CertificateDates> {
    from.iter()
        .map(|(kind, lifetime)| certificate_to_wire(*kind, *lifetime, ""))
        .collect()
}

impl From<TimeHealth> for wire::TimeHealth {
    fn from(from: TimeHealth) -> Self {
        let rotation = |rotation: StalledRotation| wire::StalledRotation {
            cluster: rotation.cluster,
            step: rotation.step,
            stalled_millis: rotation.millis,
            waits_for: rotation.waits_for,
        };

        Self {
            clock_offsets: from.clock_offsets,
            stalled_rotations: from.stalled_rotations.into_values().map(rotation).collect(),
            locked_out_clusters: from.locked_out.into_iter().collect(),
        }
    }
}

impl From<wire::TimeHealth> for TimeHealth {
    fn from(from: wire::TimeHealth) -> Self {
        let rotation = |rotation: wire::StalledRotation| {
            let stalled = StalledRotation {
                cluster: rotation.cluster.clone(),
                step: rotation.step,
                millis: rotation.stalled_millis,
                waits_for: rotation.waits_for,
            };
            (rotation.cluster, stalled)
        };

        Self {
            clock_offsets: from.clock_offsets,
            stalled_rotations: from.stalled_rotations.into_iter().map(rotation).collect(),
            locked_out: from.locked_out_clusters.into_iter().collect(),
        }
    }
}
