//! Connections of an ambient pod. The proxy sends data only after an endpoint has accepted, so it
//! can try several.

mod dialer;

use std::net::IpAddr;
use std::sync::Arc;

use agent_ambient::Route;
use agent_inject::ambient::rules::TO_PEER;
use east_west_gateway_data_path::detect::detect_http;
use east_west_gateway_data_path::dial::FirstData;
use east_west_gateway_data_path::prefixed::PrefixedIo;
use east_west_gateway_route::{ClientKey, RefusalReason};
use federation_kit::exit::chain;
use federation_model::{AppProtocol, ClusterId};
use federation_trust::verify::VerifiedPeer;
use tokio_util::either::Either;

pub(crate) use self::dialer::{Dialer, STEP_TIMEOUT};
use crate::connection::{Accepted, Connection, NO_TIMEOUT, PodProxy};
use crate::refusals::{self, Subject};
use crate::stream::plain;

const NOT_IN_REGISTRY: &str = "REGISTRY_ONLY allows an ambient pod only Services and pods of the \
    mesh; give the pod a sidecar and a ServiceEntry, or list the address in its annotation \
    isthmus.dev/exclude-outbound-ips";

pub(crate) async fn serve(proxy: Arc<PodProxy>, accepted: Accepted) {
    let Accepted {
        mut stream,
        source,
        destination,
        permit: _permit,
    } = accepted;

    let mut connection = Connection::new(&proxy, source, destination);
    let mut buffered = Vec::new();

    let route = proxy
        .node
        .config
        .borrow()
        .route(&proxy.pod.name, destination);

    let connected = match route {
        None if !allows_unrouted(&proxy, destination.ip()) => {
            connection.fail(RefusalReason::PolicyDenied, NOT_IN_REGISTRY);
            return;
        }
        None => {
            let server = proxy
                .connect(destination, TO_PEER, FirstData::Unknown, NO_TIMEOUT)
                .await;
            server
                .inspect_err(|error| {
                    refusals::suspect(&proxy, destination, Subject::Outside, error)
                })
                .map(|server| (plain(server), None))
                .map_err(Some)
        }
        Some(route) => {
            connection.service.clone_from(&route.service);
            let needs_detection = proxy.node.config.borrow().needs_detection(&route);
            let is_http = if needs_detection {
                detect_http(&mut stream, &mut buffered).await
            } else {
                Ok(false)
            };

            let Ok(is_http) = is_http else { return };
            let chosen = match &route.http {
                Some(http) if is_http || route.port.app != AppProtocol::Undeclared => http,
                _ => &route,
            };
            let dialer = Dialer {
                proxy: &proxy,
                route: chosen,
                is_http,
                key: chosen.port.sticky.then(|| ClientKey::of(source.ip())),
            };

            // Boxed, so that an open connection does not keep the memory of its attempts.
            let connected = Box::pin(dialer.connect(destination.port())).await;
            if let Ok((_, peer)) = &connected {
                connection.server_cluster = server_cluster(&proxy, &route, peer.as_ref());
            }
            if let Err(Some(error)) = &connected {
                refusals::suspect(
                    &proxy,
                    destination,
                    Subject::Route(Arc::clone(&route)),
                    error,
                );
            }
            connected
        }
    };

    match connected {
        Ok((mut server, peer)) => {
            connection.peer = peer;
            connection
                .relay(
                    &mut Either::Left(PrefixedIo::new(buffered, stream)),
                    &mut server,
                    0,
                )
                .await;
        }
        Err(Some(error)) => connection.fail(RefusalReason::Unreachable, &chain(&error).to_string()),
        Err(None) => connection.fail(
            RefusalReason::NoEndpoint,
            "the service has no ready endpoint",
        ),
    }
}

fn allows_unrouted(proxy: &PodProxy, destination: IpAddr) -> bool {
    let member = Arc::clone(&proxy.pod.access.borrow().member);
    let config = proxy.node.config.borrow();
    config.allows_unrouted(&member, destination)
}

/// The peer can be a local waypoint, which forwards to the active cluster.
fn server_cluster(
    proxy: &PodProxy,
    route: &Route,
    peer: Option<&VerifiedPeer>,
) -> Option<ClusterId> {
    let access = proxy.pod.access.borrow();
    let of_peer = access.federation.trust.cluster_of(peer.map(|it| &it.id));
    route.port.active_cluster.as_ref().or(of_peer).cloned()
}
