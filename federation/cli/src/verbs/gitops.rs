//! `gitops`: writes a starting repository, and the Secrets that belong into a secret store. Contacts
//! no cluster and no server.

mod repository;
mod secrets;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use federation_model::ClusterId;
use federation_trust::ca::KeyKind;
use serde::Serialize;

use self::repository::Repository;
use self::secrets::ClusterSecrets;
use super::ca::{self, OutputDir};
use crate::arguments::{ConnectionArgs, Format, GitopsCommand, GitopsInitArgs, NamedCluster};
use crate::failure::{Failure, Kind};
use crate::home::{Home, Member};
use crate::kubectl::Cluster;
use crate::output::{Report, print};
use crate::setup::helm::with_defaults;
use crate::setup::{problem, sealed_ca};

const CA_DAYS: u64 = 3_650;

/// The result of `gitops init`.
#[derive(Debug, Serialize)]
struct Initialized {
    clusterset: String,
    repository: PathBuf,
    secrets: Vec<PathBuf>,
    home: PathBuf,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    command: GitopsCommand,
    output: Format,
) -> Result<(), Failure> {
    let home = Home::new(connection);

    match command {
        GitopsCommand::Init(arguments) => print(&init(home, &arguments).await?, output),
        GitopsCommand::Secrets {
            cluster,
            with_server,
            force,
            secrets,
        } => {
            let saved = home.load()?;
            let namespace = saved.system_namespace(secrets.system_namespace.as_deref());
            let has_server = saved.clusters.get(&cluster.name).map(|it| &it.server);
            let cluster_secrets = ClusterSecrets {
                home: &home,
                cluster: &cluster.name,
                namespace,
                with_server: with_server || has_server.is_some_and(Option::is_some),
            };

            let written = cluster_secrets.write(&secrets.directory, force).await?;
            save_context(&home, &cluster, namespace).await?;
            print(&written, output)
        }
    }
}

async fn init(home: Home, arguments: &GitopsInitArgs) -> Result<Initialized, Failure> {
    let servers = plan_servers(arguments)?;
    check_directories(&home, arguments)?;

    let saved = home.load()?;
    let namespace = saved.system_namespace(arguments.secrets.system_namespace.as_deref());
    let ca_directory = OutputDir {
        path: &home.ca(),
        overwrite: false,
    };
    let clusterset = &arguments.clusterset;
    ca::init(clusterset, ca_directory, CA_DAYS, KeyKind::EcdsaP256)?;
    sealed_ca::save_key(&home, None).await?;

    let mut credentials = BTreeMap::new();
    let mut files = Vec::new();
    for cluster in &arguments.clusters {
        let secrets = ClusterSecrets {
            home: &home,
            cluster: &cluster.name,
            namespace,
            with_server: servers.contains_key(&cluster.name),
        };
        let written = secrets.write(&arguments.secrets.directory, false).await?;
        credentials.insert(cluster.name.clone(), written.credential_sha256);
        files.extend(written.files);
        save_context(&home, cluster, namespace).await?;
    }

    let repository = Repository {
        clusterset,
        namespace,
        credentials: &credentials,
        servers: &servers,
    };
    repository.write(&arguments.out)?;

    home.update(|saved| {
        saved.name = clusterset.to_string();
        for (name, cluster) in &mut saved.clusters {
            cluster.server = servers.get(name).cloned();
        }
    })
    .await?;

    Ok(Initialized {
        clusterset: clusterset.to_string(),
        repository: arguments.out.clone(),
        secrets: files,
        home: home.0,
    })
}

/// Numbers the servers in the order of the arguments.
fn plan_servers(arguments: &GitopsInitArgs) -> Result<BTreeMap<ClusterId, Member>, Failure> {
    let invalid = |cause: String| {
        Failure::new(Kind::Usage, cause)
            .hint("name each cluster once with --cluster, and at most once with --server")
    };

    let mut names = BTreeSet::new();
    for NamedCluster { name, .. } in &arguments.clusters {
        if !names.insert(name) {
            return Err(invalid(format!("the cluster {name} is named twice")));
        }
    }

    let ports = with_defaults(&serde_json::Value::Null)?.server.service;
    let mut servers = BTreeMap::new();
    for (id, server) in (1..).zip(&arguments.server_hosts) {
        let cluster = &server.cluster;
        if !names.contains(cluster) {
            return Err(invalid(format!("{cluster} is not among the clusters")));
        }

        let member = Member {
            id,
            api: format!("{}:{}", server.host, ports.api_node_port),
            raft: format!("{}:{}", server.host, ports.raft_node_port),
        };
        if servers.insert(cluster.clone(), member).is_some() {
            return Err(invalid(format!("{cluster} has two servers")));
        }
    }
    Ok(servers)
}

/// Fails before the first file is written.
fn check_directories(home: &Home, arguments: &GitopsInitArgs) -> Result<(), Failure> {
    let out = &arguments.out;
    let secrets = &arguments.secrets.directory;

    for (flag, directory) in [("--secrets", secrets), ("--home", &home.0)] {
        if resolve(directory)?.starts_with(resolve(out)?) {
            let cause = format!("{} is inside the repository", directory.display());
            let next = format!("it gets private keys, so choose another directory with {flag}");
            return Err(Failure::new(Kind::Usage, cause).hint(next));
        }
    }

    if home.ca().exists() || !home.load()?.clusters.is_empty() {
        return Err(problem(
            format!("{} belongs to a clusterset already", home.0.display()),
            "select another directory with --home; to add a cluster, use isthmus gitops secrets",
        ));
    }

    let of_repository = repository::TOP_LEVEL.iter().map(|name| out.join(name));
    let of_secrets = arguments.clusters.iter();
    let of_secrets = of_secrets.map(|cluster| secrets.join(cluster.name.as_str()));
    match of_repository.chain(of_secrets).find(|path| path.exists()) {
        Some(path) => Err(problem(
            format!("{} already exists", path.display()),
            "choose other directories with --out and --secrets",
        )),
        None => Ok(()),
    }
}

/// The absolute path without links and `..`, as far as it exists.
fn resolve(path: &Path) -> Result<PathBuf, Failure> {
    let mut resolved = PathBuf::new();
    for part in &std::path::absolute(path).map_err(Failure::from_io)? {
        if part == ".." {
            resolved.pop();
        } else {
            resolved.push(part);
        }
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    Ok(resolved)
}

/// Lets the commands that work without servers find the cluster. A saved context stays, unless the
/// operator has named another one.
async fn save_context(home: &Home, cluster: &NamedCluster, namespace: &str) -> Result<(), Failure> {
    let access = Cluster::open(Some(&cluster.context), namespace).await?;
    let is_named = cluster.context != cluster.name.as_str();

    home.update(|saved| {
        let saved = saved.clusters.entry(cluster.name.clone()).or_default();
        if is_named || saved.access.context.is_empty() {
            saved.access = access;
        }
    })
    .await
}

impl Report for Initialized {
    fn to_text(&self) -> String {
        let mut text = format!(
            "The repository of {} is in {}. Its README lists the values to set before the first commit.\n\
             Put these Secrets into your secret store, and never into Git:\n",
            self.clusterset,
            self.repository.display(),
        );
        for file in &self.secrets {
            text += &format!("  {}\n", file.display());
        }

        let home = self.home.display();
        text + &format!(
            "The clusterset CA and your certificate are in {home}. Keep a copy of {home}/recovery-key in a safe place.\n"
        )
    }
}
