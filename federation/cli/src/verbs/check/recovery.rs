//! Finds today what would make `isthmus recover` fail after the loss of the servers.

use std::time::Duration;

use federation_model::ClusterId;
use futures::future::join_all;
use serde::Serialize;
use tokio::time::timeout;

use crate::arguments::ConnectionArgs;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::setup::sealed_ca::{self, ClustersetCa};
use crate::survivors::AgentSource;
use crate::verbs::ca;

/// An API server that is down must not delay the check for long.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Why a recovery with the recovery key would fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RecoveryRisk {
    /// The name of the cluster, or its context.
    pub cluster: String,
    pub cause: String,
}

impl RecoveryRisk {
    pub(super) fn to_text(&self) -> String {
        let Self { cluster, cause } = self;
        crate::manual::with_links(format!(
            "Note: a recovery in {cluster} would fail, because {cause}\n    \
             next: prepare the cluster as in docs/operations/gitops.md#prepare-for-a-recovery\n"
        ))
    }
}

/// The clusters whose agents report that the Secret is missing.
pub(super) fn without_secret(catalog: &CatalogView) -> Vec<RecoveryRisk> {
    let risk = |cluster: &ClusterId| RecoveryRisk {
        cluster: cluster.to_string(),
        cause: format!("it has no Secret {}", sealed_ca::SECRET),
    };

    let reports = catalog.diagnostics.iter();
    let lacking = reports.filter(|(_, report)| report.lacks_recovery_secret);
    lacking.map(|(cluster, _)| risk(cluster)).collect()
}

/// Decrypts the Secret of each known context, if `--home` has the recovery key.
pub async fn verify_secrets(connection: &ConnectionArgs, client: &Client) -> Vec<RecoveryRisk> {
    let home = Home::new(connection);
    let Ok(trusted) = ca::read(&client.certificate.folder.join("ca.pem")) else {
        return Vec::new();
    };
    if !sealed_ca::key_file(&home).exists() {
        return Vec::new();
    }

    let sources = AgentSource::all(connection, None).await.unwrap_or_default();
    let checks = sources.iter().filter_map(|source| match source {
        AgentSource::Cluster(cluster) => Some(verify_secret(&home, cluster, &trusted)),
        AgentSource::Address(_) => None,
    });
    join_all(checks).await.into_iter().flatten().collect()
}

/// `None` also if the Secret cannot be read, as for a user without that permission.
async fn verify_secret(home: &Home, cluster: &Cluster, trusted: &str) -> Option<RecoveryRisk> {
    let read = cluster.secret_file(sealed_ca::SECRET, sealed_ca::SECRET_FILE);
    let sealed = timeout(TIMEOUT, read).await.ok()?.ok()??;

    let cause = match ClustersetCa::unseal(&sealed, &sealed_ca::key_file(home)) {
        Ok(ca) if trusted.contains(ca.certificate.trim()) => return None,
        Ok(_) => format!("its Secret {} has an earlier CA", sealed_ca::SECRET),
        Err(failure) => failure.cause().to_owned(),
    };
    Some(RecoveryRisk {
        cluster: cluster.context.clone(),
        cause,
    })
}
