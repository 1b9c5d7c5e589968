//! Decides whether the connections to a target use sessions, and how they share them.

use std::net::SocketAddr;
use std::time::Duration;

use agent_ambient::Route;
use agent_data_plane::ServicePortId;
use agent_data_plane::endpoint_selector::{EndpointSelector, Tag};
use agent_data_plane::proxy_timing::{GATEWAY_CONNECTION_DURATION, is_distant};
use east_west_gateway_data_path::dial::MtlsTarget;
use east_west_gateway_data_path::tunnel::SUBSET_HEADER;
use east_west_gateway_route::decide::TUNNEL_ALPN;
use east_west_gateway_route::sni;
use federation_model::ClusterId;
use http::Request;

use super::lifetime::{LONG, SHORT};
use super::{DISTANT_ALPN, MAX_CONNECTIONS, SESSION_ALPN};

/// Connections with equal keys can share a session.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) address: SocketAddr,
    /// What the server learns from the SNI.
    pub(super) name: String,
    /// What it learns from ALPN.
    pub(super) is_http: bool,
    pub(super) link: Link,
}

/// What lies between the client and the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Link {
    Local,
    /// An east-west gateway.
    Near,
    /// An east-west gateway at the end of a long link.
    Distant,
}

#[derive(Debug)]
enum Server {
    NodeProxy,
    /// An east-west gateway that terminates mTLS. Each connection names its own endpoint.
    Gateway {
        port: ServicePortId,
        selector: String,
    },
}

/// How a connection uses sessions.
#[derive(Debug)]
pub(crate) struct SessionPlan {
    pub(super) key: Key,
    server: Server,
    /// Maximum age of the session.
    pub(super) lifetime: Duration,
    /// How long a session that may be dead can delay the connection.
    pub(super) patience: Duration,
}

impl SessionPlan {
    /// For a pod of the local cluster.
    pub(crate) fn local(route: &Route, target: MtlsTarget<'_>, is_http: bool) -> Self {
        Self {
            key: Key {
                address: target.address,
                name: target.sni.to_owned(),
                is_http,
                link: Link::Local,
            },
            server: Server::NodeProxy,
            lifetime: LONG,
            patience: route.port.connect_timeout / 2,
        }
    }

    /// The same through the tunnel of a virtual machine, whose path the client cannot check.
    pub(crate) fn in_tunnel(route: &Route, target: MtlsTarget<'_>, is_http: bool) -> Self {
        Self {
            lifetime: SHORT,
            ..Self::local(route, target, is_http)
        }
    }

    /// For a pod of another cluster. `None` if its gateway selects the pod for each handshake: the
    /// cluster lists no endpoints, or the service has session affinity.
    pub(crate) fn remote(
        route: &Route,
        cluster: &ClusterId,
        target: MtlsTarget<'_>,
        is_http: bool,
    ) -> Option<Self> {
        let (port, selector) = sni::parse(target.sni).ok()?;
        let has_proxy = EndpointSelector::parse(&selector)?.identity != Tag::of_identity(None);
        if route.port.sticky {
            return None;
        }

        let mut plan = Self::local(route, target, is_http);
        plan.key.link = if is_distant(route.port.connect_timeout) {
            Link::Distant
        } else {
            Link::Near
        };

        // With an outdated list, only the gateway knows whether the pod is still ready.
        plan.lifetime = if has_proxy && route.has_outdated_endpoints {
            SHORT
        } else {
            GATEWAY_CONNECTION_DURATION
        };

        if !has_proxy {
            plan.key.name = format!("{cluster} {port}");
            plan.server = Server::Gateway { port, selector };
        }
        Some(plan)
    }

    /// On a long link, connections take turns, so that they share no congestion window.
    pub(super) fn connections_per_session(&self) -> usize {
        match self.key.link {
            Link::Local | Link::Near => MAX_CONNECTIONS as usize,
            Link::Distant => 1,
        }
    }

    /// The ALPN protocols to offer. The server selects the first one to begin a session.
    pub(super) fn protocols(&self) -> &'static [&'static str] {
        match (&self.server, self.key.link) {
            (Server::Gateway { .. }, _) => &[TUNNEL_ALPN],
            (Server::NodeProxy, Link::Distant) => &[SESSION_ALPN, DISTANT_ALPN],
            (Server::NodeProxy, Link::Local | Link::Near) => &[SESSION_ALPN],
        }
    }

    /// Whether the status 200 says that the application has accepted. A node proxy says that with
    /// its first byte.
    pub(super) fn response_confirms_application(&self) -> bool {
        matches!(self.server, Server::Gateway { .. })
    }

    pub(super) fn request(&self) -> Result<Request<()>, http::Error> {
        match &self.server {
            Server::NodeProxy => Request::connect(self.key.address.to_string()).body(()),
            Server::Gateway { port, selector } => {
                Request::connect(format!("{}:{}", port.service.host(), port.port))
                    .header(SUBSET_HEADER, selector)
                    .body(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use agent_data_plane::ExpectedPeer;
    use federation_model::endpoint_list::EndpointId;
    use federation_model::testing::parse;
    use federation_testkit::fixtures;

    use super::*;

    fn with_target<T>(subset: &str, work: impl FnOnce(MtlsTarget<'_>) -> T) -> T {
        work(MtlsTarget {
            address: parse("127.0.0.1:80"),
            sni: &parse::<ServicePortId>("demo/echo:80").subset_sni(subset),
            trust_domain: &parse("west.lab"),
            expect: &ExpectedPeer::AnyOfNamespace(parse("demo")),
        })
    }

    fn remote(route: &Route, subset: &str) -> Option<SessionPlan> {
        with_target(subset, |target| {
            SessionPlan::remote(route, &parse("west"), target, false)
        })
    }

    fn plain_pod(id: u64) -> String {
        EndpointSelector::new(EndpointId(id), None).to_string()
    }

    fn ambient_pod(id: u64) -> String {
        let identity = parse("spiffe://west.lab/ns/demo/sa/echo");
        EndpointSelector::new(EndpointId(id), Some(&identity)).to_string()
    }

    #[test]
    fn only_remote_pods_without_a_proxy_share_a_session() {
        let route = Route::to(Vec::new());
        let key = |subset: String| remote(&route, &subset).unwrap().key;

        assert_eq!(key(plain_pod(1)), key(plain_pod(2)));
        assert_ne!(key(ambient_pod(1)), key(ambient_pod(2)));
    }

    #[test]
    fn gateway_that_selects_the_pod_gets_a_handshake_for_each_connection() {
        let mut route = Route::to(Vec::new());
        assert!(remote(&route, "").is_none() && remote(&route, "v1").is_none());

        route.port.sticky = true;
        assert!(remote(&route, &ambient_pod(1)).is_none());
    }

    #[test]
    fn session_with_a_pod_of_an_outdated_list_is_short() {
        let mut route = Route::to(Vec::new());
        route.has_outdated_endpoints = true;

        assert_eq!(remote(&route, &ambient_pod(1)).unwrap().lifetime, SHORT);
    }

    #[test]
    fn connections_on_a_long_link_take_turns() {
        let mut route = Route::to(Vec::new());
        route.port.connect_timeout *= 2;

        let plan = remote(&route, &ambient_pod(1)).unwrap();
        assert_eq!(plan.connections_per_session(), 1);
    }

    #[test]
    fn request_is_that_of_the_previous_release() {
        let route = Route::to(Vec::new());
        let plan = with_target("", |target| SessionPlan::local(&route, target, false));
        let request = plan.request().unwrap();

        let text = format!(
            "{}\n{} {} {:?}\n",
            plan.protocols().join(" "),
            request.method(),
            request.uri(),
            request.headers()
        );
        fixtures::assert_unchanged("node-session.txt", text);
    }
}
