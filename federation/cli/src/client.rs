//! Calls the federation servers and turns errors into failures with a next step.

pub(crate) mod certificate;
mod failover;

pub(crate) use self::failover::invalid_response;

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use federation_api::federation::StatusResponse;
use federation_client::admin_streams::StreamError;
use federation_client::{AdminClient, ClientError, OutdatedCatalog, Servers, Timing};
use federation_model::ClusterId;
use federation_model::release::{UPGRADE_FIRST, is_too_old};
use federation_trust::authorize::FederationServers;
use federation_trust::bundle_set::bundle_from_pem;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{BundleSet, Identity, SharedBundles, SharedIdentity};
use futures::future::join_all;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;
use zeroize::Zeroizing;

use crate::arguments::ConnectionArgs;
use crate::catalog::CatalogView;
use crate::diagnose::{self, OperatorCertificate};
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::{Cluster, ForwardedPort};
use crate::output::{format_age, note};
use crate::saved_login::{self, SavedLogin};

/// The pod of the federation server in a cluster.
pub(crate) const SERVER_POD: &str = "isthmus-server-0";
/// The reason of a failure if this machine knows no server.
pub(crate) const NOT_CONFIGURED: &str = "not_configured";
/// A saved server that accepts no connection within this time is reached through a forwarded port.
const DIRECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits the delay that an unavailable API server adds to each command.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(10);

/// Calls the federation servers with an operator's certificate.
#[derive(Debug, Clone)]
pub struct Client {
    /// The gRPC client. Pass its calls to [`Client::call`] or [`Client::stream`].
    pub admin: AdminClient,
    /// The TLS settings of `admin`, used to find out why a connection failed.
    pub(crate) tls: Arc<ClientConfig>,
    pub(crate) certificate: OperatorCertificate,
    /// The forwarded ports that `admin` uses.
    tunnels: Vec<Arc<ForwardedPort>>,
    /// The cluster of each server in `--home`, by its address.
    pub(crate) saved_servers: BTreeMap<String, ClusterId>,
    /// Whether the operator has been told that the data is old.
    has_warned: Arc<AtomicBool>,
}

impl Client {
    /// Uses the servers and the certificate of the arguments, or else those that `login` or
    /// `install` has saved. A server of `install` that this machine cannot reach is reached through
    /// the API server of its cluster.
    pub async fn connect(connection: &ConnectionArgs) -> Result<Self, Failure> {
        if !connection.servers.is_empty() && connection.identity.is_some() {
            return Self::new(&connection.servers, connection.identity.as_ref());
        }

        let home = Home::new(connection);
        let clusterset = home.load()?;
        let saved = clusterset.servers();
        let login = SavedLogin::find(&home);
        let identity = connection
            .identity
            .clone()
            .or_else(|| Some(login.as_ref()?.directory.clone()))
            .or_else(|| (!saved.is_empty()).then(|| home.ca().join("admin")));

        if !connection.servers.is_empty() {
            return Self::new(&connection.servers, identity.as_ref());
        }

        if let Some(login) = login
            && saved.is_empty()
        {
            let mut client = Self::new(&login.servers, identity.as_ref())?;
            client.open_tunnels(login.tunnels.iter().collect()).await;
            return Ok(client);
        }

        let servers: Vec<String> = saved.iter().map(|(member, _)| member.api.clone()).collect();
        let mut client = Self::new(&servers, identity.as_ref())?;
        for (name, cluster) in &clusterset.clusters {
            client.saved_servers.extend(
                cluster
                    .server
                    .iter()
                    .map(|own| (own.api.clone(), name.clone())),
            );
        }

        let clusters = saved
            .iter()
            .map(|(member, cluster)| (&member.api, *cluster));
        client.open_tunnels(clusters.collect()).await;
        Ok(client)
    }

    /// Forwards a port for each server that accepts no direct connection.
    async fn open_tunnels(&mut self, servers: Vec<(&String, &Cluster)>) {
        let tunnels = servers
            .iter()
            .map(|(address, cluster)| tunnel(address, cluster));
        let tunnels = join_all(tunnels).await;

        for ((address, _), tunnel) in servers.into_iter().zip(tunnels) {
            if let Some(tunnel) = tunnel {
                self.admin
                    .add_tunnel(address.clone(), tunnel.address.clone());
                self.tunnels.push(Arc::new(tunnel));
            }
        }
    }

    /// Reads the operator's certificate. Connects on the first call only.
    fn new(servers: &[String], identity: Option<&PathBuf>) -> Result<Self, Failure> {
        if servers.is_empty() {
            return Err(Failure::new(Kind::Usage, "no federation servers are configured").hint(
                "run isthmus login, use --servers HOST:PORT,... or set ISTHMUS_SERVERS; to create a clusterset: isthmus install",
).with_reason(NOT_CONFIGURED));
        }

        let Some(dir) = identity else {
            return Err(
                Failure::new(Kind::Usage, "no operator certificate is configured").hint(
                    "use --identity DIR with cert.pem, key.pem and ca.pem, or set ISTHMUS_IDENTITY",
                ),
            );
        };

        let unusable = |files: &str, error: &dyn Error| {
            Failure::new(Kind::Usage, format!("invalid {files} in {}: {}", dir.display(), error_chain(error)))
                .hint("use an operator certificate that was issued for this clusterset (isthmus ca admin)")
        };

        let identity = Identity::from_pem(&read(dir, "cert.pem")?, &read(dir, "key.pem")?)
            .map_err(|error| unusable("cert.pem or key.pem", &error))?;
        let identity = if saved_login::is_login(&identity) {
            saved_login::check_not_expired(&identity)?;
            identity
        } else {
            certificate::renewed(dir, identity)
        };
        let bundle = bundle_from_pem(identity.id().trust_domain(), &read(dir, "ca.pem")?)
            .map_err(|error| unusable("ca.pem", &error))?;
        let certificate = OperatorCertificate {
            folder: dir.clone(),
            identity: identity.clone(),
        };

        let servers = Servers::new(servers.to_vec()).map_err(|error| {
            Failure::new(Kind::Usage, format!("invalid --servers: {error}"))
                .hint("use --servers HOST:PORT,HOST:PORT")
        })?;
        let bundles = BundleSet::of_clusterset(&bundle);

        let tls = client_config(ClientTls {
            identity: Some(SharedIdentity::new(identity.clone())),
            server: ServerAuth::Bundles {
                bundles: SharedBundles::new(bundles),
                authorize: Arc::new(FederationServers {
                    clusterset: Some(bundle.trust_domain.clone()),
                }),
            },
            alpn: vec![b"h2".to_vec()],
        })
        .map_err(|error| unusable("cert.pem or key.pem", &error))?;

        let admin = AdminClient::connect(servers, identity, &bundle, Timing::default())
            .map_err(|error| unusable("cert.pem or ca.pem", &error))?;

        Ok(Self {
            admin,
            tls,
            certificate,
            tunnels: Vec::new(),
            saved_servers: BTreeMap::new(),
            has_warned: Arc::default(),
        })
    }

    /// Waits for a call of `admin`. If no server is available, checks whether TLS is the cause.
    pub async fn call<T>(
        &self,
        call: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, Failure> {
        match call.await {
            Ok(response) => {
                self.warn_if_outdated();
                Ok(response)
            }
            Err(error) => Err(self.explain(&error).await),
        }
    }

    /// Same as [`Self::call`], for calls that pass each message to a callback.
    pub async fn stream(
        &self,
        call: impl Future<Output = Result<(), StreamError<Failure>>>,
    ) -> Result<(), Failure> {
        match call.await {
            Ok(()) => {
                self.warn_if_outdated();
                Ok(())
            }
            Err(StreamError::Callback(failure)) => Err(failure),
            Err(StreamError::Client(error)) => Err(self.explain(&error).await),
        }
    }

    /// Reads the status of the first server that responds. Fails if its release is too old.
    pub async fn status(&self) -> Result<StatusResponse, Failure> {
        let status = self.call(self.admin.status()).await?;
        if is_too_old(&status.version) {
            return Err(outdated_servers());
        }
        Ok(status)
    }

    /// Reads the whole catalog, or the part that cluster `visible_to` may see.
    pub async fn catalog(&self, visible_to: Option<&ClusterId>) -> Result<CatalogView, Failure> {
        let catalog = self.call(self.admin.catalog(visible_to)).await?;
        Ok(CatalogView {
            view: catalog.view,
            now: catalog.leader_time,
            failover_inputs: catalog.failover_inputs,
            unhealthy_calls: catalog.unhealthy_calls,
            unregistered_clusters: catalog.unregistered_clusters,
            diagnostics: catalog.diagnostics,
            ..CatalogView::default()
        })
    }

    fn warn_if_outdated(&self) {
        let Some(outdated) = self.admin.outdated_catalog() else {
            return;
        };
        if self.has_warned.swap(true, Ordering::Relaxed) {
            return;
        }

        match outdated {
            OutdatedCatalog::NoQuorum { age_ms } => note(format_args!(
                "warning: the server has no quorum, and its catalog is {} old",
                format_age(age_ms)
            )),
            OutdatedCatalog::DataLost => note(
                "warning: the server has lost its data; run isthmus recover, or restore a backup",
            ),
        }
    }

    async fn explain(&self, error: &ClientError) -> Failure {
        let is_unavailable = matches!(
            error,
            ClientError::Unreachable { .. } | ClientError::Unavailable { .. }
        );

        if is_unavailable && !error.is_unimplemented() {
            let servers = self.admin.servers();
            let tls = Arc::clone(&self.tls);
            let diagnosis =
                tokio::task::spawn_blocking(move || diagnose::tls_error(&servers, &tls)).await;
            if let Ok(Some(error)) = diagnosis {
                return diagnose::tls_failure(&error, &self.certificate);
            }
        }

        client_failure(error)
    }
}

/// Forwards a port to the server of a cluster, unless its address accepts connections.
async fn tunnel(address: &str, cluster: &Cluster) -> Option<ForwardedPort> {
    if accepts_connections(address).await {
        return None;
    }
    timeout(TUNNEL_TIMEOUT, cluster.forward(SERVER_POD, 7400))
        .await
        .ok()?
        .ok()
}

/// `address` is `host:port`.
pub(crate) async fn accepts_connections(address: &str) -> bool {
    matches!(
        timeout(DIRECT_TIMEOUT, TcpStream::connect(address)).await,
        Ok(Ok(_))
    )
}

fn read(dir: &Path, name: &str) -> Result<Zeroizing<String>, Failure> {
    crate::verbs::ca::read(&dir.join(name)).map_err(|failure| {
        failure.hint("--identity needs a directory with cert.pem, key.pem and ca.pem")
    })
}

/// Chooses the exit code and hint for an error of the gRPC client.
pub fn client_failure(error: &ClientError) -> Failure {
    if error.is_unimplemented() {
        return outdated_servers();
    }

    let cause = error.chain();
    let failure = match error.refusal() {
        Some(Code::PermissionDenied) if error.reason() == Some("role_required") => Failure::new(Kind::NotAuthorized, cause)
            .hint("ask for the role, and log in again: isthmus login"),
        Some(Code::Unauthenticated | Code::PermissionDenied) => Failure::new(Kind::NotAuthorized, cause)
            .hint("use an operator certificate, with a SPIFFE ID like spiffe://<clusterset>/isthmus/admin/<name>"),
        Some(Code::NotFound) => Failure::new(Kind::NotFound, cause)
            .hint("list existing objects: isthmus services, isthmus clusters, isthmus members"),
        Some(_) => Failure::new(Kind::Refused, cause),
        None => match error {
            ClientError::InvalidResponse { .. } | ClientError::Protocol { .. } => {
                Failure::new(Kind::Refused, cause).hint("compare client and server versions: isthmus version")
            }
            _ => Failure::new(Kind::Unreachable, cause).hint(
                "check --servers, and that a majority of the servers is ready: curl http://SERVER:7402/readyz",
            ),
        },
    };

    match error.reason() {
        Some(reason) => failure.with_reason(reason),
        None => failure,
    }
}

/// A server lacks a call, or reports a version that is too old.
fn outdated_servers() -> Failure {
    Failure::new(
        Kind::Refused,
        "the release of a federation server is too old for this command",
    )
    .hint(UPGRADE_FIRST)
    .with_reason("not_upgraded")
}

/// An error and its causes in one line.
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(&format!(": {cause}"));
        source = cause.source();
    }
    text
}
