//! Finds the defaults that change when an installation leaves release 0.5, which chose them by the
//! age of the installation.

mod rules;

use serde::Serialize;
use serde_json::Value;

use self::rules::Installed;
use super::Change;
use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::kubernetes::{ConfigMap, Workload};
use crate::output::{Table, note};
use crate::setup::AGENT;
use crate::setup::helm::with_defaults;

/// Only the chart of release 0.5 writes this annotation.
const FIRST_RELEASE: &str = "isthmus.dev/compatibility-version";

/// A default that changes in one cluster.
#[derive(Debug, Serialize)]
pub(super) struct ChangedDefault {
    context: String,
    /// The chart value, or the command, that it belongs to.
    setting: &'static str,
    /// What changes, and the next step.
    description: &'static str,
}

impl ChangedDefault {
    /// Whether it would turn the fences of an operator's scripts into last resorts.
    pub(super) fn weakens_fences(&self) -> bool {
        self.setting == rules::FENCES.setting
    }
}

pub(super) async fn of_cluster(change: &Change<'_>) -> Result<Vec<ChangedDefault>, Failure> {
    let cluster = change.cluster;
    let node_namespace = with_defaults(&change.values)?.node_namespace;
    let selection = [
        "configmaps",
        "--all-namespaces",
        "--selector=app.kubernetes.io/part-of=isthmus",
    ];
    let (mut config_maps, agent) = tokio::try_join!(
        cluster.list::<ConfigMap>(&selection),
        cluster.find::<Workload>("deployment", AGENT)
    )?;

    // Tenants can create such ConfigMaps in their own namespaces.
    config_maps
        .retain(|it| [&cluster.namespace, &node_namespace].contains(&&it.metadata.namespace));
    let has_annotation = |it: &ConfigMap| it.metadata.annotations.contains_key(FIRST_RELEASE);
    if !config_maps.iter().any(has_annotation) {
        return Ok(Vec::new());
    }

    let containers = agent
        .into_iter()
        .flat_map(|it| it.spec.template.spec.containers);
    let installed = Installed {
        agent: read_file(&config_maps, "agent.toml")?,
        gateway: read_file(&config_maps, "gateway.toml")?,
        node: read_file(&config_maps, "node.toml")?,
        agent_ports: containers
            .flat_map(|it| it.ports)
            .map(|port| (port.name, port.container_port))
            .collect(),
    };
    Ok(in_context(
        change,
        rules::of_cluster(&installed, &change.values),
    ))
}

/// Null if no ConfigMap has the file.
fn read_file(config_maps: &[ConfigMap], name: &str) -> Result<Value, Failure> {
    let Some(text) = config_maps.iter().find_map(|it| it.data.get(name)) else {
        return Ok(Value::Null);
    };
    toml::from_str(text).map_err(|error| {
        Failure::new(
            Kind::Usage,
            format!("the installed {name} is invalid: {error}"),
        )
    })
}

/// Lists nothing while no server answers, because an upgrade can be their repair. A server whose
/// fences would change then stops at its start.
pub(super) async fn of_servers(
    connection: &ConnectionArgs,
    changes: &[&Change<'_>],
) -> Result<Vec<ChangedDefault>, Failure> {
    let mut with_server = Vec::new();
    for change in changes {
        if with_defaults(&change.values)?.server.enabled {
            with_server.push(change);
        }
    }
    if with_server.is_empty() {
        return Ok(Vec::new());
    }

    let status = match Client::connect(connection).await {
        Ok(client) => client.status().await,
        Err(failure) => Err(failure),
    };
    let status = match status {
        Ok(status) => status,
        Err(failure) => {
            note(format_args!(
                "the defaults of the servers are not checked: {}",
                failure.cause()
            ));
            return Ok(Vec::new());
        }
    };

    let found = with_server
        .into_iter()
        .flat_map(|change| in_context(change, rules::of_server(&status, &change.values)));
    Ok(found.collect())
}

fn in_context(change: &Change<'_>, rules: Vec<rules::Rule>) -> Vec<ChangedDefault> {
    let changed = rules.into_iter().map(|rule| ChangedDefault {
        context: change.cluster.context.clone(),
        setting: rule.setting,
        description: rule.description,
    });
    changed.collect()
}

pub(super) fn to_text(changed: &[ChangedDefault]) -> String {
    let mut table = Table::new(&["CONTEXT", "SETTING", "CHANGE AND NEXT STEP"]);
    for it in changed {
        table.row([
            it.context.clone(),
            it.setting.to_owned(),
            it.description.to_owned(),
        ]);
    }

    format!(
        "These defaults change with this release:\n{}",
        table.to_text()
    )
}
