//! The admin address of an Envoy. Envoy would serve its whole configuration to each user of the
//! machine, so it listens on a private Unix socket, and the lab forwards the requests.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context;
use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use federation_kit::admin::AdminConnection;
use tokio::net::TcpSocket;

/// The probe and the metrics, which other users may read.
const PUBLIC_PATHS: [&str; 2] = ["/ready", "/stats/prometheus"];

/// Binds `address`, and returns the server that forwards its requests to `socket`.
pub(super) fn forward(
    address: SocketAddr,
    socket: &Path,
) -> anyhow::Result<impl Future<Output = ()> + use<>> {
    let listener = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    listener.set_reuseaddr(true)?;
    listener
        .bind(address)
        .with_context(|| format!("cannot listen on {address}"))?;
    let listener = listener.listen(128)?;

    let envoy = reqwest::Client::builder()
        .unix_socket(socket.to_owned())
        .pool_max_idle_per_host(0)
        .build()?;
    let service = Router::new()
        .fallback(respond)
        .with_state(envoy)
        .into_make_service_with_connect_info::<AdminConnection>();

    Ok(async move {
        if let Err(error) = axum::serve(listener, service).await {
            tracing::warn!(%error, %address, "the admin address of an Envoy failed");
        }
    })
}

async fn respond(
    State(envoy): State<reqwest::Client>,
    ConnectInfo(connection): ConnectInfo<AdminConnection>,
    request: Request,
) -> Response {
    let is_public = request.method() == Method::GET && PUBLIC_PATHS.contains(&request.uri().path());
    if !is_public && !connection.is_of_own_user().await {
        let message = "only /ready and /stats/prometheus are served to other users\n";
        return (StatusCode::FORBIDDEN, message).into_response();
    }

    let path = request.uri().path_and_query().map_or("/", |it| it.as_str());
    let sent = envoy.request(request.method().clone(), format!("http://localhost{path}"));
    match sent.send().await {
        Ok(response) => {
            let mut response = Response::<reqwest::Body>::from(response).map(Body::new);
            response.headers_mut().remove(header::TRANSFER_ENCODING);
            response
        }
        Err(_) => (StatusCode::BAD_GATEWAY, "the Envoy does not respond\n").into_response(),
    }
}
