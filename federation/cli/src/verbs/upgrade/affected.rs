//! Finds the resources that this release rejects or applies only in part. The running agent has the
//! rules of its own release, so the CLI translates the resources itself.
//!
//! Reading order: this file (what is read) → [`settings`] → [`cluster_state`] (decoding and
//! translation) → [`rules`] (what is listed).

mod cluster_state;
mod rules;
mod settings;

use std::collections::BTreeSet;

use agent_objects::source_state::Problem;
use agent_objects::{KINDS, ObjectKey};
use federation_model::{ClusterId, FederationView};
use serde::Serialize;
use serde_json::Value;

use self::cluster_state::ClusterState;
use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::kubectl::{AGENT_PORT, AgentStatus, Cluster, Pages};
use crate::kubernetes::{ConfigMap, Pod, of_kind};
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

/// `next_values` are the next values of the chart.
pub(super) async fn find(
    connection: &ConnectionArgs,
    helm: &Helm,
    cluster: &Cluster,
    next_values: &Value,
) -> Result<Vec<AffectedResource>, Failure> {
    let values = with_defaults(next_values)?;
    if !values.agent.enabled {
        return Ok(Vec::new());
    }

    let config = render_config(helm, next_values).await?;
    let invalid = |error: String| {
        Failure::new(
            Kind::Usage,
            format!("invalid values for {}: {error}", cluster.context),
        )
    };
    let Some(settings) = settings::from_config(&config, &cluster.namespace).map_err(invalid)?
    else {
        return Ok(Vec::new());
    };

    let id = values
        .cluster
        .parse::<ClusterId>()
        .map_err(|error| invalid(error.to_string()))?;

    let (objects, secrets, view, status) = tokio::join!(
        objects(cluster),
        secret_names(cluster),
        view(connection, &id),
        agent_status(cluster)
    );

    let view = view.unwrap_or_else(|failure| {
        note(format_args!(
            "imports and shared policies are not checked: {}",
            failure.cause()
        ));
        FederationView::default()
    });

    let state = ClusterState::new(id, settings, &objects?, secrets?, view)?;
    let status = status.unwrap_or_default();

    let affected = rules::problems(&state, &status)
        .into_iter()
        .map(|problem| AffectedResource {
            context: cluster.context.clone(),
            new: !rules::is_reported(&problem, &state, &status),
            problem,
        });
    Ok(affected.collect())
}

/// The `agent.toml` that the chart writes for these values.
async fn render_config(helm: &Helm, values: &Value) -> Result<String, Failure> {
    let objects = helm.render(values, "templates/agent.yaml").await?;
    of_kind::<ConfigMap>(&objects, "ConfigMap")?
        .into_iter()
        .find_map(|mut config_map| config_map.data.remove("agent.toml"))
        .ok_or_else(|| Failure::new(Kind::Refused, "helm printed no ConfigMap with agent.toml"))
}

/// The pods, and the objects of all kinds that an agent reads. `kubectl get` fails if the CRD of
/// one kind is missing.
async fn objects(cluster: &Cluster) -> Result<Vec<Value>, Failure> {
    let crds = cluster
        .run(&["get", "customresourcedefinitions", "--no-headers"])
        .await?;
    let crds: BTreeSet<&str> = crds
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .collect();

    let custom = KINDS
        .iter()
        .map(|kind| format!("{}.{}", kind.resource.name(), kind.resource.group));
    let mut kinds = vec!["namespaces,pods,services,endpointslices".to_owned()];
    kinds.extend(custom.filter(|name| crds.contains(name.as_str())));
    cluster.get(&[&kinds.join(","), "--all-namespaces"]).await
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

async fn view(connection: &ConnectionArgs, cluster: &ClusterId) -> Result<FederationView, Failure> {
    Ok(Client::connect(connection)
        .await?
        .catalog(Some(cluster))
        .await?
        .view)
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

pub(super) fn to_text(resources: &[AffectedResource]) -> String {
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
