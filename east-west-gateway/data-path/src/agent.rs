//! Connects to the agent: over a local socket, or over TLS with a service-account token.
//!
//! The CA file (usually from a ConfigMap) and the token file are read again for each connection,
//! because the kubelet replaces them.

mod address;
mod token;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::machine::AGENT_NAME;
use federation_kit::files::{self, FileError};
use federation_kit::grpc::{ChannelTimeouts, LocalAddr, connect_local, connect_tls_with};
use federation_model::Bundle;
use federation_model::trust_domain::TrustDomain;
use federation_trust::authorize::AllowOnly;
use federation_trust::bundle_set::{bundle_from_pem, domain_in_pem};
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{BundleSet, SharedBundles, TrustError, infra};
use rustls_pki_types::ServerName;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

pub use self::address::{AgentAddress, HttpsAddress, InvalidAgentAddress};
pub use self::token::TokenInterceptor;

/// Maximum size of the CA file, in bytes.
const MAX_CA_BYTES: u64 = 1024 * 1024;
/// Interval for checking the CA file during a session, so that a removed CA is no longer trusted.
const CA_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A channel to the agent, with the token in each call.
pub type AgentChannel = InterceptedService<Channel, TokenInterceptor>;

/// Why the proxy cannot connect to the agent.
#[derive(Debug, thiserror::Error)]
pub enum AgentConnectionError {
    /// The CA file does not exist yet.
    #[error("waiting for the agent's CA: {} does not exist yet (the agent creates it at startup)", .0.display())]
    MissingCaFile(PathBuf),
    /// The CA file cannot be read.
    #[error("cannot read the agent's CA")]
    UnreadableCaFile(#[source] FileError),
    /// The CA file is not valid PEM, or contains no certificate.
    #[error("the agent's CA file {} is invalid", path.display())]
    InvalidCaFile {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: TrustError,
    },
    /// Neither the configuration nor the CA file names the trust domain.
    #[error("{} does not name a trust domain: set trust_domain in the configuration", .0.display())]
    UnknownTrustDomain(PathBuf),
    /// The CA file contains no valid CA of the trust domain.
    #[error("{} contains no CA of {domain}: {reason}", path.display())]
    NoCaForDomain {
        /// The file.
        path: PathBuf,
        /// The trust domain.
        domain: TrustDomain,
        /// The problem with the first certificate.
        reason: String,
    },
    /// The TLS configuration is invalid.
    #[error("cannot set up TLS")]
    Setup(#[source] TrustError),
}

/// How the agent is reached.
#[derive(Debug, Clone)]
pub enum AgentEndpoint {
    /// Over a local socket.
    Local(LocalAddr),
    /// Over TLS.
    Tls(Arc<TlsEndpoint>),
}

/// Parameters of a TLS connection to the agent.
#[derive(Debug)]
pub struct TlsEndpoint {
    authority: String,
    server_name: ServerName<'static>,
    ca: PathBuf,
    domain: Option<TrustDomain>,
    token: PathBuf,
    timeouts: ChannelTimeouts,
}

/// A connection to the agent. It is established by the first call.
#[derive(Debug)]
pub struct AgentConnection {
    /// For gRPC clients.
    pub channel: AgentChannel,
    /// The CA file content that this connection trusts.
    ca: Option<(Arc<TlsEndpoint>, Vec<u8>)>,
}

impl AgentEndpoint {
    /// The files apply only to TLS. Without `domain`, the CA file must name the trust domain.
    pub fn new(
        address: &AgentAddress,
        ca: &Path,
        token: &Path,
        domain: Option<&TrustDomain>,
    ) -> Self {
        match address {
            AgentAddress::Local(address) => Self::Local(address.clone()),
            AgentAddress::Https(address) => Self::Tls(Arc::new(TlsEndpoint {
                authority: address.authority(),
                server_name: address.host.clone(),
                ca: ca.to_owned(),
                domain: domain.cloned(),
                token: token.to_owned(),
                timeouts: ChannelTimeouts::default(),
            })),
        }
    }

    /// For a virtual machine. `gateway` is `host:port` of an east-west gateway.
    pub fn behind_gateway(gateway: &str, ca: PathBuf, token: PathBuf) -> Option<Self> {
        Some(Self::Tls(
            TlsEndpoint {
                authority: gateway.to_owned(),
                server_name: AGENT_NAME.try_into().ok()?,
                ca,
                domain: None,
                token,
                timeouts: ChannelTimeouts::LONG_LINK,
            }
            .into(),
        ))
    }

    /// Prepares a connection. `own` is the bundle of the cluster's own trust domain from the last
    /// configuration.
    pub async fn open(&self, own: Option<Bundle>) -> Result<AgentConnection, AgentConnectionError> {
        match self {
            Self::Local(address) => Ok(AgentConnection {
                channel: InterceptedService::new(connect_local(address), TokenInterceptor::none()),
                ca: None,
            }),
            Self::Tls(endpoint) => {
                let pem = endpoint.read_ca().await?;
                let channel = endpoint.channel(&pem, own)?;
                let channel = InterceptedService::new(
                    channel,
                    TokenInterceptor::file(endpoint.token.clone()),
                );

                Ok(AgentConnection {
                    channel,
                    ca: Some((Arc::clone(endpoint), pem)),
                })
            }
        }
    }
}

impl AgentConnection {
    /// Waits until the CA file contains other certificates. A missing or unreadable file is
    /// ignored.
    pub fn ca_replaced(&self) -> impl Future<Output = ()> + use<> {
        let ca = self.ca.clone();
        async move {
            let Some((endpoint, trusted)) = ca else {
                return std::future::pending().await;
            };

            loop {
                tokio::time::sleep(CA_CHECK_INTERVAL).await;
                match endpoint.read_ca().await {
                    Ok(pem) if pem != trusted => return,
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!(error = %federation_kit::exit::chain(&error), "cannot check the agent's CA file");
                    }
                }
            }
        }
    }
}

impl TlsEndpoint {
    async fn read_ca(&self) -> Result<Vec<u8>, AgentConnectionError> {
        let path = self.ca.clone();
        let read =
            tokio::task::spawn_blocking(move || files::read_bounded(&path, MAX_CA_BYTES)).await;
        match read {
            Ok(Ok(pem)) => Ok(pem),
            Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => {
                Err(AgentConnectionError::MissingCaFile(self.ca.clone()))
            }
            Ok(Err(error)) => Err(AgentConnectionError::UnreadableCaFile(error)),
            // The process ends.
            Err(_cancelled) => Err(AgentConnectionError::MissingCaFile(self.ca.clone())),
        }
    }

    fn channel(&self, pem: &[u8], own: Option<Bundle>) -> Result<Channel, AgentConnectionError> {
        let invalid = |source| AgentConnectionError::InvalidCaFile {
            path: self.ca.clone(),
            source,
        };
        let pem = String::from_utf8_lossy(pem);
        let domain_in_file = domain_in_pem(&pem).map_err(invalid)?;

        let domain = self
            .domain
            .clone()
            .or(domain_in_file)
            .ok_or_else(|| AgentConnectionError::UnknownTrustDomain(self.ca.clone()))?;

        let bundle = bundle_from_pem(&domain, &pem).map_err(invalid)?;
        let (mut bundles, problems) = BundleSet::from_bundles([&bundle]);
        if bundles.get(&domain).is_none_or(<[_]>::is_empty) {
            let reason = problems.first().map_or_else(
                || "the file is empty".to_owned(),
                |(_, reason)| reason.to_string(),
            );

            return Err(AgentConnectionError::NoCaForDomain {
                path: self.ca.clone(),
                domain,
                reason,
            });
        }

        // A rotation reaches the configuration before the CA file. The bundle of the configuration
        // is only used if it knows all CAs in the file, so that replacing the file takes effect.
        if let Some(own) = own.filter(|own| own.trust_domain == domain) {
            let (from_config, _) = BundleSet::from_bundles([&own]);
            if !from_config.withdraws_trust_of(&bundles) {
                bundles = from_config;
            }
        }

        let server = ServerAuth::Bundles {
            bundles: SharedBundles::new(bundles),
            authorize: Arc::new(AllowOnly(infra::cluster_agent_id(&domain))),
        };

        // The proxy has no certificate yet when it first connects, so the token authenticates it.
        let tls = client_config(ClientTls {
            identity: None,
            server,
            alpn: vec![b"h2".to_vec()],
        });

        let tls = tls.map_err(AgentConnectionError::Setup)?;
        Ok(connect_tls_with(
            self.timeouts,
            &self.authority,
            tls,
            self.server_name.clone(),
        ))
    }
}
