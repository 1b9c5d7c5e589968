//! The application protocol of a port: from `appProtocol`, else from the prefix of the port's name,
//! as in Istio.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::export::{Protocol, ServicePort};

/// The application protocol, as far as proxies distinguish it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AppProtocol {
    /// HTTP/1.1.
    Http,
    /// HTTP/2 without TLS (`kubernetes.io/h2c`, `grpc`).
    Http2,
    /// Any other protocol over TCP.
    Tcp,
    /// Not declared: HTTP/1.1, HTTP/2 or any other protocol over TCP.
    Undeclared,
}

impl ServicePort {
    /// The protocol that a proxy may assume. An unknown `appProtocol` means plain TCP, also if the
    /// name says HTTP: the explicit field wins.
    pub fn application_protocol(&self) -> AppProtocol {
        if self.protocol != Protocol::Tcp {
            return AppProtocol::Tcp;
        }

        let prefix = || {
            self.name
                .as_ref()
                .and_then(|name| name.as_str().split('-').next())
        };

        match &self.app_protocol {
            Some(declared) => from_name(&declared.to_ascii_lowercase()).unwrap_or(AppProtocol::Tcp),
            None => prefix()
                .and_then(from_name)
                .unwrap_or(AppProtocol::Undeclared),
        }
    }
}

/// The protocol with this name; `None` if the name is unknown.
fn from_name(name: &str) -> Option<AppProtocol> {
    match name {
        "http" | "kubernetes.io/ws" => Some(AppProtocol::Http),
        "http2" | "h2c" | "grpc" | "kubernetes.io/h2c" => Some(AppProtocol::Http2),
        "tcp" | "tls" | "https" | "mongo" | "mysql" | "redis" => Some(AppProtocol::Tcp),
        _ => None,
    }
}

impl fmt::Display for AppProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Http => "HTTP/1.1",
            Self::Http2 => "HTTP/2",
            Self::Tcp => "TCP",
            Self::Undeclared => "undeclared",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn app_protocol_field_wins_over_port_name() {
        use AppProtocol::{Http, Http2, Tcp, Undeclared};

        let cases = [
            (Some("http"), None, Http),
            (Some("HTTP"), None, Http),
            (Some("kubernetes.io/h2c"), None, Http2),
            (Some("kubernetes.io/ws"), None, Http),
            (Some("https"), Some("http"), Tcp),
            (Some("example.com/own"), Some("http"), Tcp),
            (None, Some("http"), Http),
            (None, Some("http-web"), Http),
            (None, Some("http2"), Http2),
            (None, Some("grpc-api"), Http2),
            (None, Some("h2c"), Http2),
            (None, Some("https"), Tcp),
            (None, Some("mysql-main"), Tcp),
            (None, Some("httpx"), Undeclared),
            (None, Some("web"), Undeclared),
            (None, None, Undeclared),
        ];

        for (declared, name, expected) in cases {
            let port = ServicePort {
                name: name.map(|n: &str| n.parse().unwrap()),
                protocol: Protocol::Tcp,
                app_protocol: declared.map(str::to_owned),
                port: 80.try_into().unwrap(),
            };

            assert_eq!(
                port.application_protocol(),
                expected,
                "{declared:?} {name:?}"
            );

            let udp = ServicePort {
                protocol: Protocol::Udp,
                ..port
            };
            assert_eq!(udp.application_protocol(), Tcp, "{declared:?} {name:?}");
        }
    }
}
