//! `recover`: replaces lost federation servers with a new one.
//!
//! Reading order: this file → `credentials` → `rebuild` (the catalog) → `new_server` →
//! `commit` (only with Git) → `agents`.

mod agents;
mod commit;
mod credentials;
mod new_server;
mod rebuild;

use std::path::PathBuf;

use federation_model::{Backup, ClusterId};
use serde::Serialize;

use self::commit::Commit;
use self::credentials::Credentials;
use self::new_server::NewServer;
use super::snapshot;
use crate::arguments::{ConnectionArgs, Format, RecoverArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::output::{Report, counted, note, print};
use crate::setup::problem;
use crate::survivors::{AgentSource, Page, Survivors};

/// The result of a recovery.
#[derive(Debug, Serialize)]
struct Recovered {
    clusterset: String,
    /// The clusters whose copies were read.
    survivors: Vec<ClusterId>,
    /// The members whose agents answer neither this command nor a survivor.
    lost: Vec<ClusterId>,
    exports: usize,
    drains: usize,
    /// The address of the new server. Absent with `--dry-run` and `--save`.
    server: Option<String>,
    /// The file of `--save`.
    file: Option<PathBuf>,
    /// With `--dry-run`, if a tool applies the chart from Git.
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<Commit>,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &RecoverArgs,
    output: Format,
) -> Result<(), Failure> {
    let home = Home::new(connection);
    let target = match &arguments.context {
        Some(context) => Some(
            home.load()?
                .open(Some(context), arguments.system_namespace.as_deref())
                .await?,
        ),
        None => None,
    };

    let survivors = read_survivors(connection, arguments, target.as_ref()).await?;
    let credentials = Credentials::find(connection, arguments, target.as_ref()).await?;
    let base = read_backup(connection, arguments).await?;
    let backup = rebuild::catalog(&survivors, &credentials.bundle, base)?;
    let mut recovered = Recovered::new(&survivors, &backup);

    if let Some(file) = &arguments.save {
        if !arguments.chart.dry_run {
            let bytes = encode(&backup)?;
            snapshot::write_new(file, async |write| write(&bytes)).await?;
            recovered.file = Some(file.clone());
        }
    } else if let Some(target) = &target {
        let server = NewServer::plan(home, arguments, target, &survivors, &backup).await?;
        if !server.is_followed && !arguments.force {
            require_loss(&survivors)?;
        }

        if arguments.chart.dry_run {
            recovered.commit = server.verify(&credentials).await?;
        } else {
            recovered.server = Some(
                server
                    .run(&credentials, &survivors, &encode(&backup)?)
                    .await?,
            );
        }
    }

    print(&recovered, output)
}

/// The agent of `target` is the first one.
async fn read_survivors(
    connection: &ConnectionArgs,
    arguments: &RecoverArgs,
    target: Option<&Cluster>,
) -> Result<Survivors, Failure> {
    let mut sources = AgentSource::all(connection, arguments.system_namespace.as_deref()).await?;
    let Some(target) = target else {
        return Survivors::read(&sources, Page::Stored)
            .await
            .ok_or_else(|| {
                Failure::new(Kind::Unreachable, "no agent has answered")
                    .hint("name the survivors with --agents")
            });
    };

    let own = AgentSource::Cluster(target.clone());
    sources.retain(|source| source.name() != own.name());
    let (first, others) = tokio::join!(
        own.read(Page::Stored),
        Survivors::read(&sources, Page::Stored)
    );
    let next = "choose a cluster whose agent runs";
    let first = first.map_err(|failure| failure.hint(next))?;
    let others = others
        .iter()
        .flat_map(Survivors::iter)
        .filter(|it| it.page.cluster != first.page.cluster)
        .cloned()
        .collect();

    Ok(Survivors { first, others })
}

/// The file of `--backup`, or else the catalog of a surviving server.
async fn read_backup(
    connection: &ConnectionArgs,
    arguments: &RecoverArgs,
) -> Result<Option<Backup>, Failure> {
    if let Some(file) = &arguments.backup {
        return Ok(Some(snapshot::read(file)?.1));
    }

    let mut bytes = Vec::new();
    let saved = async {
        let client = Client::connect(connection).await?;
        let append = |piece: &[u8]| {
            bytes.extend_from_slice(piece);
            Ok(())
        };
        client.stream(client.admin.backup(append)).await
    };
    if saved.await.is_err() {
        note("no server has answered, so the audit log starts anew");
        return Ok(None);
    }

    Ok(Backup::from_bytes(&bytes).ok())
}

/// A recovery stops the old servers for good.
fn require_loss(survivors: &Survivors) -> Result<(), Failure> {
    match survivors.iter().find(|it| !it.page.is_outdated) {
        Some(connected) => Err(problem(
            format!(
                "the agent of {} reaches federation servers with a quorum",
                connected.page.cluster
            ),
            "repair the connections to these servers; to replace them anyway, use --force",
        )),
        None => Ok(()),
    }
}

fn encode(backup: &Backup) -> Result<Vec<u8>, Failure> {
    let failed = |error| Failure::new(Kind::Refused, format!("the rebuilt catalog {error}"));
    let bytes = backup.to_bytes().map_err(failed)?;
    // The server makes the same checks, but its error would be in the log of a pod.
    Backup::from_bytes(&bytes).map_err(failed)?;

    Ok(bytes)
}

impl Recovered {
    fn new(survivors: &Survivors, backup: &Backup) -> Self {
        let alive = survivors.alive();
        let members = backup.state.clusters().map(|cluster| &cluster.id);

        Self {
            clusterset: backup.header.clusterset.to_string(),
            survivors: survivors.iter().map(|it| it.page.cluster.clone()).collect(),
            lost: members.filter(|id| !alive.contains(id)).cloned().collect(),
            exports: backup.header.exports,
            drains: backup.state.all_drains().count(),
            server: None,
            file: None,
            commit: None,
        }
    }
}

impl Report for Recovered {
    fn to_text(&self) -> String {
        let names = |clusters: &[ClusterId]| {
            Vec::from_iter(clusters.iter().map(ClusterId::as_str)).join(", ")
        };
        let mut text = format!(
            "The catalog of {}, rebuilt from {}, has {} and {}\n",
            self.clusterset,
            names(&self.survivors),
            counted(self.exports, "export"),
            counted(self.drains, "drain"),
        );

        text += &match (&self.server, &self.file) {
            (Some(server), _) => format!("The new federation server runs at {server}\n"),
            (_, Some(file)) => format!(
                "To start a server from it: isthmus snapshot restore {} --data-dir DIR\n",
                file.display()
            ),
            (None, None) => "Nothing has changed.\n".to_owned(),
        };
        for cluster in &self.lost {
            text += &format!(
                "{cluster} has not answered. It rejoins by itself; if it is gone for good: isthmus clusters remove {cluster}\n"
            );
        }
        if let Some(commit) = &self.commit {
            text += &commit.to_text();
        }

        text
    }
}
