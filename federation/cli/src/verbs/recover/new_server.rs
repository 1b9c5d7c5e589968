//! Installs the new server, and gives it the rebuilt catalog.
//!
//! The chart value `server.recovery` names the incarnation that the server replaces. It selects a
//! new data directory, so an old server's data on the same volume stays untouched, and a second run
//! of the command finds the work of the first one.

use federation_model::{Backup, ClusterId, VipRanges};
use serde_json::{Value, json};

use super::agents;
use super::commit::{self, Commit};
use super::credentials::Credentials;
use crate::arguments::{NewClusterArgs, RecoverArgs};
use crate::client::SERVER_POD;
use crate::failure::Failure;
use crate::home::{Clusterset, Home, Member};
use crate::json::{merged, only};
use crate::kubectl::Cluster;
use crate::setup::helm::{Helm, Release};
use crate::setup::rollout::{self, Until};
use crate::setup::server::{Server, own_member};
use crate::setup::target::{Known, TargetCluster};
use crate::setup::{SERVER, problem, report_all, synced};
use crate::survivors::Survivors;
use crate::values::Values;
use crate::verbs::version::VERSION;

/// The id of a new server is a multiple of this. Old servers that return must not take it for a
/// member of their group, and this machine may not know their ids.
const ID_STEP: u64 = 100;

pub(super) struct NewServer {
    home: Home,
    arguments: NewClusterArgs,
    recovery: String,
    /// Its addresses are empty if the cluster has had no server.
    own: Member,
    /// The image of the agents.
    image: Value,
    /// The VIP ranges of the catalog as chart values, unless they are the default.
    vips: Value,
    /// The releases of the agent and of the server.
    releases: (Release, Release),
    /// Whether `--gitops` is set.
    is_synced: bool,
    /// Whether an earlier run has started this server, and an agent already uses it.
    pub(super) is_followed: bool,
}

impl NewServer {
    /// Changes nothing.
    pub(super) async fn plan(
        home: Home,
        arguments: &RecoverArgs,
        cluster: &Cluster,
        survivors: &Survivors,
        backup: &Backup,
    ) -> Result<Self, Failure> {
        let (agent, server) =
            synced::releases(&Helm::new().await?, cluster, arguments.gitops).await?;
        if agent.version.as_deref() != Some(VERSION) {
            let version = agent.version.as_deref().unwrap_or("no release");
            return Err(problem(
                format!(
                    "{} has {version} of the chart, and this binary has {VERSION}",
                    cluster.context
                ),
                "use the isthmus binary of the installed release",
            ));
        }

        let installed = own_member(&server.values)?;
        let earlier = Values::decode(&server.values)?.server.recovery;
        let replaced = backup.state.lineage().restored.0.to_string();

        let is_used = |own: &Member| {
            let connected = survivors.iter().any(|it| !it.page.is_outdated);
            connected
                && survivors
                    .operator_state()
                    .is_some_and(|state| state.servers.contains(&own.api))
        };
        let is_followed = !earlier.is_empty() && installed.as_ref().is_some_and(is_used);
        let is_resumed = is_followed || earlier == replaced;

        let mut own = installed.unwrap_or_default();
        own.id = if is_resumed {
            Values::decode(&server.values)?.server.id
        } else {
            new_id(&home.load()?, &survivors.first.page.cluster, &server)?
        };

        Ok(Self {
            home,
            arguments: NewClusterArgs {
                context: Some(cluster.context.clone()),
                cluster: Some(survivors.first.page.cluster.clone()),
                system_namespace: Some(cluster.namespace.clone()),
                server_address: arguments.server_address.clone(),
                platform: Vec::new(),
                root_ca: None,
                offline_root: arguments.offline_root.clone(),
                ca_secret: None,
                relay: false,
                relays: Vec::new(),
                chart: arguments.chart.clone(),
            },
            recovery: if is_resumed { earlier } else { replaced },
            own,
            image: only(&agent.values, "image"),
            vips: vip_values(backup),
            releases: (agent, server),
            is_synced: arguments.gitops,
            is_followed,
        })
    }

    /// Makes the checks of `install`. Returns what to commit, if a tool applies the chart from Git.
    pub(super) async fn verify(
        &self,
        credentials: &Credentials,
    ) -> Result<Option<Commit>, Failure> {
        let target = self.target().await?;
        let server = Server {
            target: &target,
            clusterset: credentials.clusterset(),
            group: &[],
        };

        credentials.check_server_gets_ca(&target).await?;
        report_all(target.problems(credentials.clusterset()).await?)?;
        target.verify(&server.manifests().await?).await?;

        if !target.server.is_synced {
            return Ok(None);
        }
        Commit::new(&server, &server.planned()).map(Some)
    }

    /// Returns the address of the server, once the agents use it.
    pub(super) async fn run(
        &self,
        credentials: &Credentials,
        survivors: &Survivors,
        backup: &[u8],
    ) -> Result<String, Failure> {
        let target = self.target().await?;
        let TargetCluster {
            cluster, progress, ..
        } = &target;
        let server = Server {
            target: &target,
            clusterset: credentials.clusterset(),
            group: &[],
        };

        credentials.check_server_gets_ca(&target).await?;
        credentials.save(&self.home).await?;
        target.save(credentials.clusterset()).await?;
        self.home
            .update(|saved| self.replace_servers(saved, &target))
            .await?;

        let own = if target.server.is_synced {
            commit::install(&server, &self.recovery).await?
        } else {
            server.install().await?
        };
        if !self.is_followed {
            // A StatefulSet does not replace a pod that is not ready.
            cluster.delete(&["pod", SERVER_POD]).await?;
            progress.step("giving it the rebuilt catalog");
            progress
                .retry(async || self.restore(cluster, backup).await)
                .await?;
        }
        rollout::wait(cluster, SERVER, Until::Ready, progress).await?;

        let mover = agents::Mover {
            server: &server,
            own: &own,
            is_synced: self.is_synced,
            identity: credentials.identity(),
        };
        mover.move_all(survivors).await?;
        Ok(own.api)
    }

    async fn target(&self) -> Result<TargetCluster<'_>, Failure> {
        let has_address = !self.own.api.is_empty() && self.arguments.server_address.is_none();
        let mut values = json!({"server": {
            "recovery": self.recovery,
            "id": self.own.id,
            "join": false,
            "addedMembers": [],
            "advertise": [],
        }});
        if has_address {
            values = merged([&values, &json!({"server": {"members": [&self.own]}})]);
        }

        let known = Known {
            inherited: merged([&self.image, &self.vips]),
            releases: Some(self.releases.clone()),
        };
        let mut target =
            TargetCluster::read_with(self.home.clone(), &self.arguments, true, &values, known)
                .await?;
        target.installed_server = has_address.then(|| self.own.clone());
        let planned = target
            .saved
            .clusters
            .entry(target.name.clone())
            .or_default();
        planned.access = target.cluster.clone();
        planned.server = Some(self.own.clone());

        Ok(target)
    }

    fn replace_servers(&self, saved: &mut Clusterset, target: &TargetCluster<'_>) {
        saved.values = merged([&self.image, &saved.values]);

        for (name, cluster) in &mut saved.clusters {
            cluster.server = None;
            if *name == target.name {
                cluster.server = Some(self.own.clone());
                cluster.is_installed = true;
            }
        }
    }

    /// The image has no shell, so the backup is the input of the CLI in the pod.
    async fn restore(&self, cluster: &Cluster, backup: &[u8]) -> Result<(), Failure> {
        let directory = format!("/var/lib/isthmus/recovered-{}", self.recovery);
        let command = [
            "exec",
            "-i",
            SERVER_POD,
            "--",
            "/usr/local/bin/isthmus",
            "snapshot",
            "restore",
            "/dev/stdin",
            "--data-dir",
            &directory,
        ];

        match cluster.run_with(&command, backup).await {
            // An earlier run has restored it.
            Err(failure) if failure.cause().contains("is not empty") => Ok(()),
            result => result.map(drop),
        }
    }
}

fn vip_values(backup: &Backup) -> Value {
    let ranges = backup.state.vip_ranges();
    if ranges == VipRanges::FOR_NEW_CLUSTERSETS {
        return Value::Null;
    }
    json!({"server": {"vips": {"v4": ranges.v4, "v6": ranges.v6}}})
}

fn new_id(saved: &Clusterset, cluster: &ClusterId, release: &Release) -> Result<u64, Failure> {
    let server = Values::decode(&release.values)?.server;

    // An earlier run has printed this id, and its commit may be on its way.
    let reserved = saved
        .clusters
        .get(cluster)
        .and_then(|it| it.server.as_ref());
    if let Some(reserved) = reserved
        && release.is_synced
        && reserved.id % ID_STEP == 0
        && reserved.id > server.id
    {
        return Ok(reserved.id);
    }

    let in_home = saved.clusters.values().filter_map(|it| it.server.as_ref());
    let highest = in_home
        .chain(&server.members)
        .chain(&server.added_members)
        .map(|it| it.id)
        .max();

    Ok((highest.unwrap_or(0) / ID_STEP + 1) * ID_STEP)
}
