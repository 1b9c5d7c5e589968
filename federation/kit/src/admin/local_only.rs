//! Keeps all pages except probes and metrics from other machines, pods and users. They show the
//! resources of all namespaces.
//!
//! For `kubectl port-forward`, the container runtime connects from inside the pod, as root. So the
//! RBAC rules of the cluster decide who reads them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::serve::IncomingStream;
use tokio::net::TcpListener;
use tokio::sync::OnceCell;

use super::socket_owner;

const PUBLIC_PATHS: [&str; 3] = ["/livez", "/readyz", "/metrics"];

/// A connection to an admin endpoint.
#[derive(Debug, Clone)]
pub struct AdminConnection {
    client: SocketAddr,
    /// The address that the client has dialed. A listener can have several.
    server: Option<SocketAddr>,
    is_of_own_user: Arc<OnceCell<bool>>,
}

impl Connected<IncomingStream<'_, TcpListener>> for AdminConnection {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        Self {
            client: *stream.remote_addr(),
            server: stream.io().local_addr().ok(),
            is_of_own_user: Arc::default(),
        }
    }
}

impl AdminConnection {
    /// Whether the client runs on this machine, as root or as the user of this process. False if
    /// its user cannot be determined.
    pub async fn is_of_own_user(&self) -> bool {
        *self.is_of_own_user.get_or_init(|| self.check_user()).await
    }

    async fn check_user(&self) -> bool {
        let client = self.client;
        let Some(server) = self.server else {
            return false;
        };

        let checked = tokio::task::spawn_blocking(move || socket_owner::is_trusted(client, server));
        match checked.await.unwrap_or_else(|error| Err(error.into())) {
            Ok(is_trusted) => is_trusted,
            Err(error) => {
                tracing::warn!(%error, "cannot determine the user of a local client");
                false
            }
        }
    }
}

pub(super) async fn check(
    State(listen): State<SocketAddr>,
    ConnectInfo(connection): ConnectInfo<AdminConnection>,
    request: Request,
    next: Next,
) -> Response {
    if PUBLIC_PATHS.contains(&request.uri().path()) {
        return next.run(request).await;
    }

    if !is_local(connection.client.ip(), listen.ip()) {
        let port = listen.port();
        let message = format!(
            "only /livez, /readyz and /metrics are served to other machines and pods. For other pages, use the \
             isthmus CLI of this release, or run `kubectl -n NAMESPACE port-forward POD {port}` and request \
             http://localhost:{port}\n"
        );
        return (StatusCode::FORBIDDEN, message).into_response();
    }

    if request
        .headers()
        .get(header::HOST)
        .is_some_and(can_be_rebound)
    {
        return (
            StatusCode::MISDIRECTED_REQUEST,
            "use localhost or an IP address as the host name\n",
        )
            .into_response();
    }

    if !connection.is_of_own_user().await {
        let message = "only /livez, /readyz and /metrics are served to other users of this machine. For other \
                       pages, connect as root or as the user of this process\n";
        return (StatusCode::FORBIDDEN, message).into_response();
    }

    next.run(request).await
}

/// The other loopback addresses do not count: sidecars forward the connections of remote clients
/// from 127.0.0.6. A listener on one address of a machine is not reachable over loopback, so that
/// address counts.
fn is_local(client: IpAddr, listen: IpAddr) -> bool {
    [
        Ipv4Addr::LOCALHOST.into(),
        Ipv6Addr::LOCALHOST.into(),
        listen.to_canonical(),
    ]
    .contains(&client.to_canonical())
}

/// A website can make its own DNS name resolve to 127.0.0.1, and read a forwarded port through the
/// operator's browser.
fn can_be_rebound(host: &HeaderValue) -> bool {
    let Ok(authority) = Authority::try_from(host.as_bytes()) else {
        return true;
    };
    let name = authority.host().trim_matches(['[', ']']);
    !name.eq_ignore_ascii_case("localhost") && name.parse::<IpAddr>().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_on_the_same_machine_are_local() {
        for (client, listen, expected) in [
            ("127.0.0.1", "0.0.0.0", true),
            ("::1", "::", true),
            ("::ffff:127.0.0.1", "::", true),
            ("10.0.0.5", "10.0.0.5", true),
            ("10.0.0.6", "10.0.0.5", false),
            ("10.0.0.5", "0.0.0.0", false),
            ("::ffff:10.0.0.5", "::", false),
            ("127.0.0.6", "0.0.0.0", false),
            ("::6", "::", false),
        ] {
            assert_eq!(
                is_local(client.parse().unwrap(), listen.parse().unwrap()),
                expected,
                "{client} at {listen}"
            );
        }
    }

    #[test]
    fn only_localhost_and_addresses_are_accepted_as_hosts() {
        let is_denied = |host| can_be_rebound(&HeaderValue::from_static(host));
        assert_eq!(
            ["LOCALHOST:1", "127.0.0.1", "[::1]:15014", "10.0.0.5:80"].map(is_denied),
            [false; 4]
        );

        assert_eq!(
            [
                "rebound.example",
                "localhost.example:1",
                "127.0.0.1.example",
                ""
            ]
            .map(is_denied),
            [true; 4]
        );
    }
}
