//! Builds what this cluster publishes to the federation.

use std::future::pending;
use std::sync::Arc;

use agent_exports::LocalView;
use agent_ir::memo::Memo;
use agent_view::Handover;
use federation_client::Publication;
use federation_model::global_host::IngressHosts;
use federation_model::named_gateway::OwnGateways;
use federation_model::{Bundle, FederationView, InstanceId};
use tokio::sync::watch;

use super::KubernetesPlanner;
use crate::config::Config;
use crate::federation::publication;
use crate::gateway_hosts::GatewayHosts;

#[derive(Debug)]
pub(crate) struct Publisher {
    pub(crate) config: Arc<Config>,
    pub(crate) instance: InstanceId,
    /// The global hosts to publish.
    pub(crate) ingress_hosts: watch::Receiver<Arc<IngressHosts>>,
    pub(crate) last: Memo<PublicationInput, Publication>,
    /// To the federation.
    pub(crate) publication: watch::Sender<Arc<Publication>>,
    /// To the status page.
    pub(crate) local: watch::Sender<Arc<LocalView>>,
}

/// What the publication depends on, besides the configuration.
#[derive(Debug, PartialEq)]
pub(crate) struct PublicationInput {
    bundle: Option<Bundle>,
    gateways: OwnGateways,
    hosts: Arc<IngressHosts>,
    local: Arc<LocalView>,
    handover: Handover,
}

impl Publisher {
    /// Updates the publication and the status page. Returns whether the publication changed.
    pub(super) fn publish(
        &mut self,
        bundle: Option<Bundle>,
        gateways: OwnGateways,
        local: &Arc<LocalView>,
        handover: Handover,
    ) -> bool {
        let input = PublicationInput {
            bundle,
            gateways,
            hosts: Arc::clone(&self.ingress_hosts.borrow_and_update()),
            local: Arc::clone(local),
            handover,
        };
        let publication = self
            .last
            .get(input, |input| input.build(&self.config, &self.instance));

        self.local.send_if_modified(|last| {
            let changed = !Arc::ptr_eq(last, local);
            *last = Arc::clone(local);
            changed
        });
        self.publication.send_if_modified(|last| {
            let is_new = !Arc::ptr_eq(last, &publication) && *last != publication;
            *last = publication;
            is_new
        })
    }

    /// Waits for a changed input.
    pub(super) async fn changed(&mut self) {
        if self.ingress_hosts.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

impl PublicationInput {
    fn build(&self, config: &Config, instance: &InstanceId) -> Publication {
        let mut publication = publication::build(
            config,
            instance,
            self.bundle.clone(),
            self.gateways.clone(),
            &self.hosts,
            &self.local,
        );
        self.handover.add_to(&mut publication.registration);
        publication
    }
}

/// The gateway addresses that other clusters use: the configured ones, or those from the API
/// server.
///
/// Until the API server lists a gateway, the addresses of the last run remain published. Otherwise
/// every restart of the agent would disconnect this cluster.
pub(crate) fn own_gateways(
    config: &Config,
    kubernetes: Option<&mut KubernetesPlanner>,
    hosts: &GatewayHosts,
    view: &FederationView,
) -> OwnGateways {
    let configured = OwnGateways {
        addresses: config.gateways.clone(),
        named: config.named_gateways.clone(),
    };

    let found = if config.connectivity.published.no_inbound {
        // Other clusters would dial these addresses in their own networks.
        Some(OwnGateways::default())
    } else if let Some(kubernetes) = kubernetes
        && configured == OwnGateways::default()
    {
        kubernetes.external_gateways()
    } else {
        Some(configured)
    };

    hosts.follow(found.as_ref().map_or(&[], |own| &own.named), view);
    let answers = hosts.answers();

    match (found, view.clusters.get(&config.cluster)) {
        (Some(found), last) => found.resolve(&answers, last),
        (None, Some(last)) => OwnGateways {
            addresses: last.gateways.clone(),
            named: last.named_gateways.clone(),
        },
        (None, None) => OwnGateways::default(),
    }
}
