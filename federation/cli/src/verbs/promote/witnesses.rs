//! The servers and the agents that a promotion reads. The catalog alone can lack an earlier
//! promotion: after a restore, or if the promoted cluster is cut off.

use std::collections::BTreeSet;

use federation_model::view::AgentView;
use federation_model::{ActiveCluster, ClusterId, FederationView, ServiceId, UnixMillis};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::arguments::ConnectionArgs;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::confirmation::{CONFIRMATION_TIMEOUT, POLL_INTERVAL, unconfirmed_clusters};
use crate::failure::Failure;
use crate::survivors::{AgentSource, Reading, Survivor};

pub(super) struct Witnesses {
    /// From the servers, or else combined from the agents.
    pub(super) catalog: CatalogView,
    client: Option<Client>,
    agents: Vec<Survivor>,
}

impl Witnesses {
    pub(super) async fn read(connection: &ConnectionArgs) -> Result<Self, Failure> {
        let fetch = async |client: &Client| Ok((client.clone(), client.catalog(None).await?));

        match Reading::of(connection, fetch).await? {
            Reading::Agents(survivors, _) => Ok(Self {
                catalog: survivors.catalog(),
                client: None,
                agents: survivors.iter().cloned().collect(),
            }),
            Reading::Servers((client, catalog)) => Ok(Self {
                catalog,
                client: Some(client),
                agents: AgentSource::read_all(connection).await?,
            }),
        }
    }

    pub(super) fn agents(&self) -> &[Survivor] {
        &self.agents
    }

    pub(super) fn clusters(&self) -> BTreeSet<ClusterId> {
        self.views()
            .flat_map(|view| view.clusters.keys().cloned())
            .collect()
    }

    pub(super) fn agent(&self, cluster: &ClusterId) -> Option<&Survivor> {
        self.agents.iter().find(|it| it.page.cluster == *cluster)
    }

    /// The view that knows the exports of `cluster` best.
    pub(super) fn view_of(&self, cluster: &ClusterId) -> &FederationView {
        self.agent(cluster)
            .map_or(&self.catalog.view, |it| &it.page.view)
    }

    pub(super) fn claims(&self, service: &ServiceId) -> impl Iterator<Item = &ActiveCluster> {
        self.views().filter_map(|view| view.active_cluster(service))
    }

    /// Clients follow the catalog, and the cluster refuses them according to its own view.
    pub(super) fn is_fenced(&self, service: &ServiceId, cluster: &ClusterId) -> bool {
        [self.view_of(cluster), &self.catalog.view]
            .iter()
            .filter_map(|view| view.clusters.get(cluster))
            .any(|registered| registered.is_fenced(service))
    }

    /// The clusterset's time.
    pub(super) fn now(&self) -> UnixMillis {
        self.agents
            .iter()
            .map(|it| it.page.now)
            .fold(self.catalog.now, UnixMillis::max)
    }

    /// The exporters whose agents have not answered.
    pub(super) fn silent_exporters(&self, service: &ServiceId) -> BTreeSet<&ClusterId> {
        let exporters = self
            .views()
            .flat_map(|view| view.exports_of(service))
            .map(|export| &export.cluster);
        exporters
            .filter(|cluster| self.agent(cluster).is_none())
            .collect()
    }

    /// The clusters that do not apply `claim` in time.
    pub(super) async fn unconfirmed(
        &self,
        service: &ServiceId,
        claim: &ActiveCluster,
    ) -> BTreeSet<ClusterId> {
        let mut unconfirmed = self.clusters();

        let checks = self
            .agents
            .iter()
            .map(|agent| agent.source.confirms(|page| follows(page, service, claim)));
        for (agent, is_confirmed) in self.agents.iter().zip(join_all(checks).await) {
            if is_confirmed {
                unconfirmed.remove(&agent.page.cluster);
            }
        }

        // The servers know about the agents that this machine cannot read.
        if !unconfirmed.is_empty()
            && let Some(client) = &self.client
            && let Ok(Ok(view)) =
                timeout(CONFIRMATION_TIMEOUT, catalog_with(client, service, claim)).await
        {
            let lagging = unconfirmed_clusters(client, &view, view.revision.0).await;
            unconfirmed.retain(|cluster| lagging.contains(cluster));
        }
        unconfirmed
    }

    fn views(&self) -> impl Iterator<Item = &FederationView> {
        self.agents
            .iter()
            .map(|it| &it.page.view)
            .chain([&self.catalog.view])
    }
}

/// A cluster that does not import the service has nothing to apply.
fn follows(page: &AgentView, service: &ServiceId, claim: &ActiveCluster) -> bool {
    !page.view.exports.contains_key(service) || page.view.active_cluster(service) == Some(claim)
}

async fn catalog_with(
    client: &Client,
    service: &ServiceId,
    claim: &ActiveCluster,
) -> Result<FederationView, Failure> {
    loop {
        let view = client.catalog(None).await?.view;
        if view.active_cluster(service) == Some(claim) {
            return Ok(view);
        }
        sleep(POLL_INTERVAL).await;
    }
}
