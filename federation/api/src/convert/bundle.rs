//! Trust bundles. The certificates are only limited in size; `federation-trust` verifies them.

use std::collections::BTreeSet;

use federation_model::bundle::{
    CaCertificate, MAX_CA_CERTIFICATE_BYTES, MAX_CA_CERTIFICATES, MAX_RETIRED,
};
use federation_model::revocation::{MAX_REVOKED, Revoked};
use federation_model::rotation::{Progress, RotationTarget, Step};
use federation_model::{Bundle, CaId};

use super::{ConvertError, Problem, field};
use crate::federation as wire;

impl TryFrom<wire::Bundle> for Bundle {
    type Error = ConvertError;
    fn try_from(from: wire::Bundle) -> Result<Self, ConvertError> {
        let incoming = match from.incoming.as_slice() {
            [] => None,
            id => Some(ca_id(id).map_err(|error| error.under("incoming"))?),
        };
        let wire::Revocations {
            identities,
            certificates,
        } = from.revoked.unwrap_or_default();

        Ok(Self {
            trust_domain: field::parse("trust_domain", &from.trust_domain)?,
            authorities: authorities(from.authorities)?,
            sequence: from.sequence,
            refresh_hint: from.refresh_hint_seconds,
            incoming,
            retired: retired(from.retired)?,
            rotation: from.rotation.map(progress).transpose()?,
            revoked: revoked(identities, certificates)?,
            federated: from.foreign,
        })
    }
}

impl From<&Bundle> for wire::Bundle {
    fn from(from: &Bundle) -> Self {
        let (identities, certificates) = split_revoked(&from.revoked);
        let revoked = wire::Revocations {
            identities,
            certificates,
        };

        Self {
            trust_domain: from.trust_domain.to_string(),
            authorities: from.authorities.iter().map(|a| a.0.clone()).collect(),
            sequence: from.sequence,
            refresh_hint_seconds: from.refresh_hint,
            incoming: from.incoming.map(|id| id.0.to_vec()).unwrap_or_default(),
            retired: from.retired.iter().map(|id| id.0.to_vec()).collect(),
            rotation: from.rotation.map(Into::into),
            revoked: (!from.revoked.is_empty()).then_some(revoked),
            foreign: from.federated,
        }
    }
}

impl From<Progress> for wire::RotationProgress {
    fn from(from: Progress) -> Self {
        let step = match from.step {
            Step::Requested => wire::RotationStep::Requested,
            Step::Announced => wire::RotationStep::Announced,
            Step::Distributed => wire::RotationStep::Distributed,
            Step::Active => wire::RotationStep::Active,
            Step::Retiring => wire::RotationStep::Retiring,
            Step::Removed => wire::RotationStep::Removed,
        };

        Self {
            step: step.into(),
            back: from.target == RotationTarget::Old,
        }
    }
}

fn progress(from: wire::RotationProgress) -> Result<Progress, ConvertError> {
    let step = match field::variant("rotation.step", from.step)? {
        wire::RotationStep::Unspecified => {
            return Err(ConvertError::new("rotation.step", Problem::Missing));
        }
        wire::RotationStep::Requested => Step::Requested,
        wire::RotationStep::Announced => Step::Announced,
        wire::RotationStep::Distributed => Step::Distributed,
        wire::RotationStep::Active => Step::Active,
        wire::RotationStep::Retiring => Step::Retiring,
        wire::RotationStep::Removed => Step::Removed,
    };

    Ok(Progress {
        step,
        target: if from.back {
            RotationTarget::Old
        } else {
            RotationTarget::New
        },
    })
}

/// Converts the field `authorities` of a message.
pub fn authorities(from: Vec<Vec<u8>>) -> Result<Vec<CaCertificate>, ConvertError> {
    field::list("authorities", from, MAX_CA_CERTIFICATES, |der| {
        if der.len() > MAX_CA_CERTIFICATE_BYTES {
            let problem = Problem::TooLong {
                given: der.len(),
                max: MAX_CA_CERTIFICATE_BYTES,
            };
            return Err(ConvertError::new("", problem));
        }
        Ok(CaCertificate(der))
    })
}

/// Converts the field `retired` of a message.
pub fn retired(from: Vec<Vec<u8>>) -> Result<BTreeSet<CaId>, ConvertError> {
    field::list("retired", from, MAX_RETIRED, |id| ca_id(&id))
}

/// Combines revoked SPIFFE IDs and serial numbers.
pub fn revoked(
    identities: Vec<String>,
    certificates: Vec<String>,
) -> Result<BTreeSet<Revoked>, ConvertError> {
    let identities: Vec<_> = field::texts("revoked.identities", identities, MAX_REVOKED)?;
    let certificates: Vec<_> = field::texts("revoked.certificates", certificates, MAX_REVOKED)?;
    let certificates = certificates.into_iter().map(Revoked::Certificate);
    Ok(identities
        .into_iter()
        .map(Revoked::Identity)
        .chain(certificates)
        .collect())
}

/// Divides revocations into SPIFFE IDs and serial numbers.
pub fn split_revoked(from: &BTreeSet<Revoked>) -> (Vec<String>, Vec<String>) {
    let mut identities = Vec::new();
    let mut certificates = Vec::new();
    for revoked in from {
        match revoked {
            Revoked::Identity(id) => identities.push(id.to_string()),
            Revoked::Certificate(serial) => certificates.push(serial.to_string()),
        }
    }

    (identities, certificates)
}

fn ca_id(id: &[u8]) -> Result<CaId, ConvertError> {
    id.try_into()
        .map(CaId)
        .map_err(|_| ConvertError::new("", Problem::CaId(id.len())))
}
