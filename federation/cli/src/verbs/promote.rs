//! `promote`: selects the active cluster of a service that fails over manually.

use federation_model::active_cluster::ActiveCluster;
use federation_model::{ClusterId, FederationView, ServiceId};
use serde::Serialize;

use crate::arguments::{ConnectionArgs, PromoteArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::output::Report;
use crate::setup::{Progress, problem};
use crate::survivors::{AgentSource, Page, Reading};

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
) -> Result<Promoted, Failure> {
    let PromoteArgs {
        service, cluster, ..
    } = arguments;
    let fetch = async |client: &Client| client.catalog(None).await;

    let (view, found) = match Reading::of(connection, fetch).await? {
        Reading::Servers(catalog) => (catalog.view, None),
        Reading::Agents(survivors, _) => (
            survivors.catalog().view,
            survivors.find(cluster).and_then(|it| it.access.clone()),
        ),
    };
    let previous = check(&view, arguments)?;
    let promoted = |term| Promoted {
        service: service.to_string(),
        cluster: cluster.clone(),
        term,
        previous: previous.cluster.clone(),
    };
    if previous.cluster == *cluster {
        return Ok(promoted(previous.term));
    }

    let term = previous.term.saturating_add(1);
    let annotation = format!("isthmus.dev/term={term}");
    let access = access(connection, arguments, found).await?.ok_or_else(|| {
        let next = format!(
            "name it with --context, or set the annotation {annotation} on its ServiceExport"
        );
        Failure::new(
            Kind::Usage,
            format!("the context of {cluster} is not known"),
        )
        .hint(next)
    })?;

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
        &annotation,
    ];
    access
        .in_namespace(service.namespace.as_str())
        .run(&annotate)
        .await?;

    let applied = async || {
        let view = agent.read(Page::Effective).await?.page.view;
        match active(&view, service) {
            Some(active) if active.cluster == *cluster => Ok(()),
            _ => Err(problem(
                format!("{cluster} has not become active"),
                format!("isthmus explain {service} --from {cluster}"),
            )),
        }
    };
    Progress::new(arguments.timeout).retry(applied).await?;

    Ok(promoted(term))
}

/// Returns the present active cluster, if the other one can replace it.
fn check(view: &FederationView, arguments: &PromoteArgs) -> Result<ActiveCluster, Failure> {
    let PromoteArgs {
        service,
        cluster,
        force,
        ..
    } = arguments;

    let export = view.export(service, cluster).ok_or_else(|| {
        Failure::new(
            Kind::NotFound,
            format!("{cluster} does not export {service}"),
        )
        .hint("list services: isthmus services")
    })?;
    let (Some(_), Some(previous)) = (&export.active, active(view, service)) else {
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

fn active<'a>(view: &'a FederationView, service: &ServiceId) -> Option<&'a ActiveCluster> {
    ActiveCluster::among(view.exports.get(service)?.values().map(AsRef::as_ref))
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
            "{cluster} is the active cluster of {service} (term {term})\n\
             Clients that are cut off together with {previous} still reach it there.\n"
        )
    }
}
