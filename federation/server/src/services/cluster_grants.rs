//! `GrantCluster`: changes the grant of a cluster. The caller has been authorized.

use federation_api::convert::cluster_grant::updates;
use federation_api::federation as wire;
use federation_model::{ClusterId, Command, Operator};
use tonic::Status;

use super::Context;

pub(super) async fn grant(
    context: &Context,
    operator: &Operator,
    request: wire::GrantClusterRequest,
) -> Result<wire::GrantClusterResponse, Status> {
    let cluster: ClusterId = request
        .cluster
        .parse()
        .map_err(|error| context.refuse_invalid("bad_cluster", &error))?;
    let updates = updates(request).map_err(|error| context.refuse_invalid("bad_grant", &error))?;

    let command = Command::GrantCluster {
        cluster: cluster.clone(),
        updates,
        by: operator.clone(),
    };
    let revision = context.commit(command).await?;
    context.catch_up(revision).await?;

    let grant = context.node.read(|state, _| state.grant_of(&cluster));
    tracing::info!(%operator, %cluster, %grant, "grant of a cluster changed");

    Ok(wire::GrantClusterResponse {
        revision: revision.0,
        grant: Some((&grant).into()),
    })
}
