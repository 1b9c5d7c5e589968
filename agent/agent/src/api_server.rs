//! The connection to the API server, and the copy of the agent's identity files in it.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_kubernetes::Client;
use agent_kubernetes::connect::{ClientOptions, connect};
use agent_kubernetes::permissions::IDENTITY_SECRET;
use agent_kubernetes::secrets::{SecretError, SecretStore, Versioned};
use agent_kubernetes::write_errors::WriteErrors;
use federation_kit::backoff::Backoff;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::config::KubernetesConfig;
use crate::storage::DataDir;
use crate::storage::identity_files::{
    IdentityFileStore, IdentityFiles, IdentityStoreError, StoredIdentity,
};

/// Timeout for loading the identity files at start.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// The connection to the API server.
#[derive(Clone)]
pub(crate) struct ApiServer {
    client: Client,
    /// The namespace of the agent.
    namespace: String,
    identity_store: Arc<SecretIdentityStore>,
    pub(crate) write_errors: WriteErrors,
}

impl ApiServer {
    /// Creates the client without sending a request.
    pub(crate) async fn connect(config: &KubernetesConfig) -> Result<Self, Failure> {
        let options = ClientOptions {
            kubeconfig: config.kubeconfig.clone(),
            context: config.context.clone(),
        };
        let client = connect(&options).await.or_exit(Exit::Usage)?;
        let namespace = config.namespace.to_string();
        let store = SecretStore::new(client.clone(), namespace.clone(), IDENTITY_SECRET);
        let identity_store = Arc::new(SecretIdentityStore(store));

        Ok(Self {
            client,
            namespace,
            identity_store,
            write_errors: WriteErrors::default(),
        })
    }

    pub(crate) fn client(&self) -> Client {
        self.client.clone()
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// A Secret in the namespace of the agent.
    pub(crate) fn secret(&self, name: &str) -> SecretStore {
        SecretStore::new(self.client(), &self.namespace, name)
    }

    pub(crate) fn identity_store(&self) -> Arc<dyn IdentityFileStore> {
        Arc::clone(&self.identity_store) as Arc<dyn IdentityFileStore>
    }

    /// Loads the identity files of the previous pod.
    ///
    /// If they cannot be loaded, the agent continues with the files in its data directory. With an
    /// empty directory it retries, because clusters would not trust a new CA. Without permission it
    /// does not retry.
    pub(crate) async fn load_identity(&self, data_dir: &Path) -> StoredIdentity {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
        loop {
            let problem = match tokio::time::timeout(LOAD_TIMEOUT, self.identity_store.load()).await
            {
                Ok(Ok(copy)) => return StoredIdentity::Known(copy.version.map(|_| copy.entries)),
                Ok(Err(error @ IdentityStoreError::Denied(_))) => {
                    tracing::error!(error = %chain(&error), "starting without the identity files of the previous pod");
                    return StoredIdentity::Unknown;
                }
                Ok(Err(error)) => chain(&error).to_string(),
                Err(_) => format!("no response within {} s", LOAD_TIMEOUT.as_secs()),
            };

            if DataDir::is_used(data_dir) {
                tracing::warn!(
                    problem,
                    "cannot load the agent's identity files; using those in the data directory"
                );
                return StoredIdentity::Unknown;
            }

            tracing::error!(
                problem,
                "cannot load the identity files of the previous pod and the data directory is empty, retrying"
            );
            backoff.wait().await;
        }
    }
}

impl fmt::Debug for ApiServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApiServer")
            .field("namespace", &self.namespace)
            .finish_non_exhaustive()
    }
}

/// Stores the identity files in a Secret, one key for each file.
#[derive(Debug)]
struct SecretIdentityStore(SecretStore);

impl IdentityFileStore for SecretIdentityStore {
    fn load(&self) -> BoxFuture<'_, Result<Versioned, IdentityStoreError>> {
        async { self.0.load_versioned().await.map_err(to_store_error) }.boxed()
    }

    fn replace<'a>(
        &'a self,
        read: &'a Versioned,
        files: &'a IdentityFiles,
    ) -> BoxFuture<'a, Result<(), IdentityStoreError>> {
        async { self.0.replace(read, files).await.map_err(to_store_error) }.boxed()
    }
}

fn to_store_error(error: SecretError) -> IdentityStoreError {
    match &error {
        SecretError::Refused {
            status: 401 | 403, ..
        } => IdentityStoreError::Denied(Box::new(error)),
        SecretError::Refused { status: 409, .. } => IdentityStoreError::Conflict,
        _ => IdentityStoreError::Failed(Box::new(error)),
    }
}
