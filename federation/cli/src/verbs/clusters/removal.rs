//! `clusters remove`: removes a cluster, unless clients would lose their last target.

use federation_api::federation::RemoveClusterRequest;
use federation_model::{ClusterId, DrainScope};
use serde::Serialize;

use crate::arguments::ConnectionArgs;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::confirmation::Confirmation;
use crate::failure::Failure;
use crate::home::Home;
use crate::output::Report;
use crate::verbs::drain::refuse_stranded;

/// A removed cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Removed {
    /// Name of the cluster.
    cluster: String,
    /// Revision that contains the removal.
    revision: u64,
}

/// Runs `clusters remove`, which also removes the cluster from `--home`.
pub(crate) async fn remove_and_forget(
    connection: &ConnectionArgs,
    cluster: &ClusterId,
    force: bool,
) -> Result<Confirmation<Removed>, Failure> {
    let client = Client::connect(connection).await?;
    if !force {
        protect_clients(&client, cluster).await?;
    }

    let removed = remove(&client, cluster).await?;

    // `uninstall` needs the entry of a cluster with a server.
    let home = Home::new(connection);
    let is_saved = connection.servers.is_empty()
        && home
            .load()?
            .clusters
            .get(cluster)
            .is_some_and(|it| it.server.is_none());
    if is_saved {
        home.update(|saved| saved.clusters.remove(cluster)).await?;
    }

    let revision = removed.revision;
    Confirmation::wait(&client, removed, revision).await
}

/// Removes a cluster and everything that it published.
pub(crate) async fn remove(client: &Client, cluster: &ClusterId) -> Result<Removed, Failure> {
    let request = RemoveClusterRequest {
        cluster: cluster.to_string(),
    };
    let revision = client
        .call(client.admin.remove_cluster(&request))
        .await?
        .revision;

    Ok(Removed {
        cluster: request.cluster,
        revision,
    })
}

/// Fails if the cluster is connected, and the last target of a client.
async fn protect_clients(client: &Client, cluster: &ClusterId) -> Result<(), Failure> {
    let status = client.status().await?;

    // The lease of an agent that has just stopped lasts for some more seconds.
    if status.unconnected_clusters.contains(&cluster.to_string()) {
        return Ok(());
    }

    let catalog = CatalogView {
        drains: client.drains().await?,
        ..client.catalog(None).await?
    };
    check_last_targets(&catalog, cluster)
}

fn check_last_targets(catalog: &CatalogView, cluster: &ClusterId) -> Result<(), Failure> {
    let registered = catalog.view.clusters.get(cluster);
    if !registered.is_some_and(|it| it.lease.is_held()) {
        return Ok(());
    }

    let mut stranded = catalog.stranded_by(cluster, &DrainScope::Cluster);
    stranded.retain(|it| it.client != *cluster);

    refuse_stranded(&stranded, &format!("the removal of {cluster}"))
}

impl Report for Removed {
    fn to_text(&self) -> String {
        let Self { cluster, .. } = self;
        format!(
            "cluster {cluster} removed; each cluster that applies this rejects its certificates and closes its connections\n\
             To add it again, create a join token: isthmus token create --cluster {cluster}\n"
        )
    }
}
