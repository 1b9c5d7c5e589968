//! Reads one JWK set.

use std::sync::Arc;
use std::time::Duration;

use agent_objects::is_key_set;
use federation_trust::{TrustError, provider};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;

/// Timeout of a request. New policies take effect after it at the latest.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of redirects.
const MAX_REDIRECTS: usize = 3;
/// Maximum size of a response, in bytes. Every Envoy gets the keys.
const MAX_BYTES: usize = 256 * 1024;
/// The end of URLs that lead to the OIDC discovery document with the JWKS URL.
const DISCOVERY: &str = "/.well-known/openid-configuration";

/// Reads JWK sets. Clones share connections.
#[derive(Debug, Clone)]
pub struct Fetcher(Client);

/// Why keys could not be read.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The HTTP client could not be created.
    #[error("no connection can be made")]
    Client(#[source] reqwest::Error),
    /// TLS could not be configured.
    #[error("no connection can be made")]
    Tls(#[source] TrustError),
    /// The server is unreachable, or its certificate is not trusted.
    #[error("the server is unreachable or not trusted")]
    Unreachable(#[source] reqwest::Error),
    /// Another status than 200.
    #[error("the server returned status {0}")]
    Status(StatusCode),
    /// The response is too large. The rest was not read.
    #[error("the response is larger than {MAX_BYTES} bytes")]
    TooLarge,
    /// The response is no set of keys.
    #[error("the response is not a JWK set")]
    NotKeys,
    /// The response of OpenID Connect Discovery names no keys.
    #[error("the response has no `jwks_uri`")]
    NotConfiguration,
}

#[derive(Deserialize)]
struct Configuration {
    jwks_uri: String,
}

impl Fetcher {
    /// Trusts the CAs of the system.
    ///
    /// # Errors
    /// If TLS or HTTP cannot be configured.
    pub fn new() -> Result<Self, FetchError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);

        let tls =
            ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let tls = tls.map_err(|error| FetchError::Tls(TrustError::Tls(error)))?;
        let client = Client::builder()
            .tls_backend_preconfigured(tls.with_root_certificates(roots).with_no_client_auth())
            .redirect(Policy::limited(MAX_REDIRECTS))
            .timeout(TIMEOUT)
            .build();
        client.map(Self).map_err(FetchError::Client)
    }

    /// Reads the keys, also if the URL leads to the configuration of an issuer.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn fetch(&self, url: &str) -> Result<Arc<str>, FetchError> {
        let mut text = self.get(url).await?;
        if url.ends_with(DISCOVERY) {
            let configuration: Configuration =
                serde_json::from_str(&text).map_err(|_| FetchError::NotConfiguration)?;
            text = self.get(&configuration.jwks_uri).await?;
        }

        if is_key_set(&text) {
            Ok(text.into())
        } else {
            Err(FetchError::NotKeys)
        }
    }

    async fn get(&self, url: &str) -> Result<String, FetchError> {
        let failed = |error: reqwest::Error| FetchError::Unreachable(error.without_url());
        let mut response = self.0.get(url).send().await.map_err(failed)?;
        if response.status() != StatusCode::OK {
            return Err(FetchError::Status(response.status()));
        }

        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len().saturating_add(chunk.len()) > MAX_BYTES {
                return Err(FetchError::TooLarge);
            }
            body.extend_from_slice(&chunk);
        }

        String::from_utf8(body).map_err(|_| FetchError::NotKeys)
    }
}
