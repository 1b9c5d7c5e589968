//! The request that opens a connection.

use std::net::SocketAddr;

use agent_data_plane::ServicePortId;
use east_west_gateway_data_path::tunnel::SUBSET_HEADER;
use east_west_gateway_route::{RefusalReason, sni};
use federation_model::edge::WorkloadId;
use h2::ext::Protocol;
use http::header::FORWARDED;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};

use crate::transport::Transport;

/// `namespace/name` of the client's workload. It is only for logs, and authorizes nothing.
const WORKLOAD: HeaderName = HeaderName::from_static("isthmus-workload");

/// In a request and its response: both gateways can move the connection with this token.
const MOVABLE: HeaderName = HeaderName::from_static("isthmus-movable");
/// The stream continues the connection with this token.
const CONTINUES: HeaderName = HeaderName::from_static("isthmus-continues");

/// The protocol of a request for datagrams, and the path before the host (RFC 9298).
const CONNECT_UDP: Protocol = Protocol::from_static("connect-udp");
const UDP_PATH: &str = "/.well-known/masque/udp/";

/// What a client asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectRequest {
    /// The service port.
    pub target: ServicePortId,
    /// The requested part of its endpoints; empty for all.
    pub subset: String,
    /// How the client speaks to it.
    pub transport: Transport,
    /// The address of the client, if another one opens the connection for it.
    pub client: Option<SocketAddr>,
    /// `namespace/name` of that client's workload.
    pub workload: Option<String>,
}

impl ConnectRequest {
    /// The request for a target with this SNI. `None` if the SNI does not name a service.
    pub fn of_sni(name: &str, transport: Transport, client: Option<SocketAddr>) -> Option<Self> {
        let (target, subset) = sni::parse(name).ok()?;
        Some(Self {
            target,
            subset,
            transport,
            client,
            workload: None,
        })
    }

    /// As an HTTP/2 request.
    pub fn to_http(&self) -> Result<Request<()>, http::Error> {
        let host = self.target.service.host();
        let port = self.target.port;
        let request = Request::builder().method(Method::CONNECT);

        let mut request = match self.transport {
            Transport::Tcp => request.uri(format!("{host}:{port}")),
            Transport::Udp => request
                .uri(format!("https://{host}{UDP_PATH}{host}/{port}/"))
                .extension(CONNECT_UDP),
        };

        if !self.subset.is_empty() {
            request = request.header(SUBSET_HEADER, &self.subset);
        }

        if let Some(client) = self.client {
            // RFC 7239.
            let mut value = HeaderValue::try_from(format!("for=\"{client}\""))?;
            // Each client has another one, so the peer should not keep it.
            value.set_sensitive(true);
            request = request.header(FORWARDED, value);
        }

        if let Some(workload) = &self.workload {
            request = request.header(WORKLOAD, workload);
        }

        request.body(())
    }

    /// Reads a request.
    ///
    /// # Errors
    /// If it does not name a service port.
    pub fn from_http<T>(request: &Request<T>) -> Result<Self, RefusalReason> {
        if request.method() != Method::CONNECT {
            return Err(RefusalReason::InvalidName);
        }

        let (transport, named) = match request.extensions().get::<Protocol>() {
            None => {
                let authority = request.uri().authority();
                (
                    Transport::Tcp,
                    authority.and_then(|it| it.as_str().rsplit_once(':')),
                )
            }
            Some(protocol) if *protocol == CONNECT_UDP => {
                let named = request
                    .uri()
                    .path()
                    .strip_prefix(UDP_PATH)
                    .and_then(|rest| rest.strip_suffix('/'));

                (
                    Transport::Udp,
                    named.and_then(|named| named.split_once('/')),
                )
            }
            Some(_) => return Err(RefusalReason::InvalidName),
        };

        let (host, port) = named.ok_or(RefusalReason::InvalidName)?;
        let header = |name| {
            request
                .headers()
                .get(name)
                .and_then(|value: &HeaderValue| value.to_str().ok())
        };

        let client = |value: &str| {
            value
                .strip_prefix("for=\"")?
                .strip_suffix('"')?
                .parse()
                .ok()
        };

        Ok(Self {
            target: sni::parse_host(host, port)?,
            subset: header(SUBSET_HEADER)
                .unwrap_or_default()
                .to_ascii_lowercase(),
            transport,
            client: header(FORWARDED).and_then(client),
            workload: header(WORKLOAD).and_then(parse_workload),
        })
    }
}

fn parse_workload(text: &str) -> Option<String> {
    let (namespace, name) = text.split_once('/')?;
    WorkloadId::new(None, namespace, name).qualified_name()
}

/// Names a connection that can move to another session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct MoveToken(u64);

impl MoveToken {
    pub(super) fn random() -> Self {
        Self(rand::random())
    }

    pub(super) fn offer(self, headers: &mut HeaderMap) {
        self.write(headers, MOVABLE);
    }

    pub(super) fn offered(headers: &HeaderMap) -> Option<Self> {
        Self::read(headers, MOVABLE)
    }

    /// The request that moves the connection.
    pub(super) fn to_request(self) -> Request<()> {
        let mut request = Request::connect("move.isthmus.internal:1")
            .body(())
            .expect("the authority is valid");
        self.write(request.headers_mut(), CONTINUES);
        request
    }

    pub(super) fn from_request<T>(request: &Request<T>) -> Option<Self> {
        Self::read(request.headers(), CONTINUES)
    }

    fn write(self, headers: &mut HeaderMap, name: HeaderName) {
        let mut value = HeaderValue::from(self.0);
        value.set_sensitive(true);
        headers.insert(name, value);
    }

    fn read(headers: &HeaderMap, name: HeaderName) -> Option<Self> {
        headers.get(name)?.to_str().ok()?.parse().ok().map(Self)
    }
}

/// The response to a refused request. Reasons that could reveal which services exist have the same
/// one.
pub(super) fn status(reason: RefusalReason) -> StatusCode {
    match reason {
        RefusalReason::NoEndpoint
        | RefusalReason::Unreachable
        | RefusalReason::NotReady
        | RefusalReason::TooManyConnections
        | RefusalReason::NoSourcePort
        | RefusalReason::TooManyFiles
        | RefusalReason::ServiceLimit
        | RefusalReason::ClusterLimit => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::FORBIDDEN,
    }
}

#[cfg(test)]
mod tests {
    use federation_testkit::fixtures;

    use super::*;

    #[test]
    fn requests_name_a_service_port() {
        let tcp = Transport::Tcp;

        let udp = Transport::Udp;
        for (subset, transport, client) in [
            ("", tcp, None),
            ("v2", udp, Some("10.0.0.1:4711")),
            ("", tcp, Some("[fd00::1]:4711")),
            ("", udp, None),
        ] {
            let client = client.map(|client| client.parse().unwrap());
            let target: ServicePortId = "demo/echo:80".parse().unwrap();
            let request = ConnectRequest {
                workload: None,
                target: target.clone(),
                subset: subset.to_owned(),
                transport,
                client,
            };

            let of_sni = ConnectRequest::of_sni(&target.subset_sni(subset), transport, client);
            assert_eq!(of_sni.as_ref(), Some(&request));
            assert_eq!(
                ConnectRequest::from_http(&request.to_http().unwrap()),
                Ok(request)
            );
        }

        let read = |method, uri: &str| {
            let request = Request::builder().method(method).uri(uri).body(()).unwrap();
            ConnectRequest::from_http(&request)
        };
        assert!(read(Method::CONNECT, "echo.demo.svc.cluster.local:80").is_ok());

        for uri in [
            "10.0.0.1:80",
            "echo.demo.svc.clusterset.local:0",
            "echo.demo.svc.clusterset.local",
            "[::1]:80",
        ] {
            assert_eq!(
                read(Method::CONNECT, uri),
                Err(RefusalReason::InvalidName),
                "{uri}"
            );
        }

        assert!(read(Method::GET, "http://echo.demo.svc.clusterset.local:80/").is_err());
    }

    #[test]
    fn requests_and_refusals_are_those_of_the_previous_release() {
        let mut text = String::new();
        for transport in [Transport::Tcp, Transport::Udp] {
            let sni = "outbound_.80_.v2_.echo.demo.svc.clusterset.local";
            let request =
                ConnectRequest::of_sni(sni, transport, "[fd00::1]:4711".parse().ok()).unwrap();
            let http = request.to_http().unwrap();
            let protocol = http
                .extensions()
                .get::<Protocol>()
                .map_or("-", Protocol::as_str);
            text += &format!("{} {} {protocol}\n", http.method(), http.uri());

            for (name, value) in http.headers() {
                text += &format!("{name}: {}\n", value.to_str().unwrap());
            }

            assert_eq!(ConnectRequest::from_http(&http), Ok(request));
        }

        for reason in [
            RefusalReason::NoEndpoint,
            RefusalReason::Unreachable,
            RefusalReason::PolicyDenied,
        ] {
            text += &format!("{}: {}\n", reason.label(), status(reason).as_u16());
        }

        fixtures::assert_unchanged("gateway-session.txt", text);
    }
}
