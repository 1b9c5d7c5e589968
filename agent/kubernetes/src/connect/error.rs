//! Errors of requests to the API server, by the action that resolves them.

use std::error::Error;
use std::io;

use federation_kit::exit::chain;

/// Maximum length of a message from the server or the system, in characters.
const MAX_DETAIL: usize = 300;

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApiServerError {
    /// The connection is refused.
    #[error(
        "the API server refuses connections; check that it runs, and check the address in the kubeconfig ({detail})"
    )]
    Refused {
        /// The error of the operating system.
        detail: String,
    },
    /// There is no route, the name does not resolve, or the request timed out.
    #[error(
        "the API server cannot be reached; check its address, DNS and the network policies ({detail})"
    )]
    Unreachable {
        /// The error of the operating system.
        detail: String,
    },
    /// The certificate is not signed by the configured CA, or is for another host name.
    #[error(
        "the API server's certificate is not trusted; check certificate-authority-data and the host name in the \
         kubeconfig ({detail})"
    )]
    Certificate {
        /// The TLS error.
        detail: String,
    },
    /// HTTP 401.
    #[error(
        "the API server rejects the agent's token or client certificate; renew it in the kubeconfig, or check that \
         the service account exists"
    )]
    Unauthorized,
    /// HTTP 403.
    #[error(
        "the agent's role lacks a rule ({detail}); run `isthmus-agent check` to list missing rules"
    )]
    Forbidden {
        /// The message of the API server.
        detail: String,
    },
    /// HTTP 404.
    #[error("the API server does not serve the resource ({detail})")]
    NotFound {
        /// The message of the API server.
        detail: String,
    },
    /// HTTP 429.
    #[error("the API server is overloaded")]
    Busy,
    /// Another HTTP status.
    #[error("the API server responds with status {code} ({detail})")]
    UnexpectedStatus {
        /// The HTTP status.
        code: u16,
        /// The message of the API server.
        detail: String,
    },
    /// The response is not one of the Kubernetes API.
    #[error(
        "the response is not from a Kubernetes API server; check that the address is not that of a proxy ({detail})"
    )]
    InvalidResponse {
        /// The parser's error.
        detail: String,
    },
}

impl ApiServerError {
    /// Converts an error of kube.
    pub fn from_kube(error: &kube::Error) -> Self {
        match error {
            kube::Error::Api(status) => Self::from_status(status.code, &status.message),
            kube::Error::SerdeError(_) | kube::Error::FromUtf8(_) => Self::InvalidResponse {
                detail: detail(error),
            },
            kube::Error::Auth(_) => Self::Unauthorized,
            other => Self::from_transport(other),
        }
    }

    /// Converts an HTTP status with its message.
    pub fn from_status(code: u16, message: &str) -> Self {
        let detail = shortened(message);
        match code {
            401 => Self::Unauthorized,
            403 => Self::Forbidden { detail },
            404 => Self::NotFound { detail },
            429 => Self::Busy,
            _ => Self::UnexpectedStatus { code, detail },
        }
    }

    /// Converts a transport error: searches its chain for a TLS error or a refused connection.
    pub(crate) fn from_transport(error: &(dyn Error + 'static)) -> Self {
        let mut cause = Some(error);
        while let Some(current) = cause {
            if let Some(tls) = current.downcast_ref::<rustls::Error>() {
                return Self::Certificate {
                    detail: detail(tls),
                };
            }

            let io = current.downcast_ref::<io::Error>();
            if let Some(io) = io.filter(|io| io.kind() == io::ErrorKind::ConnectionRefused) {
                return Self::Refused { detail: detail(io) };
            }

            // `source` of an I/O error skips the error inside it.
            cause = match io.and_then(io::Error::get_ref) {
                Some(inner) => Some(inner),
                None => current.source(),
            };
        }

        Self::Unreachable {
            detail: detail(error),
        }
    }

    /// Whether the connection was refused, so that certainly no API server is running.
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Refused { .. })
    }
}

fn detail(error: &(dyn Error + 'static)) -> String {
    shortened(&chain(error).to_string())
}

fn shortened(text: &str) -> String {
    let mut short: String = text
        .chars()
        .filter(|c| !c.is_control())
        .take(MAX_DETAIL)
        .collect();

    if short.len() < text.len() {
        short.push('…');
    }

    short
}
