//! Finds the resources that this release rejects or applies only in part, and what Services and
//! clients lose. The running agent has the rules of its own release, so the CLI applies the new
//! rules itself.
//!
//! Reading order: this file (what is read) → [`settings`] → [`cluster_state`] (decoding and
//! translation) → [`rules`] (the resources) → [`running`], [`losses`] and [`mesh_losses`].

mod cluster_state;
mod losses;
mod mesh_losses;
mod rules;
mod running;
mod settings;

use std::collections::BTreeSet;

use agent_objects::source_state::Problem;
use agent_objects::{CNI_POLICY_KINDS, KINDS, ObjectKey};
use federation_model::{ClusterId, FederationView};
use serde::Serialize;
use serde_json::Value;

use self::cluster_state::ClusterState;
use self::losses::{Before, Loss};
use crate::arguments::ConnectionArgs;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::kubectl::{AGENT_PORT, AgentStatus, Cluster, Pages};
use crate::kubernetes::{ConfigMap, Pod, of_kind};
use crate::label_inventory;
use crate::output::{Table, note};
use crate::setup::AGENT;
use crate::setup::helm::{Helm, with_defaults};

/// A resource with one of its problems.
#[derive(Debug, Serialize)]
pub(super) struct AffectedResource {
    context: String,
    #[serde(flatten)]
    problem: Problem,
    /// False if the running agent reports the problem too, so that the upgrade does not cause it.
    pub(super) new: bool,
}

/// A loss in one cluster.
#[derive(Debug, Serialize)]
pub(super) struct LossInCluster {
    context: String,
    #[serde(flatten)]
    pub(super) loss: Loss,
}

/// What an upgrade changes for users.
#[derive(Debug, Default, Serialize)]
pub(super) struct Effects {
    /// What this release rejects or applies only in part.
    pub(super) affected_resources: Vec<AffectedResource>,
    pub(super) losses: Vec<LossInCluster>,
}

/// `next_values` are the next values of the chart.
pub(super) async fn find(
    connection: &ConnectionArgs,
    helm: &Helm,
    cluster: &Cluster,
    next_values: &Value,
) -> Result<Effects, Failure> {
    let values = with_defaults(next_values)?;
    if !values.agent.enabled {
        return Ok(Effects::default());
    }

    let config = render_config(helm, next_values).await?;
    let invalid = |error: String| {
        Failure::new(
            Kind::Usage,
            format!("invalid values for {}: {error}", cluster.context),
        )
    };
    let settings = settings::from_config(&config, &cluster.namespace).map_err(invalid)?;

    let id = values
        .cluster
        .parse::<ClusterId>()
        .map_err(|error| invalid(error.to_string()))?;

    let (objects, secrets, catalogs, status) = tokio::join!(
        objects(cluster),
        secret_names(cluster),
        catalogs(connection, &id),
        agent_status(cluster)
    );
    let objects = objects?;
    let status = status.unwrap_or_default();

    let (view, catalog) = match catalogs {
        Ok((view, catalog)) => (view, Some(catalog)),
        Err(failure) => {
            note(format_args!(
                "imports, shared policies and the failovers of other clusters are not checked: {}",
                failure.cause()
            ));
            (FederationView::default(), None)
        }
    };
    let state = ClusterState::new(id, settings.mesh, &objects, secrets?, view)?;

    let mut effects = Effects::default();
    for problem in rules::problems(&state) {
        effects.affected_resources.push(AffectedResource {
            context: cluster.context.clone(),
            new: !rules::is_reported(&problem, &state, &status),
            problem,
        });
    }

    // An agent that reports its labels already follows the rules that cause the losses.
    if status.labels().is_none() {
        let before = Before {
            state: &state,
            labels: &label_inventory::new(&cluster.namespace, settings.export_by_label, &objects),
            failover_slices: running::failover_slices(&objects),
            failovers: running::failovers(&state.id, &objects, catalog.as_ref()),
        };
        for loss in losses::find(&before) {
            let context = cluster.context.clone();
            effects.losses.push(LossInCluster { context, loss });
        }
    }

    Ok(effects)
}

/// The `agent.toml` that the chart writes for these values.
async fn render_config(helm: &Helm, values: &Value) -> Result<String, Failure> {
    let objects = helm.render(values, "templates/agent.yaml").await?;
    of_kind::<ConfigMap>(&objects, "ConfigMap")?
        .into_iter()
        .find_map(|mut config_map| config_map.data.remove("agent.toml"))
        .ok_or_else(|| Failure::new(Kind::Refused, "helm printed no ConfigMap with agent.toml"))
}

/// The objects of all kinds that an agent reads. `kubectl get` fails if the CRD of one kind is
/// missing.
async fn objects(cluster: &Cluster) -> Result<Vec<Value>, Failure> {
    let crds = cluster
        .run(&["get", "customresourcedefinitions", "--no-headers"])
        .await?;
    let crds: BTreeSet<&str> = crds
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .collect();

    let resources = KINDS.iter().map(|kind| &kind.resource);
    let custom = resources
        .chain(&CNI_POLICY_KINDS)
        .map(|kind| format!("{}.{}", kind.name(), kind.group));

    let mut kinds = vec![
        label_inventory::evidence_kinds(),
        "networkpolicies.networking.k8s.io,namespaces,services,endpointslices".to_owned(),
    ];
    kinds.extend(custom.filter(|name| crds.contains(name.as_str())));

    // The field managers show whether a user has taken over a generated ServiceExport.
    let arguments = [
        "--show-managed-fields",
        &kinds.join(","),
        "--all-namespaces",
    ];
    cluster.get(&arguments).await
}

/// For a table, the API server sends no contents.
async fn secret_names(cluster: &Cluster) -> Result<BTreeSet<ObjectKey>, Failure> {
    let table = cluster
        .run(&["get", "secrets", "--all-namespaces", "--no-headers"])
        .await?;

    let key = |line: &str| {
        let mut columns = line.split_whitespace();
        Some(ObjectKey {
            namespace: columns.next()?.into(),
            name: columns.next()?.into(),
        })
    };
    Ok(table.lines().filter_map(key).collect())
}

/// What the cluster may see of the catalog, and the whole catalog.
async fn catalogs(
    connection: &ConnectionArgs,
    cluster: &ClusterId,
) -> Result<(FederationView, CatalogView), Failure> {
    let client = Client::connect(connection).await?;
    let (visible, all) = tokio::try_join!(client.catalog(Some(cluster)), client.catalog(None))?;
    Ok((visible.view, all))
}

/// The status page of a ready replica. After a failed upgrade, there may be none.
async fn agent_status(cluster: &Cluster) -> Option<AgentStatus> {
    let pods: Vec<Pod> = cluster
        .list(&[
            "pods",
            &format!("--selector=app.kubernetes.io/name={AGENT}"),
        ])
        .await
        .ok()?;

    for pod in pods.iter().filter(|pod| pod.is_ready()) {
        let page = async {
            Pages::open(pod.name(), cluster.forward(pod.name(), AGENT_PORT))
                .await?
                .get("status")
                .await
        };
        if let Ok(page) = page.await {
            return Some(AgentStatus::decode(&serde_json::from_str(&page).ok()?));
        }
    }

    None
}

pub(super) fn losses_to_text(losses: &[LossInCluster]) -> String {
    let mut table = Table::new(&["CONTEXT", "SERVICE", "IN USE", "LOSS AND NEXT STEP"]);
    for LossInCluster { context, loss } in losses {
        table.row([
            context.clone(),
            loss.service.to_string(),
            if loss.ends_failover { "yes" } else { "no" }.to_owned(),
            loss.description.clone(),
        ]);
    }

    format!(
        "These Services or their clients lose something with this release:\n{}",
        table.to_text()
    )
}

pub(super) fn resources_to_text(resources: &[AffectedResource]) -> String {
    let mut table = Table::new(&["CONTEXT", "RESOURCE", "NEW", "CODE", "CAUSE AND NEXT STEP"]);
    for AffectedResource {
        context,
        problem,
        new,
    } in resources
    {
        let field = problem
            .field
            .as_ref()
            .map(|field| format!("{field}: "))
            .unwrap_or_default();

        table.row([
            context.clone(),
            problem
                .object
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            if *new { "yes" } else { "no" }.to_owned(),
            problem.reason.as_str().to_owned(),
            format!("{field}{}", problem.message),
        ]);
    }

    format!(
        "This release rejects these resources, or applies only a part of them:\n{}",
        table.to_text()
    )
}

#[cfg(test)]
mod tests;
