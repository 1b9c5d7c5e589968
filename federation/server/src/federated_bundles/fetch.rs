//! Fetches one bundle with either endpoint profile (SPIFFE Federation, section 5.2).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::files::read_bounded;
use federation_model::relationship::InvalidEndpointUrl;
use federation_model::{
    Bundle, EndpointProfile, EndpointUrl, Rejection, Relationship, TrustDomain,
};
use federation_trust::authorize::AllowOnly;
use federation_trust::jwks::{JwksError, MAX_JWKS, from_jwks};
use federation_trust::pem::{read_certificates, text_of_file};
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{BundleSet, SharedBundles, TrustError, provider};
use reqwest::redirect::{Attempt, Policy};
use reqwest::{Client, StatusCode};
use rustls::{ClientConfig, RootCertStore};

/// Timeout of a fetch, including redirects.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of redirects.
const MAX_REDIRECTS: usize = 5;
/// Maximum size of a PEM file in bytes. A system has a few hundred CAs.
const MAX_PEM: u64 = 4 * 1024 * 1024;

/// Fetches bundles.
#[derive(Debug)]
pub struct Fetcher {
    web_roots: Arc<RootCertStore>,
}

/// Why a fetch failed.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The endpoint cannot be authenticated.
    #[error(
        "the endpoint cannot be verified: there is no bundle of its trust domain {0}; federate with {0} first"
    )]
    NoBundle(TrustDomain),
    /// The HTTP client could not be created.
    #[error("no connection can be made")]
    Client(#[source] reqwest::Error),
    /// The TLS configuration could not be created.
    #[error("no connection can be made")]
    Trust(#[source] TrustError),
    /// The endpoint is unreachable, or its certificate is not trusted.
    #[error("the endpoint is unreachable or not trusted")]
    Unreachable(#[source] reqwest::Error),
    /// The endpoint redirects to a forbidden URL, or too often.
    #[error("the endpoint redirects to a URL that is not allowed")]
    Redirected(#[source] reqwest::Error),
    /// The endpoint returned another status than 200.
    #[error("the endpoint returned status {0}")]
    Status(StatusCode),
    /// The response is too large. The rest was not read.
    #[error("the response is larger than {MAX_JWKS} bytes")]
    TooLarge,
    /// The response is not a bundle of this trust domain.
    #[error("the response is not a bundle of this trust domain")]
    NotABundle(#[source] JwksError),
    /// The catalog rejected the bundle, for example because it is older.
    #[error("the bundle was rejected: {0}")]
    Rejected(#[source] Rejection),
    /// The bundle could not be committed.
    #[error("the bundle could not be committed: {0}")]
    NotCommitted(String),
}

impl FetchError {
    /// The reason code, also a metric label.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NoBundle(_) => "no_bundle",
            Self::Client(_) | Self::Trust(_) => "client",
            Self::Unreachable(_) => "unreachable",
            Self::Redirected(_) => "bad_redirect",
            Self::Status(_) => "status",
            Self::TooLarge => "too_large",
            Self::NotABundle(_) => "not_a_bundle",
            Self::Rejected(rejection) => rejection.reason(),
            Self::NotCommitted(_) => "not_committed",
        }
    }
}

impl Fetcher {
    /// Uses the CAs in this PEM file for endpoints with the profile `https_web`, or else the
    /// system's CAs.
    ///
    /// # Errors
    /// If the file cannot be read or has no certificate.
    pub fn new(web_roots: Option<&Path>) -> Result<Self, Failure> {
        let mut roots = RootCertStore::empty();
        match web_roots {
            Some(path) => {
                let text = text_of_file(read_bounded(path, MAX_PEM)?).or_exit(Exit::Usage)?;
                for root in read_certificates(&text).or_exit(Exit::Usage)? {
                    roots.add(root).or_exit(Exit::Usage)?;
                }
            }
            None => {
                let found = rustls_native_certs::load_native_certs();
                for problem in &found.errors {
                    tracing::debug!(%problem, "some CA certificates of the system cannot be read");
                }
                roots.add_parsable_certificates(found.certs);
            }
        }

        Ok(Self {
            web_roots: Arc::new(roots),
        })
    }

    /// Fetches the present bundle of `domain`. `endpoint_bundle` is the latest bundle of the trust
    /// domain of the endpoint's SPIFFE ID, if the relationship names one.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn fetch(
        &self,
        domain: &TrustDomain,
        relationship: &Relationship,
        endpoint_bundle: Option<&Bundle>,
    ) -> Result<Bundle, FetchError> {
        let client = Client::builder()
            .tls_backend_preconfigured(self.tls(&relationship.profile, endpoint_bundle)?)
            .redirect(Policy::custom(check_redirect))
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(TIMEOUT)
            .build()
            .map_err(FetchError::Client)?;

        let failed = |error: reqwest::Error| {
            if error.is_redirect() {
                FetchError::Redirected(error.without_url())
            } else {
                FetchError::Unreachable(error.without_url())
            }
        };

        let mut response = client
            .get(relationship.endpoint.as_str())
            .send()
            .await
            .map_err(failed)?;
        if response.status() != StatusCode::OK {
            return Err(FetchError::Status(response.status()));
        }

        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > MAX_JWKS {
                return Err(FetchError::TooLarge);
            }
            body.extend_from_slice(&chunk);
        }

        // Invalid UTF-8 is invalid JSON too, and is rejected by the parser.
        from_jwks(domain, &String::from_utf8_lossy(&body)).map_err(FetchError::NotABundle)
    }

    /// The TLS configuration of all connections of a fetch: a redirect target is verified like the
    /// endpoint.
    fn tls(
        &self,
        profile: &EndpointProfile,
        endpoint_bundle: Option<&Bundle>,
    ) -> Result<ClientConfig, FetchError> {
        match profile {
            EndpointProfile::HttpsWeb => {
                let builder = ClientConfig::builder_with_provider(provider());
                let builder = builder
                    .with_safe_default_protocol_versions()
                    .map_err(TrustError::Tls);
                let builder = builder.map_err(FetchError::Trust)?;
                Ok(builder
                    .with_root_certificates(Arc::clone(&self.web_roots))
                    .with_no_client_auth())
            }
            EndpointProfile::HttpsSpiffe { endpoint_id } => {
                let unknown = || FetchError::NoBundle(endpoint_id.trust_domain().clone());
                let (bundles, _) = BundleSet::from_bundles([endpoint_bundle.ok_or_else(unknown)?]);
                let server = ServerAuth::Bundles {
                    bundles: SharedBundles::new(bundles),
                    authorize: Arc::new(AllowOnly(endpoint_id.clone())),
                };

                let tls = client_config(ClientTls {
                    identity: None,
                    server,
                    alpn: vec![b"http/1.1".to_vec()],
                });
                tls.map(Arc::unwrap_or_clone).map_err(FetchError::Trust)
            }
        }
    }
}

/// Follows a redirect to an allowed URL. Redirects are not remembered (sections 5.2.1.4 and 7.5.1).
fn check_redirect(attempt: Attempt<'_>) -> reqwest::redirect::Action {
    let target: Result<EndpointUrl, InvalidEndpointUrl> = EndpointUrl::new(attempt.url().clone());
    match target {
        Ok(_) if attempt.previous().len() > MAX_REDIRECTS => attempt.error("too many redirects"),
        Ok(_) => attempt.follow(),
        Err(problem) => attempt.error(problem),
    }
}
