//! `Drain`, `StartDrain` and `Drains`: move traffic away from a cluster, service, zone or gateway,
//! or back.

mod guard;
mod request;

use federation_api::convert::drain::ActiveDrain;
use federation_api::federation as wire;
use federation_model::{Command, DrainScope, Operator, Rejection, State, Traffic};
use tonic::{Code, Response, Status};

use self::request::DrainRequest;
use super::{CATCH_UP_TIMEOUT, Context};
use crate::authz::{Method, UserCaller};
use crate::health::LiveMeasurements;

/// How often a drain is checked. It is checked again if another drain has started in the meantime.
const MAX_ATTEMPTS: usize = 8;
/// The catalog is too old for the guard if it has not changed for this time, although agents renew
/// their leases every few seconds.
const MAX_CATALOG_AGE_MILLIS: u64 = 15_000;

pub(crate) async fn drain(
    context: &Context,
    user: &UserCaller,
    request: &wire::DrainRequest,
) -> Result<Response<wire::DrainResponse>, Status> {
    let operator = &authorize(context, user, "Drain", &request.cluster)?;

    let wire::DrainRequest {
        cluster,
        percent,
        over_seconds,
        force,
        gateway,
    } = request.clone();

    let scope = DrainScope::Cluster.to_string();
    let request = wire::StartDrainRequest {
        cluster,
        scope,
        percent,
        over_seconds,
        force,
        options: None,
    };

    if gateway.is_empty() {
        return start_authorized_drain(context, operator, &request).await;
    }

    let DrainRequest {
        cluster,
        to,
        duration_ms,
        ..
    } = parse(context, &request)?;

    tracing::info!(%operator, %cluster, %gateway, %to, seconds = over_seconds, "drain requested");
    let gateway = gateway
        .parse()
        .map_err(|error| context.refuse_invalid("bad_gateway", &error))?;

    let by = operator.clone();
    let revision = context
        .commit(Command::DrainGateway {
            cluster,
            gateway,
            to,
            duration_ms,
            by,
        })
        .await?
        .0;

    Ok(Response::new(wire::DrainResponse { revision }))
}

pub(crate) async fn start_drain(
    context: &Context,
    user: &UserCaller,
    request: &wire::StartDrainRequest,
) -> Result<Response<wire::DrainResponse>, Status> {
    let operator = authorize(context, user, "StartDrain", &request.cluster)?;
    start_authorized_drain(context, &operator, request).await
}

/// An operator's role can be limited to some clusters.
fn authorize(
    context: &Context,
    user: &UserCaller,
    method: &str,
    cluster: &str,
) -> Result<Operator, Status> {
    let cluster = cluster
        .parse()
        .map_err(|error| context.refuse_invalid("bad_cluster", &error))?;
    user.authorize(context, Method::find(method), Some(&cluster))?;

    Ok(user.operator())
}

async fn start_authorized_drain(
    context: &Context,
    operator: &Operator,
    request: &wire::StartDrainRequest,
) -> Result<Response<wire::DrainResponse>, Status> {
    let seconds = request.over_seconds;
    let fence = request.options.and_then(|options| options.fence);
    let mut request = parse(context, request)?;

    // After `Unavailable`, the CLI turns to the agents.
    if context.has_lost_data() {
        let message = "this server has lost its data; run isthmus recover, or restore a backup";
        return Err(context.refuse(Code::Unavailable, "data_lost", message));
    }
    if !context.node.status().has_quorum() {
        // Waits for an election, and fails before an outdated catalog can reject the request.
        context.confirm_current().await?;
    }

    request.options.is_last_resort = fence != Some(true) && request.to != Traffic::ALL;

    let DrainRequest {
        cluster,
        scope,
        to,
        options,
        force,
        ..
    } = &request;

    tracing::info!(%operator, %cluster, %scope, %to, seconds, ?options, force, "drain requested");

    for _ in 0..MAX_ATTEMPTS {
        let command = checked_command(context, operator, request.clone()).await?;
        let committed = context.propose(vec![command]).await?;
        let is_applied = context
            .node
            .wait_applied(committed.revision, CATCH_UP_TIMEOUT)
            .await;

        match committed.outcomes.into_iter().find_map(Result::err) {
            None => {
                return Ok(Response::new(wire::DrainResponse {
                    revision: committed.revision.0,
                }));
            }
            Some(Rejection::DrainsChanged) if is_applied => {}
            Some(Rejection::DrainsChanged) => return Err(refuse_lagging(context)),
            Some(rejection) => return Err(context.refuse_rejected(&rejection)),
        }
    }

    Err(context.refuse_rejected(&Rejection::DrainsChanged))
}

fn parse(context: &Context, request: &wire::StartDrainRequest) -> Result<DrainRequest, Status> {
    DrainRequest::parse(request)
        .map_err(|(reason, message)| context.refuse(Code::InvalidArgument, reason, message))
}

/// Checks the drain in this server's state, and returns the command that starts it.
async fn checked_command(
    context: &Context,
    operator: &Operator,
    request: DrainRequest,
) -> Result<Command, Status> {
    let state = context.node.read(|state, _| state.clone());
    let now = context.node.now();
    let is_outdated =
        state.next_lease_due().is_some() && now.since(state.now()) > MAX_CATALOG_AGE_MILLIS;
    if request.is_guarded() && is_outdated {
        return Err(refuse_lagging(context));
    }

    let live = context.health.live.clone();
    let by = operator.clone();
    let checked = tokio::task::spawn_blocking(move || {
        guard::check(&request, &state, &live, now).map(|()| to_command(request, &state, by))
    });
    let checked = checked
        .await
        .map_err(|_| Status::internal("the check of the drain failed"))?;
    checked.map_err(|(reason, message)| context.refuse(Code::FailedPrecondition, reason, message))
}

fn to_command(request: DrainRequest, state: &State, by: Operator) -> Command {
    let checked_at = if request.is_guarded() {
        Some(state.drain_sequence())
    } else {
        None
    };

    let DrainRequest {
        cluster,
        scope,
        to,
        duration_ms,
        options,
        force: _,
    } = request;

    Command::StartDrain {
        cluster,
        scope,
        to,
        duration_ms,
        options,
        checked_at,
        by,
    }
}

fn refuse_lagging(context: &Context) -> Status {
    let message = "cannot check the drain: this server lags behind, or the servers have no quorum; see `isthmus status`";
    context.refuse(Code::Unavailable, "lagging", message)
}

pub(super) fn list(context: &Context) -> wire::DrainsResponse {
    let (revision, drains) = context.node.read(|state, _| {
        (
            state.revision().0,
            active_drains(state, &context.health.live),
        )
    });

    let leader_unix_millis = context.node.last_batch_at().0;
    wire::DrainsResponse {
        drains: drains.iter().map(Into::into).collect(),
        leader_unix_millis,
        revision,
    }
}

/// The drains of clusters, services and zones, with their remaining connections.
pub(crate) fn active_drains(state: &State, live: &LiveMeasurements) -> Vec<ActiveDrain> {
    let drains = state.all_drains().map(|(cluster, scope, drain)| {
        // The last report may be about an earlier drain of the same scope.
        let is_complete = drain.to == Traffic::NONE && drain.traffic(state.now()) == Traffic::NONE;
        let measured = if is_complete { live.of(cluster) } else { None };
        let open_connections =
            measured.and_then(|measured| measured.drained_connections.get(scope).copied());

        ActiveDrain {
            cluster: cluster.clone(),
            scope: scope.clone(),
            drain: *drain,
            open_connections,
        }
    });

    drains.collect()
}
