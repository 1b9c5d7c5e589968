//! `promote`: selects the active cluster of a service that fails over manually.

mod witnesses;

use std::time::Duration;

use federation_model::ClusterId;
use federation_model::active_cluster::ActiveCluster;
use serde::Serialize;

use self::witnesses::Witnesses;
use crate::arguments::{ConnectionArgs, PromoteArgs};
use crate::confirmation::Confirmation;
use crate::enforcement::{Change, Enforced, Search};
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::output::{Report, note};
use crate::setup::{Progress, problem};
use crate::survivors::{AgentSource, Page};

/// A completed promotion.
#[derive(Debug, Serialize)]
pub(super) struct Promoted {
    service: String,
    cluster: ClusterId,
    term: u64,
    /// The cluster that was active.
    previous: ClusterId,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &PromoteArgs,
) -> Result<Enforced<Promoted>, Failure> {
    let PromoteArgs {
        service, cluster, ..
    } = arguments;
    let witnesses = Witnesses::read(connection).await?;
    let previous = check(&witnesses, arguments)?;
    if !arguments.force {
        check_fence(&witnesses, arguments)?;
    }

    let silent = witnesses.silent_exporters(service);
    for exporter in &silent {
        note(format_args!(
            "warning: cannot read the agent of {exporter}, which exports {service}"
        ));
    }

    // Also for the active cluster, because another exporter can have a term that is unknown here.
    let mut claim = ActiveCluster::promotion(cluster, witnesses.claims(service), witnesses.now());
    let mut exports = witnesses.catalog.view.exports_of(service);
    let is_undisputed = silent.is_empty()
        && witnesses.claims(service).all(|it| it.cluster == *cluster)
        && exports.all(|export| previous.binds(export));

    let found = witnesses.agent(cluster).and_then(|it| it.access().cloned());
    match access(connection, arguments, found).await? {
        Some(access) => annotate(&access, arguments, &claim).await?,
        None if is_undisputed => claim.term = previous.term,
        None => {
            let next = format!(
                "name it with --context, or set the annotation {} on its ServiceExport",
                annotation(&claim)
            );
            return Err(Failure::new(
                Kind::Usage,
                format!("the context of {cluster} is not known"),
            )
            .hint(next));
        }
    }

    let confirmation = Confirmation {
        unconfirmed: witnesses.unconfirmed(service, &claim).await,
        change: Promoted {
            service: service.to_string(),
            cluster: cluster.clone(),
            term: claim.term,
            previous: previous.cluster.clone(),
        },
    };
    let search = Search {
        change: Change::Promotion {
            service,
            claim: &claim,
            previous: &previous.cluster,
        },
        clusters: &witnesses.clusters(),
        agents: witnesses.agents(),
        timeout: Duration::from_secs(arguments.timeout),
    };
    Ok(Enforced::wait(confirmation, search).await)
}

fn annotation(claim: &ActiveCluster) -> String {
    format!("isthmus.dev/term={}", claim.term)
}

/// Sets the term on the ServiceExport, and waits until its agent has read it.
async fn annotate(
    access: &Cluster,
    arguments: &PromoteArgs,
    claim: &ActiveCluster,
) -> Result<(), Failure> {
    let PromoteArgs {
        service, cluster, ..
    } = arguments;

    // A wrong context would promote another cluster.
    let agent = AgentSource::Cluster(access.clone());
    let actual = agent.read(Page::Effective).await?.page.cluster;
    if actual != *cluster {
        return Err(Failure::new(
            Kind::Usage,
            format!(
                "the context {} leads to {actual}, not to {cluster}",
                access.context
            ),
        ));
    }

    let annotate = [
        "annotate",
        "--overwrite",
        "serviceexport",
        service.name.as_str(),
        &annotation(claim),
    ];
    access
        .in_namespace(service.namespace.as_str())
        .run(&annotate)
        .await?;

    let applied = async || {
        let view = agent.read(Page::Effective).await?.page.view;
        match view.active_cluster(service) {
            Some(active) if active == claim => Ok(()),
            _ => Err(problem(
                format!("{cluster} has not become active"),
                format!("isthmus explain {service} --from {cluster}"),
            )),
        }
    };
    Progress::new(arguments.timeout).retry(applied).await
}

/// Returns the present active cluster, if the other one can replace it.
fn check(witnesses: &Witnesses, arguments: &PromoteArgs) -> Result<ActiveCluster, Failure> {
    let PromoteArgs {
        service,
        cluster,
        force,
        ..
    } = arguments;

    let export = witnesses
        .view_of(cluster)
        .export(service, cluster)
        .ok_or_else(|| {
            Failure::new(
                Kind::NotFound,
                format!("{cluster} does not export {service}"),
            )
            .hint("list services: isthmus services")
        })?;
    let latest = witnesses.claims(service).max_by_key(|claim| claim.rank());
    let (Some(_), Some(previous)) = (&export.active, latest) else {
        let next = "set the annotation isthmus.dev/failover: Manual on all its ServiceExports";
        return Err(problem(
            format!("the export of {service} in {cluster} fails over automatically"),
            next,
        ));
    };
    if export.ready() == 0 && !force {
        return Err(problem(
            format!("{service} has no ready endpoint in {cluster}"),
            "start its pods, or use --force",
        ));
    }

    Ok(previous.clone())
}

/// Fails if the service is fenced in the cluster to promote.
fn check_fence(witnesses: &Witnesses, arguments: &PromoteArgs) -> Result<(), Failure> {
    let PromoteArgs {
        service, cluster, ..
    } = arguments;

    if !witnesses.is_fenced(service, cluster) {
        return Ok(());
    }

    Err(problem(
        format!("{service} is fenced in {cluster}, so all requests would fail"),
        "end the fence with isthmus undrain, or use --force",
    ))
}

/// `found` is the context through which the cluster's agent has answered.
async fn access(
    connection: &ConnectionArgs,
    arguments: &PromoteArgs,
    found: Option<Cluster>,
) -> Result<Option<Cluster>, Failure> {
    let mut saved = Home::new(connection).load()?;
    if let Some(context) = &arguments.context {
        return saved.open(Some(context), None).await.map(Some);
    }

    let own = saved
        .clusters
        .remove(&arguments.cluster)
        .map(|it| it.access);
    // Other servers can belong to another clusterset.
    Ok(found.or(if connection.servers.is_empty() {
        own
    } else {
        None
    }))
}

impl Report for Promoted {
    fn to_text(&self) -> String {
        let Self {
            service,
            cluster,
            term,
            previous,
        } = self;
        if previous == cluster {
            return format!("{cluster} is already the active cluster of {service} (term {term})\n");
        }

        format!(
            "{cluster} is the active cluster of {service} (term {term}), instead of {previous}\n"
        )
    }
}
