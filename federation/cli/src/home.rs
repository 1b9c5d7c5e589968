//! The directory in which `install` keeps the CA of a clusterset, and `join` the contexts of its
//! clusters.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use federation_model::ClusterId;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::arguments::ConnectionArgs;
use crate::failure::{Failure, Kind};
use crate::kubectl::{Cluster, authenticate};
use crate::setup::removed_values;
use crate::verbs::ca::OutputDir;

const FILE: &str = "clusterset.json";
const LOCK_RETRY: Duration = Duration::from_millis(100);

/// The directory of one clusterset.
#[derive(Debug, Clone)]
pub(crate) struct Home(pub(crate) PathBuf);

/// The content of `clusterset.json`. It has no secrets.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Clusterset {
    pub(crate) name: String,
    /// Chart values of the first cluster that later ones inherit.
    pub(crate) values: Value,
    /// The CA that signs the CA of each cluster. `None`: each agent creates its own.
    pub(crate) root_ca: Option<PathBuf>,
    /// The directory with the key of the clusterset CA, if that is offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) offline_root: Option<PathBuf>,
    pub(crate) clusters: BTreeMap<ClusterId, SavedCluster>,
}

/// A cluster whose installation has begun.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SavedCluster {
    #[serde(flatten)]
    pub(crate) access: Cluster,
    /// The uid of `kube-system`, which identifies the cluster in any context.
    pub(crate) uid: String,
    pub(crate) network: String,
    pub(crate) pod_ranges: Vec<IpNet>,
    /// Its federation server. The addresses are empty until they are known.
    pub(crate) server: Option<Member>,
    /// Whether its agents and gateways have run.
    pub(crate) is_installed: bool,
}

/// A federation server, as in the chart value `server.members`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) api: String,
    pub(crate) raft: String,
}

impl Home {
    pub(crate) fn new(connection: &ConnectionArgs) -> Self {
        let variable = |name| {
            std::env::var_os(name)
                .filter(|path| !path.is_empty())
                .map(PathBuf::from)
        };

        let config =
            variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
        Self(
            connection
                .home
                .clone()
                .unwrap_or_else(|| config.unwrap_or_default().join("isthmus")),
        )
    }

    /// The output of `ca init`.
    pub(crate) fn ca(&self) -> PathBuf {
        self.0.join("ca")
    }

    /// Without a file, the clusterset has no clusters.
    pub(crate) fn load(&self) -> Result<Clusterset, Failure> {
        let path = self.0.join(FILE);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Clusterset::default()),
            Err(error) => return Err(unusable(&path, &error)),
        };

        let saved: Clusterset =
            serde_json::from_slice(&bytes).map_err(|error| unusable(&path, &error))?;
        Ok(Clusterset {
            values: removed_values::migrate(saved.values),
            ..saved
        })
    }

    /// Changes the file. Several commands can run at the same time.
    pub(crate) async fn update<T>(
        &self,
        change: impl FnOnce(&mut Clusterset) -> T,
    ) -> Result<T, Failure> {
        let _lock = self.lock(FILE).await?;
        let mut clusterset = self.load()?;
        let result = change(&mut clusterset);
        let text = format!("{:#}\n", serde_json::json!(clusterset));

        OutputDir {
            path: &self.0,
            overwrite: true,
        }
        .write(&[(FILE, &text)])?;
        Ok(result)
    }

    /// Waits until no other command holds the lock with this name. Dropping the file releases it.
    pub(crate) async fn lock(&self, name: &str) -> Result<File, Failure> {
        let path = self.0.join(format!(".{name}.lock"));
        let created = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0);
        let file = created
            .and_then(|()| File::create(&path))
            .map_err(|error| unusable(&path, &error))?;

        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_RETRY).await,
                Err(TryLockError::Error(error)) => return Err(unusable(&path, &error)),
            }
        }
    }
}

impl Clusterset {
    /// The servers whose addresses are known, with their clusters.
    pub(crate) fn servers(&self) -> Vec<(&Member, &Cluster)> {
        let servers = self
            .clusters
            .values()
            .filter_map(|saved| Some((saved.server.as_ref()?, &saved.access)));
        let mut servers: Vec<_> = servers
            .filter(|(member, _)| !member.api.is_empty())
            .collect();

        // A server that is being added has the highest id, and cannot answer yet.
        servers.sort_by_key(|(member, _)| member.id);
        servers
    }

    /// The clusters of these contexts; without contexts, all saved ones, or else that of the
    /// current context.
    pub(crate) async fn select(
        &self,
        contexts: &[String],
        namespace: Option<&str>,
    ) -> Result<Vec<Cluster>, Failure> {
        let mut selected = Vec::new();
        for context in contexts {
            selected.push(self.open(Some(context), namespace).await?);
        }

        if contexts.is_empty() {
            for saved in self.clusters.values() {
                saved.access.authenticate().await;
                selected.push(saved.access.clone());
            }
        }

        if selected.is_empty() {
            selected.push(self.open(None, namespace).await?);
        }

        Ok(selected)
    }

    /// The cluster of a context, after the user has signed in to it.
    pub(crate) async fn open(
        &self,
        context: Option<&str>,
        namespace: Option<&str>,
    ) -> Result<Cluster, Failure> {
        authenticate(context).await;
        Cluster::open(context, self.system_namespace(namespace)).await
    }

    /// The given namespace, or else the namespace of the saved clusters.
    pub(crate) fn system_namespace<'a>(&'a self, given: Option<&'a str>) -> &'a str {
        let saved = self.clusters.values().next();
        let saved = saved.map(|it| it.access.namespace.as_str());
        given.or(saved).unwrap_or("isthmus-system")
    }
}

/// Flushes the directories above `path`, so that a new file survives a power failure. Skips those
/// that cannot be opened or flushed.
pub(crate) fn sync_parents(path: &Path) {
    let Ok(path) = path.canonicalize() else {
        return;
    };
    for directory in path.ancestors().skip(1) {
        let _ = File::open(directory).and_then(|open| open.sync_all());
    }
}

fn unusable(path: &Path, error: &dyn std::error::Error) -> Failure {
    Failure::new(
        Kind::Usage,
        format!("cannot use {}: {error}", path.display()),
    )
    .hint("correct the file, or select another directory with --home")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn homes_of_releases_0_2_and_0_3_keep_their_clusters_and_servers() {
        let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/installations");

        for release in ["0.2", "0.3"] {
            let saved = Home(recorded.join(release)).load().unwrap();
            let servers = saved.servers().into_iter();
            let servers = Vec::from_iter(servers.map(|(it, cluster)| (it.id, &*cluster.context)));

            assert_eq!(servers, [(1, "kind-east"), (2, "kind-west")], "{release}");
            assert_eq!(saved.name, "lab");
            assert_eq!(saved.system_namespace(None), "isthmus-system");
            assert_eq!(saved.values["image"]["tag"], "kind");
        }
    }
}
