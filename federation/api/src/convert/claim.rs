//! The active clusters of services, in exports, registrations and records.

use std::collections::BTreeMap;

use federation_model::active_cluster::{Claim, MAX_CLAIMS, ServiceHash};
use federation_model::{ActiveCluster, ServiceId};

use super::{ConvertError, field};
use crate::federation as wire;

impl TryFrom<wire::ActiveCluster> for ActiveCluster {
    type Error = ConvertError;

    fn try_from(from: wire::ActiveCluster) -> Result<Self, ConvertError> {
        Ok(Self {
            term: from.term,
            cluster: field::parse("cluster", &from.cluster)?,
        })
    }
}

impl From<&ActiveCluster> for wire::ActiveCluster {
    fn from(from: &ActiveCluster) -> Self {
        Self {
            term: from.term,
            cluster: from.cluster.to_string(),
        }
    }
}

impl From<(&ServiceId, &ActiveCluster)> for wire::ServiceClaim {
    fn from((service, active): (&ServiceId, &ActiveCluster)) -> Self {
        Self {
            service: Some(service.into()),
            active: Some(active.into()),
        }
    }
}

impl From<(&ServiceHash, &Claim)> for wire::PeerClaim {
    fn from((hash, claim): (&ServiceHash, &Claim)) -> Self {
        Self {
            service_hash: hash.0,
            active: Some((&claim.active).into()),
            confirmed: claim.is_confirmed,
        }
    }
}

pub(super) fn by_service(
    from: Vec<wire::ServiceClaim>,
) -> Result<BTreeMap<ServiceId, ActiveCluster>, ConvertError> {
    field::map("claims", from, MAX_CLAIMS, |sent: wire::ServiceClaim| {
        Ok((
            field::nested("service", sent.service)?,
            field::nested("active", sent.active)?,
        ))
    })
}

pub(super) fn by_hash(
    from: Vec<wire::PeerClaim>,
) -> Result<BTreeMap<ServiceHash, Claim>, ConvertError> {
    field::map("claims", from, MAX_CLAIMS, |sent: wire::PeerClaim| {
        let claim = Claim {
            active: field::nested("active", sent.active)?,
            is_confirmed: sent.confirmed,
        };
        Ok((ServiceHash(sent.service_hash), claim))
    })
}
