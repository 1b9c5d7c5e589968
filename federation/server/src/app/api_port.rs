//! Serves the API port. Members and strangers get separate HTTP/2 servers, so that strangers have
//! small limits and displace only each other.

use std::convert::Infallible;
use std::sync::Arc;

use federation_api::MAX_MESSAGE_BYTES;
use federation_api::federation::admin_server::AdminServer;
use federation_api::federation::federation_server::FederationServer;
use federation_kit::drain::DrainWatcher;
use federation_kit::grpc::{AUTHENTICATION_TIMEOUT, ClientLimits, TlsConnection, TlsIncoming};
use federation_kit::long_link::{PING_INTERVAL, PING_TIMEOUT};
use futures::StreamExt;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use tonic::service::Routes;
use tonic::transport::{Error, Server};

use super::gate::{self, JOIN, RENEW};
use crate::services::{AdminService, Context, FederationService};

/// Maximum number of concurrent calls on one connection of a member.
const MAX_CALLS: u32 = 64;
/// Maximum number of connections without a valid certificate.
const MAX_STRANGERS: usize = 256;
/// Maximum number of concurrent calls on such a connection.
const MAX_STRANGER_CALLS: u32 = 4;
/// Maximum size of the headers of such a call, in bytes.
const MAX_STRANGER_HEADER_BYTES: u32 = 4 * 1024;
/// Maximum size of a request to `Join` or `Renew`, in bytes.
const MAX_JOIN_BYTES: u16 = 16 * 1024;

type Connections = UnboundedSender<Result<TlsConnection, Infallible>>;

/// Serves until the drain has begun and all connections have ended.
pub(super) async fn serve(
    context: Arc<Context>,
    incoming: TlsIncoming,
    drain: &DrainWatcher,
) -> Result<(), Error> {
    let routes = routes(&context);

    let (to_members, members) = unbounded();
    let members = Server::builder()
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .max_concurrent_streams(Some(MAX_CALLS))
        .add_routes(routes.clone())
        .serve_with_incoming_shutdown(members, drain.signaled());

    let (to_strangers, strangers) = unbounded();
    let strangers = Server::builder()
        .max_concurrent_streams(Some(MAX_STRANGER_CALLS))
        .http2_max_header_list_size(MAX_STRANGER_HEADER_BYTES)
        .initial_stream_window_size(u32::from(MAX_JOIN_BYTES))
        .initial_connection_window_size(u32::from(MAX_JOIN_BYTES) * MAX_STRANGER_CALLS)
        .add_routes(routes)
        .serve_with_incoming_shutdown(strangers, drain.signaled());

    let accepting = async {
        tokio::select! {
            () = distribute(&context, incoming, to_members, to_strangers) => Ok(()),
            () = drain.signaled() => Ok(()),
        }
    };
    tokio::try_join!(members, strangers, accepting).map(drop)
}

/// Passes each connection to its server. Both run in the same task and accept at once, so the
/// channels stay short.
async fn distribute(
    context: &Context,
    mut incoming: TlsIncoming,
    members: Connections,
    strangers: Connections,
) {
    let limits = ClientLimits::unauthenticated(MAX_STRANGERS, AUTHENTICATION_TIMEOUT);

    while let Some(Ok(connection)) = incoming.next().await {
        // Sending fails only during the drain.
        if gate::is_member(context, connection.peer()) {
            let _ = members.unbounded_send(Ok(connection));
        } else if let Some(connection) = connection.limit(&limits) {
            let _ = strangers.unbounded_send(Ok(connection));
        } else {
            context.metrics.count_refusal("busy");
        }
    }
}

fn routes(context: &Arc<Context>) -> Routes {
    let federation = FederationServer::new(FederationService(Arc::clone(context)))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let admin = AdminServer::new(AdminService(Arc::clone(context)))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let small_requests = federation
        .clone()
        .max_decoding_message_size(MAX_JOIN_BYTES.into());

    Routes::new(federation)
        .add_service(admin)
        .into_axum_router()
        .route_service(JOIN, small_requests.clone())
        .route_service(RENEW, small_requests)
        .route_layer(axum::middleware::from_fn_with_state(
            Arc::clone(context),
            gate::check_caller,
        ))
        .into()
}
