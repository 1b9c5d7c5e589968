//! The annotation for an HTTP health check, of a ServiceExport or of a Gateway with global hosts.

use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::str::FromStr;

const MAX_PATH: usize = 256;

/// An HTTP request whose failure makes its target not ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthCheck {
    pub port: Option<NonZeroU16>,
    /// Begins with `/`, and can have a query.
    pub path: String,
}

/// Where one check is sent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CheckTarget {
    pub address: SocketAddr,
    /// For the `Host` header and the SNI.
    pub host: String,
    pub path: String,
    pub is_https: bool,
}

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Pending,
    Passing,
    /// A status of 500 or more.
    ServerError(u16),
    /// The target has accepted the connection, and has not responded.
    TimedOut,
    /// A status from 400 to 499. A wrong path or a policy must not take out all endpoints.
    Rejected(u16),
    /// The cause can be a NetworkPolicy, or a sidecar that requires mTLS.
    NoConnection,
}

impl Verdict {
    /// Whether the target is not ready.
    pub fn is_failure(self) -> bool {
        matches!(self, Self::ServerError(_) | Self::TimedOut)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pending => f.write_str("has not been checked yet"),
            Self::Passing => f.write_str("passes"),
            Self::ServerError(status) => write!(f, "responds with {status}, and is not ready"),
            Self::TimedOut => f.write_str("does not respond, and is not ready"),
            Self::Rejected(status) => write!(
                f,
                "responds with {status}, so the check has no effect; correct its path"
            ),
            Self::NoConnection => {
                f.write_str("accepts no HTTP request from the agent, so the check has no effect")
            }
        }
    }
}

/// The text is not a [`HealthCheck`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("must be a path such as /healthz, or a port and a path such as 8080/healthz")]
pub struct InvalidHealthCheck;

impl FromStr for HealthCheck {
    type Err = InvalidHealthCheck;

    fn from_str(text: &str) -> Result<Self, InvalidHealthCheck> {
        let text = text.trim();
        let (port, path) = text.split_at(text.find('/').ok_or(InvalidHealthCheck)?);
        if path.len() > MAX_PATH || !path.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(InvalidHealthCheck);
        }

        let port = match port.trim_start_matches(':') {
            "" => None,
            number => Some(number.parse().map_err(|_| InvalidHealthCheck)?),
        };

        Ok(Self {
            port,
            path: path.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_is_a_path_with_an_optional_port() {
        let parsed = |text: &str| {
            let check: HealthCheck = text.parse().ok()?;
            Some((check.port.map(NonZeroU16::get), check.path))
        };

        assert_eq!(
            parsed(" /healthz?full "),
            Some((None, "/healthz?full".into()))
        );
        assert_eq!(parsed(":8080/"), Some((Some(8080), "/".into())));
        for invalid in [
            "",
            "healthz",
            "0/",
            "http://host/path",
            "/a b",
            "/a\r\nHost: b",
        ] {
            assert_eq!(parsed(invalid), None, "{invalid:?}");
        }
    }
}
