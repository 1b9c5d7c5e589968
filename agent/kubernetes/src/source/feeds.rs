//! What the source publishes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::GatewayZones;
use agent_mcs::ObservedObjects;
use agent_objects::service_labels::LabelInventory;
use agent_objects::source_state::SourceState;
use agent_translate::cluster::MeshObjects;
use federation_model::{Gateway, NamedGateway};
use tokio::sync::watch;

/// The latest values. Each value is complete, and shares unchanged objects with the one before.
#[derive(Debug, Clone)]
pub struct Feeds {
    /// The objects of this cluster that the plan uses.
    pub state: watch::Receiver<Arc<SourceState>>,
    /// The objects that the controller writes, as the API server has them.
    pub observed: watch::Receiver<Arc<ObservedObjects>>,
    /// The addresses of the gateways.
    pub gateways: watch::Receiver<Arc<LocalGateways>>,
    /// What sidecars need; `None` until all of it is listed.
    pub mesh: watch::Receiver<Option<Arc<MeshObjects>>>,
    /// What decides the meaning of the labels of Services; `None` until all of it is listed.
    pub labels: watch::Receiver<Option<Arc<LabelInventory>>>,
}

/// This cluster's gateways.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalGateways {
    /// Addresses of ready gateways, for this cluster's pods.
    pub ready: BTreeSet<IpAddr>,
    pub zones: Arc<GatewayZones>,
    /// Addresses for other clusters, by the type of the gateways' Service; at most 64.
    pub external: Vec<Gateway>,
    /// The same, for load balancers with a host name only.
    pub named: Vec<NamedGateway>,
    /// Why there are no addresses for other clusters.
    pub problem: Option<String>,
}

/// The senders of [`Feeds`].
#[derive(Debug)]
pub(super) struct FeedSenders {
    pub(super) state: watch::Sender<Arc<SourceState>>,
    pub(super) observed: watch::Sender<Arc<ObservedObjects>>,
    pub(super) gateways: watch::Sender<Arc<LocalGateways>>,
    pub(super) mesh: watch::Sender<Option<Arc<MeshObjects>>>,
    pub(super) labels: watch::Sender<Option<Arc<LabelInventory>>>,
}

impl FeedSenders {
    pub(super) fn new() -> (Self, Feeds) {
        let (state, state_seen) = watch::channel(Arc::default());
        let (observed, observed_seen) = watch::channel(Arc::default());
        let (gateways, gateways_seen) = watch::channel(Arc::default());
        let (mesh, mesh_seen) = watch::channel(None);
        let (labels, labels_seen) = watch::channel(None);

        let feeds = Feeds {
            state: state_seen,
            observed: observed_seen,
            gateways: gateways_seen,
            mesh: mesh_seen,
            labels: labels_seen,
        };

        (
            Self {
                state,
                observed,
                gateways,
                mesh,
                labels,
            },
            feeds,
        )
    }
}
