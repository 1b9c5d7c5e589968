//! Items: the parts of the catalog that a watch sends one by one.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::bundle::Bundle;
use crate::cluster::Cluster;
use crate::export::Export;
use crate::ids::{ClusterId, ServiceId};
use crate::trust_domain::TrustDomain;
use crate::vip::Vip;

/// Identifies an item.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ItemKey {
    Cluster(ClusterId),
    /// The bundle of a trust domain.
    Bundle(TrustDomain),
    /// The VIP of a service.
    Vip(ServiceId),
    /// One cluster's export of a service.
    Export(ServiceId, ClusterId),
}

/// An item of the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "items exist only on their way to a view"
)]
pub enum Item {
    Cluster(Cluster),
    Bundle(Bundle),
    /// A service's VIP.
    Vip(ServiceId, Vip),
    Export(Arc<Export>),
}

impl Item {
    /// The key of the item.
    pub fn key(&self) -> ItemKey {
        match self {
            Self::Cluster(cluster) => ItemKey::Cluster(cluster.id.clone()),
            Self::Bundle(bundle) => ItemKey::Bundle(bundle.trust_domain.clone()),
            Self::Vip(service, _) => ItemKey::Vip(service.clone()),
            Self::Export(export) => ItemKey::Export(export.service.clone(), export.cluster.clone()),
        }
    }
}
