//! Joins the federation with a token: at the first start, and whenever the token file contains a
//! new token.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use federation_client::{ClientError, JoinedCluster, Servers, Timing, join, join_as_owner};
use federation_kit::backoff::Backoff;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, chain};
use federation_kit::files::{self, FileError};
use federation_trust::pem::decode_text;
use federation_trust::{
    BundleSet, JoinTokenText, PrivateKey, SharedBundles, SharedIdentity, TrustError,
};

use super::Membership;
use super::membership::MembershipError;
use crate::config::Config;
use crate::storage::data_dir::{DataDir, DataDirError, read_if_present};

/// The key of a pending join. It is kept until the agent has joined: if the response was lost, the
/// same key can use the same token again.
const KEY_FILE: &str = "join.key";
/// The hash of the last used token, hex. If the token file contains another token, the agent joins
/// again, for example after its certificate expired or its cluster was removed.
const USED_TOKEN_FILE: &str = "join.used";
/// How often a running agent looks for a new token.
const TOKEN_POLL: Duration = Duration::from_secs(5);
/// Maximum size of a token file, in bytes.
const MAX_TOKEN_BYTES: u64 = 4 * 1024;

/// The agent cannot join the federation.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No token is configured.
    #[error(
        "this agent has not joined yet and join.token_file is not set; create a token with `isthmus token create`"
    )]
    NoToken,
    /// The token file cannot be read.
    #[error("join token")]
    TokenFile(#[source] FileError),
    /// The file does not contain a valid token.
    #[error("{} does not hold a join token", path.display())]
    InvalidToken {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: federation_trust::join_token::InvalidJoinToken,
    },
    /// The token belongs to another cluster.
    #[error("{} holds a token for cluster {token}, and this is the agent of {cluster}", path.display())]
    OtherCluster {
        /// The file.
        path: PathBuf,
        /// The cluster of the token.
        token: String,
        /// The cluster of this agent.
        cluster: String,
    },
    /// The servers belong to another clusterset.
    #[error("the servers belong to clusterset {found}, but the configuration names {expected}")]
    OtherClusterset {
        /// The clusterset of the servers.
        found: String,
        /// The configured clusterset.
        expected: String,
    },
    /// The servers rejected the request.
    #[error("the servers rejected the join request")]
    Rejected(#[source] ClientError),
    /// The key cannot be created or read.
    #[error("cannot use the key for joining the federation")]
    Key(#[source] TrustError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Disk(#[from] DataDirError),
    /// The stored membership cannot be used.
    #[error(transparent)]
    Membership(#[from] MembershipError),
}

impl JoinError {
    /// Whether a new token can resolve the error while the agent runs.
    pub fn needs_token(&self) -> bool {
        match self {
            Self::NoToken
            | Self::TokenFile(_)
            | Self::InvalidToken { .. }
            | Self::OtherCluster { .. }
            | Self::Rejected(_) => true,
            Self::OtherClusterset { .. } | Self::Key(_) | Self::Disk(_) | Self::Membership(_) => {
                false
            }
        }
    }
}

impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Self {
        let exit = match &error {
            JoinError::NoToken
            | JoinError::TokenFile(_)
            | JoinError::InvalidToken { .. }
            | JoinError::OtherCluster { .. }
            | JoinError::OtherClusterset { .. } => Exit::Usage,
            JoinError::Rejected(_) => Exit::Unavailable,
            JoinError::Key(_) | JoinError::Disk(_) | JoinError::Membership(_) => Exit::Io,
        };

        Self::new(exit, error)
    }
}

/// Creates the key for joining, so that it can be copied before it is used. Returns whether the
/// agent must join. Blocking.
///
/// # Errors
/// If the data directory cannot be read or written.
pub fn prepare(data: &DataDir, config: &Config) -> Result<bool, JoinError> {
    match stored_membership(data, config)? {
        Some(_) if new_token(data, config).is_none() => Ok(false),
        _ => join_key(data).map(|_| true),
    }
}

/// The stored membership. Its certificate may have expired. Blocking.
///
/// # Errors
/// If the file is unreadable or invalid.
pub fn stored_membership(data: &DataDir, config: &Config) -> Result<Option<Membership>, JoinError> {
    Ok(Membership::load(data, &config.clusterset, &config.cluster)?)
}

/// The token in the token file, if it was not used before.
fn new_token(data: &DataDir, config: &Config) -> Option<JoinTokenText> {
    let token = read_token(config.token_file.as_ref()?, config).ok()?;
    if is_used(data, &token)? {
        return None;
    }

    Some(token)
}

/// `None` if the last used token is unknown.
fn is_used(data: &DataDir, token: &JoinTokenText) -> Option<bool> {
    let used = files::read_bounded(&data.file(USED_TOKEN_FILE), MAX_TOKEN_BYTES).ok()?;
    Some(used == hash(token).as_bytes())
}

fn hash(token: &JoinTokenText) -> String {
    token
        .secret_hash()
        .0
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Returns the stored membership if there is no new token. Otherwise joins, and
/// retries until a server responds.
///
/// # Errors
/// If the agent cannot join without action by an operator.
pub async fn ensure_member(data: &DataDir, config: &Config) -> Result<Membership, JoinError> {
    if let Some(membership) = stored_membership(data, config)? {
        let Some(token) = new_token(data, config) else {
            return Ok(membership);
        };

        // One attempt is enough, because `follow_new_tokens` repeats it.
        return match join_again(data, config, &token).await {
            Err(JoinError::Rejected(error)) => {
                let error = error.chain();
                tracing::warn!(
                    error,
                    "cannot join with the new token, keeping the present membership"
                );
                Ok(membership)
            }
            joined => joined,
        };
    }

    let path = config.token_file.as_ref().ok_or(JoinError::NoToken)?;
    let token = read_token(path, config)?;
    let joined = join_with_retries(&servers(config), &token, &join_key(data)?).await?;
    store_joined(data, config, &token, joined)
}

/// The servers, with the proxy through which the agent reaches them.
pub fn servers(config: &Config) -> Servers {
    config
        .servers
        .clone()
        .with_proxy(config.connectivity.http_proxy.clone())
}

/// One attempt to join with another token.
async fn join_again(
    data: &DataDir,
    config: &Config,
    token: &JoinTokenText,
) -> Result<Membership, JoinError> {
    // It proves that this agent owns the cluster.
    let previous = stored_membership(data, config)?.map(|membership| membership.identity);
    let joined = join_as_owner(
        &servers(config),
        token,
        &join_key(data)?,
        previous.as_ref(),
        &Timing::default(),
    )
    .await;

    store_joined(data, config, token, joined.map_err(JoinError::Rejected)?)
}

/// Joins again whenever the token file contains a new token: an operator has removed the cluster
/// and wants it back, or the certificate has expired. The client uses the new identity and CAs for
/// its next connection.
pub async fn follow_new_tokens(
    data: Arc<DataDir>,
    config: Arc<Config>,
    identity: SharedIdentity,
    bundles: SharedBundles,
    drain: DrainWatcher,
) {
    let mut refused = None;
    loop {
        tokio::select! {
            () = tokio::time::sleep(TOKEN_POLL) => {}
            () = drain.wait() => return,
        }

        let new = new_token(&data, &config).filter(|token| refused != Some(token.secret_hash()));
        let Some(token) = new else { continue };
        match join_again(&data, &config, &token).await {
            Ok(membership) => {
                bundles.set(BundleSet::of_clusterset(&membership.bundle));
                identity.set(membership.identity);
            }
            Err(error) => {
                tracing::warn!(error = %chain(&error), "cannot join with the new token");
                if !matches!(&error, JoinError::Rejected(error) if !error.is_final()) {
                    refused = Some(token.secret_hash());
                }
            }
        }
    }
}

fn store_joined(
    data: &DataDir,
    config: &Config,
    token: &JoinTokenText,
    joined: JoinedCluster,
) -> Result<Membership, JoinError> {
    if joined.clusterset != config.clusterset {
        let found = joined.clusterset.to_string();
        let expected = config.clusterset.to_string();
        return Err(JoinError::OtherClusterset { found, expected });
    }

    let membership = Membership::from(joined);
    membership.save(data)?;
    let used = data.file(USED_TOKEN_FILE);
    files::write_atomic(&used, hash(token).as_bytes(), 0o600).map_err(DataDirError::File)?;

    // The membership contains the key. A remaining key file is harmless, because the token is used
    // up.
    let _ = std::fs::remove_file(data.file(KEY_FILE));
    data.identity_changed();
    tracing::info!(id = %membership.identity.id(), "joined the federation");
    Ok(membership)
}

async fn join_with_retries(
    servers: &Servers,
    token: &JoinTokenText,
    key: &PrivateKey,
) -> Result<JoinedCluster, JoinError> {
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
    loop {
        match join(servers, token, key, &Timing::default()).await {
            Ok(joined) => return Ok(joined),
            Err(error) if error.is_final() => return Err(JoinError::Rejected(error)),
            Err(error) => {
                tracing::warn!(
                    error = error.chain(),
                    "cannot join the federation, retrying"
                );
                backoff.wait().await;
            }
        }
    }
}

/// Checks that the configured file contains a token for this cluster.
///
/// # Errors
/// If there is no such token.
pub fn check_token(config: &Config) -> Result<(), JoinError> {
    let path = config.token_file.as_ref().ok_or(JoinError::NoToken)?;
    read_token(path, config).map(drop)
}

fn read_token(path: &Path, config: &Config) -> Result<JoinTokenText, JoinError> {
    let bytes = files::read_bounded(path, MAX_TOKEN_BYTES).map_err(JoinError::TokenFile)?;
    let text = decode_text(&bytes).unwrap_or_default();
    let token: JoinTokenText = text.parse().map_err(|source| JoinError::InvalidToken {
        path: path.to_owned(),
        source,
    })?;
    if token.cluster() == &config.cluster {
        return Ok(token);
    }

    let token = token.cluster().to_string();
    let cluster = config.cluster.to_string();
    Err(JoinError::OtherCluster {
        path: path.to_owned(),
        token,
        cluster,
    })
}

/// Reads the key of the pending join, or creates it.
fn join_key(data: &DataDir) -> Result<PrivateKey, JoinError> {
    let path = data.file(KEY_FILE);
    if let Some(pem) = read_if_present(&path).map_err(DataDirError::File)? {
        return PrivateKey::from_pem(&String::from_utf8_lossy(&pem)).map_err(JoinError::Key);
    }
    let key = PrivateKey::generate().map_err(JoinError::Key)?;
    files::write_atomic(&path, key.to_pem().as_bytes(), 0o600).map_err(DataDirError::File)?;
    data.identity_changed();
    Ok(key)
}
