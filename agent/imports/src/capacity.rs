//! What a plan says about a service with a capacity.

use federation_model::failover::Ranking;
use federation_model::{ClusterId, Export, Rate};

use crate::service::VisibleService;

/// The capacity of a service in this cluster, and where the calls to its first port go.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CapacityUse {
    /// What the ready local endpoints can take; `None` if only other clusters declare a capacity.
    pub local: Option<Rate>,
    /// The share of the calls that other clusters get, for any reason, in thousandths.
    pub remote_share: u32,
    /// Whether a capacity changes any share.
    pub spills_over: bool,
}

impl CapacityUse {
    /// `None` unless an exporter declares a capacity.
    pub(crate) fn new(
        service: &VisibleService<'_>,
        ranking: &Ranking,
        cluster: &ClusterId,
    ) -> Option<Self> {
        let remote = ranking
            .exporters
            .iter()
            .filter(|exporter| exporter.cluster != *cluster);

        if service
            .exports
            .iter()
            .any(|export| export.capacity.is_some())
        {
            Some(Self {
                local: service.export_of(cluster).and_then(Export::total_capacity),
                remote_share: remote.map(|exporter| exporter.share).sum(),
                spills_over: ranking.spills_over(),
            })
        } else {
            None
        }
    }
}
