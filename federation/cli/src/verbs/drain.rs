//! `drain` and `undrain`: moves traffic away from a cluster, a part of it or a gateway, and back.
//!
//! Reading order: `request` → `progress` (when the command ends) → `status` → `preview`
//! (`--dry-run`) → `unseen_requests` → `overrides` (without servers).

mod overrides;
mod preview;
mod progress;
mod request;
mod status;
mod unseen_requests;

use std::net::SocketAddr;
use std::time::Duration;

use federation_api::federation::DrainRequest;
use federation_model::failover::Stranded;
use federation_model::{
    Cluster, ClusterId, DrainOptions, DrainScope, FederationView, Gateway, Traffic,
};
use tokio::time::{Instant, sleep};

pub(crate) use self::overrides::delete as delete_overrides;
pub use self::preview::Preview;
pub use self::progress::{Progress, Step};
pub use self::request::Request;
pub use self::status::{DrainStatus, Drained};
use super::{audit, simulate};
use crate::arguments::{ConnectionArgs, DrainArgs, DrainTarget, Format, UndrainArgs};
use crate::client::Client;
use crate::confirmation::{Confirmation, unconfirmed_clusters};
use crate::failure::{Failure, Kind};
use crate::output::{note, print};
use crate::setup::abbreviate;

/// How often the progress is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a command waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// Until the servers have stored the request.
    Accepted,
    /// Until the traffic has reached its target.
    Moved,
    /// Also for an abort after the last step, and for the remaining connections.
    Settled,
}

/// Runs `drain`.
pub async fn drain(
    connection: &ConnectionArgs,
    arguments: &DrainArgs,
    format: Format,
) -> Result<(), Failure> {
    let options = options(arguments)?;
    let request = Request {
        scope: arguments.scope.to_scope(),
        options,
        is_fence: arguments.fence,
        force: arguments.force,
        ..resolve(connection, &arguments.target, Traffic::NONE, arguments.over).await?
    };

    if arguments.dry_run {
        return preview(&Client::connect(connection).await?, &request, format).await;
    }

    let checks_requests = options.max_error_increase.is_some() && !arguments.connection_errors_only;
    if checks_requests {
        unseen_requests::check(&Client::connect(connection).await?, &request).await?;
    }

    run(connection, &request, arguments.detach, format).await
}

async fn preview(client: &Client, request: &Request, format: Format) -> Result<(), Failure> {
    let catalog = simulate::inputs(client, None).await?;
    let preview = Preview::new(&catalog, request)?;
    print(&preview, format)?;

    preview.to_result()
}

/// Runs `undrain`.
pub async fn undrain(
    connection: &ConnectionArgs,
    arguments: &UndrainArgs,
    format: Format,
) -> Result<(), Failure> {
    let scope = arguments.scope.to_scope();
    if scope != DrainScope::Cluster {
        require_cluster(&arguments.target, "--service and --zone")?;
    }

    let request = Request {
        scope,
        ..resolve(connection, &arguments.target, Traffic::ALL, arguments.over).await?
    };

    run(connection, &request, arguments.detach, format).await
}

async fn run(
    connection: &ConnectionArgs,
    request: &Request,
    detach: bool,
    format: Format,
) -> Result<(), Failure> {
    let started = async {
        let client = Client::connect(connection).await?;
        let revision = start(&client, request).await?;
        Ok((client, revision))
    };
    let (client, revision) = match started.await {
        Ok(started) => started,
        Err(failure) => return overrides::write(connection, request, failure, format).await,
    };
    overrides::remove(connection, &client, request).await;

    let until = if detach {
        Wait::Accepted
    } else {
        Wait::Settled
    };

    let status = wait(&client, request, revision, until).await?;
    if detach || request.gateway.is_some() || request.traffic != Traffic::NONE {
        return print(&status, format);
    }

    let view = client.catalog(None).await?.view;
    let drain = view
        .clusters
        .get(&request.cluster)
        .and_then(|cluster| cluster.drains.get(&request.scope));
    if drain.is_none_or(|drain| drain.options.is_last_resort) {
        return print(&status, format);
    }

    // A fence holds from its last step on, which is later than the request.
    let unconfirmed = unconfirmed_clusters(&client, &view, view.revision.0).await;
    print(
        &Confirmation {
            change: status,
            unconfirmed,
        },
        format,
    )
}

/// Fails if `action` would leave clients without a target.
pub(super) fn refuse_stranded(stranded: &[Stranded], action: &str) -> Result<(), Failure> {
    if stranded.is_empty() {
        return Ok(());
    }

    let routes: Vec<String> = stranded
        .iter()
        .map(|it| format!("{} from {}", it.service, it.client))
        .collect();
    let cause = format!(
        "{action} would leave clients without a target: {}",
        abbreviate(&routes)
    );

    Err(Failure::new(Kind::Refused, cause)
        .hint("export these services from another cluster, or use --force"))
}

/// Checks that the arguments fit together, and returns the options of the drain.
pub fn options(arguments: &DrainArgs) -> Result<DrainOptions, Failure> {
    let millis = |seconds: u64| seconds.saturating_mul(1_000);
    let options = DrainOptions {
        expires_after_ms: arguments.expires_after.map(millis),
        max_error_increase: arguments.abort_on_errors,
        close_after_ms: arguments.close_after.map(millis),
        is_last_resort: false,
    };

    if !options.is_default()
        || arguments.fence
        || arguments.dry_run
        || arguments.scope.to_scope() != DrainScope::Cluster
    {
        let flags =
            "--service, --zone, --for, --abort-on-errors, --close-after, --fence and --dry-run";
        require_cluster(&arguments.target, flags)?;
    }

    let needed = arguments
        .over
        .saturating_add(arguments.close_after.unwrap_or_default());

    if arguments
        .expires_after
        .is_some_and(|seconds| seconds <= needed)
    {
        return Err(
            Failure::new(Kind::Usage, "the drain would expire before it is complete").hint(
                format!("--for counts from the start of the drain; use more than {needed}s"),
            ),
        );
    }

    Ok(options)
}

fn require_cluster(target: &DrainTarget, flags: &str) -> Result<(), Failure> {
    match target {
        DrainTarget::Cluster(_) => Ok(()),
        _ => Err(
            Failure::new(Kind::Usage, format!("{flags} do not apply to a gateway"))
                .hint("name a cluster, or remove the option"),
        ),
    }
}

/// A request for the whole target. Only a gateway without its cluster needs the servers.
async fn resolve(
    connection: &ConnectionArgs,
    target: &DrainTarget,
    traffic: Traffic,
    over_seconds: u64,
) -> Result<Request, Failure> {
    let (cluster, gateway) = match target {
        DrainTarget::Cluster(cluster) => (cluster.clone(), None),
        DrainTarget::ClusterGateway(cluster, address) => (cluster.clone(), Some(*address)),
        DrainTarget::Gateway(address) => {
            let catalog = Client::connect(connection).await?.catalog(None).await?;
            (owner(&catalog.view, *address)?, Some(*address))
        }
    };

    Ok(Request {
        gateway,
        ..Request::new(cluster, traffic, over_seconds)
    })
}

/// The cluster with a gateway at `address`.
///
/// # Errors
/// When no cluster has the address, or when it is a private one and several clusters have it.
pub fn owner(view: &FederationView, address: SocketAddr) -> Result<ClusterId, Failure> {
    let is_at = |gateway: &Gateway| gateway.address == address;
    let owners: Vec<&Cluster> = view
        .clusters
        .values()
        .filter(|it| it.all_gateways().any(is_at))
        .collect();

    match owners.as_slice() {
        [] => Err(Failure::new(
            Kind::NotFound,
            format!("no cluster has a gateway at {address}"),
        )
        .hint("list gateways: isthmus clusters")),
        [first, second, ..]
            if owners
                .iter()
                .any(|it| it.private_gateways().iter().any(is_at)) =>
        {
            Err(Failure::new(
                Kind::Usage,
                format!(
                    "{} and {} both have a gateway at {address}",
                    first.id, second.id
                ),
            )
            .hint(format!(
                "name the cluster, for example: {}/{address}",
                first.id
            )))
        }
        [first, ..] => Ok(first.id.clone()),
    }
}

/// Sends the request, and returns the revision that contains it.
pub async fn start(client: &Client, request: &Request) -> Result<u64, Failure> {
    let response = match request.gateway {
        Some(gateway) => {
            let request = DrainRequest {
                cluster: request.cluster.to_string(),
                percent: request.traffic.get().into(),
                over_seconds: request.over_seconds,
                force: request.force,
                gateway: gateway.to_string(),
            };
            client.call(client.admin.drain(&request)).await?
        }
        None => {
            let request = request.to_start_drain();
            client.call(client.admin.start_drain(&request)).await?
        }
    };

    Ok(response.revision)
}

/// Follows the request that `revision` contains, and prints its progress to standard error.
pub async fn wait(
    client: &Client,
    request: &Request,
    revision: u64,
    until: Wait,
) -> Result<DrainStatus, Failure> {
    let mut progress = Progress::new(request, revision, until);
    let started = Instant::now();
    let mut printed = None;

    let unobserved = |failure: Failure| {
        failure.hint(
            "the servers have accepted the request and continue; follow it with: isthmus drains",
        )
    };

    loop {
        let mut catalog = client.catalog(None).await.map_err(unobserved)?;
        if progress.needs_connections(&catalog) {
            catalog.drains = client.drains().await.map_err(unobserved)?;
        }

        // The audit log is read last, so that it explains everything that the catalog shows.
        let log = audit::fetch(client, progress.audit_position(), usize::MAX)
            .await
            .map_err(unobserved)?;

        match progress.advance(&catalog, &log.changes, started.elapsed())? {
            Step::Done(status) => return Ok(status),
            Step::Waiting(line) if line != printed => {
                line.iter().for_each(note);
                printed = line;
            }
            Step::Waiting(_) => {}
        }

        sleep(POLL_INTERVAL).await;
    }
}
