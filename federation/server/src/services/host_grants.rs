//! `GrantHost`: sets the clusters that may serve a global host. The caller has been authorized.

use std::collections::BTreeMap;

use federation_api::federation as wire;
use federation_model::global_host::HostGrant;
use federation_model::{ClusterId, Command, GlobalHost, Operator};
use tonic::{Code, Status};

use super::Context;

pub(super) async fn grant(
    context: &Context,
    operator: &Operator,
    request: wire::GrantHostRequest,
) -> Result<wire::GrantHostResponse, Status> {
    let host: GlobalHost = request
        .host
        .parse()
        .map_err(|error| context.refuse_invalid("bad_host", &error))?;
    if host.covers_top_level_domain() {
        let domain = host.as_str().trim_start_matches("*.");
        let message = format!(
            "{host} covers a whole top-level domain; name your domain, such as *.example.{domain}"
        );
        return Err(context.refuse(Code::InvalidArgument, "bad_host", message));
    }

    let mut grants = BTreeMap::new();
    for (cluster, grant) in request.grants {
        let cluster: ClusterId = cluster
            .parse()
            .map_err(|error| context.refuse_invalid("bad_cluster", &error))?;
        let grant = HostGrant::try_from(grant)
            .map_err(|error| context.refuse_invalid("bad_grant", &error))?;
        grants.insert(cluster, grant);
    }

    let clusters = grants.len();
    let by = operator.clone();
    let revision = context
        .commit(Command::GrantHost {
            host: host.clone(),
            grants,
            by,
        })
        .await?
        .0;

    tracing::info!(%operator, %host, clusters, "grants of a global host replaced");
    Ok(wire::GrantHostResponse { revision })
}
