//! Moves the agents to the new server. One cluster is enough: the others learn the address from it.

use std::path::Path;

use federation_model::OperatorState;
use federation_model::traffic_override::TrafficOverride;
use futures::future::join_all;
use serde_json::json;

use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::home::Member;
use crate::json::{merged, without};
use crate::kubectl::Cluster;
use crate::output::note;
use crate::setup::rollout::{self, Until};
use crate::setup::server::Server;
use crate::setup::target::TargetCluster;
use crate::setup::{AGENT, facts, problem, synced};
use crate::survivors::{AgentSource, Page, Survivor, Survivors};
use crate::verbs::drain::delete_overrides;
use crate::verbs::version::VERSION;

pub(super) struct Mover<'a> {
    pub(super) server: &'a Server<'a>,
    pub(super) own: &'a Member,
    /// Whether `--gitops` is set.
    pub(super) is_synced: bool,
    /// The operator's certificate, if `--home` has none.
    pub(super) identity: Option<&'a Path>,
}

impl Mover<'_> {
    pub(super) async fn move_all(&self, survivors: &Survivors) -> Result<(), Failure> {
        let Self { server, own, .. } = *self;
        let target = server.target;
        target.progress.step(format_args!(
            "moving the agents of {} to it",
            survivors.names()
        ));

        if !target.agent.is_synced {
            let values =
                server.extend_agent_values(own, &with_server(&target.agent.values, own))?;
            target
                .helm
                .apply(&target.cluster, &target.agent, &values)
                .await?;
            rollout::wait(&target.cluster, AGENT, Until::Replaced, &target.progress).await?;
        }
        wait_for_agent(target, &target.cluster, own).await?;

        let others = survivors.others.iter().map(|it| self.move_other(it));
        for failure in join_all(others).await.into_iter().filter_map(Result::err) {
            note(format_args!("warning: {}", failure.cause()));
        }

        remove_adopted_overrides(target, survivors, self.identity).await
    }

    /// Saves the cluster in `--home`, and corrects its values for later installations.
    async fn move_other(&self, survivor: &Survivor) -> Result<(), Failure> {
        let target = self.server.target;
        let Some(cluster) = survivor.access() else {
            return Ok(());
        };

        let uid = facts::uid(cluster).await?;
        target
            .home
            .update(|saved| {
                let saved = saved
                    .clusters
                    .entry(survivor.page.cluster.clone())
                    .or_default();
                saved.access = cluster.clone();
                saved.uid = uid;
                saved.is_installed = true;
            })
            .await?;

        let (agent, old_server) = synced::releases(&target.helm, cluster, self.is_synced).await?;
        if old_server.version.is_some() && !old_server.is_synced {
            note(format_args!(
                "remove the old server: helm --kube-context {} -n {} uninstall {}",
                cluster.context, cluster.namespace, old_server.name
            ));
        }
        // Another version of the chart would upgrade the cluster.
        if agent.version.as_deref() == Some(VERSION) && !agent.is_synced {
            let values = with_server(&agent.values, self.own);
            target.helm.apply(cluster, &agent, &values).await?;
            rollout::wait(cluster, AGENT, Until::Replaced, &target.progress).await?;
        }

        wait_for_agent(target, cluster, self.own).await
    }
}

fn with_server(values: &serde_json::Value, own: &Member) -> serde_json::Value {
    merged([
        &without(values, &["localServer"]),
        &json!({"servers": [own.api]}),
    ])
}

async fn wait_for_agent(
    target: &TargetCluster<'_>,
    cluster: &Cluster,
    own: &Member,
) -> Result<(), Failure> {
    let agent = AgentSource::Cluster(cluster.clone());
    let is_connected = async || {
        let page = agent.read(Page::Stored).await?.page;
        let state = page
            .view
            .operator_state
            .and_then(|it| OperatorState::from_bytes(&it.payload));
        let cause = format!(
            "the agent of {} does not use the new server",
            cluster.context
        );

        if page.is_outdated {
            let next = if target.agent.is_synced {
                "commit the value servers, and allow the connection; then run this command again"
            } else {
                "allow this connection, or choose another --server-address; then run this command again"
            };
            return Err(problem(cause, next));
        }
        if !state.is_some_and(|state| state.servers.contains(&own.api)) {
            return Err(problem(
                cause,
                "stop the old servers, and run this command again",
            ));
        }
        Ok(())
    };

    target.progress.retry(is_connected).await
}

/// An override that differs from the catalog stays, and `isthmus check` reports it.
async fn remove_adopted_overrides(
    target: &TargetCluster<'_>,
    survivors: &Survivors,
    identity: Option<&Path>,
) -> Result<(), Failure> {
    // ISTHMUS_SERVERS can name the old servers.
    let connection = ConnectionArgs {
        servers: Vec::new(),
        identity: identity.map(Into::into),
        agents: Vec::new(),
        home: Some(target.home.0.clone()),
    };
    let read = async || Client::connect(&connection).await?.catalog(None).await;
    let catalog = target.progress.retry(read).await?;

    let is_adopted = |it: &TrafficOverride| {
        let cluster = catalog.view.clusters.get(&it.cluster);
        !it.is_active(catalog.now)
            || cluster.is_some_and(|cluster| cluster.traffic_in(&it.scope) == it.traffic)
    };
    delete_overrides(survivors, is_adopted).await;

    Ok(())
}
