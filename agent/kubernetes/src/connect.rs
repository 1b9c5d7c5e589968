//! Creates the client for the API server, from a kubeconfig or from the pod's service account.
//!
//! Creating a client sends no request, so that an agent can start from its snapshot while the API
//! server is down. [`probe`] checks whether it responds.

mod error;
mod transport;

use std::path::{Path, PathBuf};
use std::time::Duration;

use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};

pub use error::ApiServerError;

/// The directory with the pod's token and the API server's CA certificate.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Timeout for a connection. The API server is in the same cluster, so a retry is better than a
/// longer wait.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Stands for no proxy in a kubeconfig. Without a `proxy-url`, kube reads `HTTPS_PROXY`, which is
/// meant for other clusters.
const NO_PROXY_URL: &str = "http://direct.invalid/";

/// Where to find the API server. By default, the local cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientOptions {
    /// Path of a kubeconfig. Relative paths in it are relative to its directory.
    pub kubeconfig: Option<PathBuf>,
    /// A context of the kubeconfig. Default: the current one.
    pub context: Option<String>,
}

/// Why no client could be created. The messages contain no secrets.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The kubeconfig is invalid.
    #[error(
        "cannot use the kubeconfig {}; check it with `kubectl --kubeconfig {} config view`",
        path.display(), path.display()
    )]
    Kubeconfig {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: KubeconfigError,
    },
    /// The file is not a kubeconfig. The parser's error is left out, because it quotes the file
    /// with its tokens.
    #[error("{} is not a kubeconfig; `kubectl --kubeconfig {} config view` shows the error", path.display(), path.display())]
    NotAKubeconfig {
        /// The file.
        path: PathBuf,
    },
    /// The credentials of the kubeconfig's user are not available. The output of a credential
    /// plugin is left out, because it may contain the credentials.
    #[error(
        "cannot get the credentials of the kubeconfig: its token file or credential plugin fails; \
         try `kubectl auth whoami` with the same kubeconfig"
    )]
    Credentials,
    /// A context without a kubeconfig.
    #[error(
        "context {context:?} is set without a kubeconfig; set source.kubernetes.kubeconfig as well"
    )]
    ContextAlone { context: String },
    /// There is neither a kubeconfig nor a service account.
    #[error(
        "not in a Kubernetes pod: {SERVICE_ACCOUNT} or KUBERNETES_SERVICE_HOST is missing; \
         set source.kubernetes.kubeconfig, or mount the service account's token"
    )]
    NotInCluster(#[source] kube::config::InClusterError),
    /// The CA certificate, client certificate or key is invalid.
    #[error("invalid CA certificate, client certificate or key for the API server")]
    Tls(#[source] kube::Error),
}

/// Creates a client without rate limit and retries. Token files and the pod's CA certificate are
/// read again every minute. If the process has no default rustls provider, it installs aws-lc-rs.
///
/// # Errors
/// If the kubeconfig or the pod's service account cannot be used.
pub async fn connect(options: &ClientOptions) -> Result<Client, ConnectError> {
    let config = match (&options.kubeconfig, &options.context) {
        (Some(path), context) => from_file(path, context.clone()).await?,
        (None, Some(context)) => {
            return Err(ConnectError::ContextAlone {
                context: context.clone(),
            });
        }
        (None, None) => Config::incluster().map_err(ConnectError::NotInCluster)?,
    };

    transport::client(config).map_err(|error| match error {
        kube::Error::Auth(_) => ConnectError::Credentials,
        other => ConnectError::Tls(other),
    })
}

async fn from_file(path: &Path, context: Option<String>) -> Result<Config, ConnectError> {
    let error = |source| match source {
        KubeconfigError::Parse(_) => ConnectError::NotAKubeconfig {
            path: path.to_owned(),
        },
        source => ConnectError::Kubeconfig {
            path: path.to_owned(),
            source,
        },
    };

    let mut kubeconfig = Kubeconfig::read_from(path).map_err(error)?;
    for cluster in kubeconfig
        .clusters
        .iter_mut()
        .filter_map(|named| named.cluster.as_mut())
    {
        if cluster.proxy_url.as_deref().is_none_or(str::is_empty) {
            cluster.proxy_url = Some(NO_PROXY_URL.to_owned());
        }
    }

    let options = KubeConfigOptions {
        context,
        ..KubeConfigOptions::default()
    };
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options)
        .await
        .map_err(error)?;
    config.proxy_url.take_if(|url| *url == NO_PROXY_URL);
    Ok(config)
}

/// Returns the version of the API server.
///
/// # Errors
/// If the API server does not respond or rejects the request.
pub async fn probe(client: &Client) -> Result<String, ApiServerError> {
    match tokio::time::timeout(2 * CONNECT_TIMEOUT, client.apiserver_version()).await {
        Ok(Ok(version)) => Ok(version.git_version),
        Ok(Err(error)) => Err(ApiServerError::from_kube(&error)),
        Err(_) => Err(ApiServerError::Unreachable {
            detail: "the request timed out".to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests;
