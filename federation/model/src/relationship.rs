//! SPIFFE Federation: trust domains outside of the clusterset, and the endpoints that serve their
//! bundles. Sections refer to that standard.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use url::Url;

use crate::spiffe_id::SpiffeId;

/// Maximum number of federated trust domains of a clusterset.
pub const MAX_RELATIONSHIPS: usize = 64;
/// Longest URL of a bundle endpoint, in bytes.
pub const MAX_URL: usize = 2_048;

/// The bundle endpoint of a federated trust domain. The name of the trust domain is configured
/// separately and never derived from the URL (section 7.2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relationship {
    /// The URL of the bundle endpoint.
    pub endpoint: EndpointUrl,
    /// How the endpoint is authenticated.
    pub profile: EndpointProfile,
}

/// How a bundle endpoint is authenticated (section 5.2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndpointProfile {
    /// By a Web PKI certificate for its hostname.
    HttpsWeb,
    /// By its SPIFFE id, verified with the latest bundle of that trust domain.
    HttpsSpiffe {
        /// The SPIFFE id of the endpoint.
        endpoint_id: SpiffeId,
    },
}

impl EndpointProfile {
    /// The name of the profile in the standard.
    pub fn name(&self) -> &'static str {
        match self {
            Self::HttpsWeb => "https_web",
            Self::HttpsSpiffe { .. } => "https_spiffe",
        }
    }
}

/// The URL of a bundle endpoint: `https`, with a host, without credentials (section 5.2.1.1).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EndpointUrl(Url);

/// An error in the URL of a bundle endpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEndpointUrl {
    /// The text is not a URL.
    #[error("not a URL: {0}")]
    Malformed(#[from] url::ParseError),
    /// The scheme is not `https`, so an attacker could replace the bundle.
    #[error("bundle endpoints need an https URL")]
    NotHttps,
    /// The URL has credentials.
    #[error("the URL of a bundle endpoint cannot have a user or password")]
    Credentials,
    /// The URL is longer than [`MAX_URL`].
    #[error("longer than {MAX_URL} bytes")]
    TooLong,
}

impl EndpointUrl {
    /// Checks a URL, which may also come from a redirect.
    pub fn new(url: Url) -> Result<Self, InvalidEndpointUrl> {
        if url.scheme() != "https" {
            return Err(InvalidEndpointUrl::NotHttps);
        }

        if !url.username().is_empty() || url.password().is_some() {
            return Err(InvalidEndpointUrl::Credentials);
        }
        if url.as_str().len() > MAX_URL {
            return Err(InvalidEndpointUrl::TooLong);
        }

        Ok(Self(url))
    }

    /// The URL as text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl FromStr for EndpointUrl {
    type Err = InvalidEndpointUrl;
    fn from_str(text: &str) -> Result<Self, InvalidEndpointUrl> {
        if text.len() > MAX_URL {
            return Err(InvalidEndpointUrl::TooLong);
        }
        Self::new(Url::parse(text)?)
    }
}

impl TryFrom<String> for EndpointUrl {
    type Error = InvalidEndpointUrl;
    fn try_from(text: String) -> Result<Self, InvalidEndpointUrl> {
        text.parse()
    }
}

impl From<EndpointUrl> for String {
    fn from(url: EndpointUrl) -> Self {
        url.0.into()
    }
}

impl fmt::Display for EndpointUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for EndpointUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundle_endpoint_needs_https_without_credentials() {
        let good = [
            "https://partner.example",
            "https://partner.example:8443/a?b=c",
            "https://[::1]:8443/",
        ];

        for text in good {
            assert!(text.parse::<EndpointUrl>().is_ok(), "{text}");
        }

        let long = format!("https://partner.example/{}", "a".repeat(MAX_URL));
        for (text, expected) in [
            ("http://partner.example/", "https URL"),
            ("https://ann@partner.example/", "user or password"),
            ("https://ann:secret@partner.example/", "user or password"),
            ("https://:secret@partner.example/", "user or password"),
            ("partner.example", "not a URL"),
            ("https://", "not a URL"),
            ("", "not a URL"),
            (&long, "longer than"),
        ] {
            let error = text.parse::<EndpointUrl>().unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
