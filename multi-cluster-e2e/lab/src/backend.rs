//! The sample backend: an HTTP server that returns its own name and the request it received.
//!
//! While the file `/tmp/not-ready` exists, the path `/ready` returns status 503, so that Kubernetes
//! sends no traffic.

mod behavior;
mod workers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

pub use self::behavior::Behavior;

/// The identity of a sample backend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pod {
    pub cluster: String,
    pub service: String,
    /// Its pod name.
    pub pod: String,
}

/// The JSON response to every request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendResponse {
    /// The cluster that answered.
    pub cluster: String,
    /// The service that answered.
    pub service: String,
    /// The pod that answered.
    pub pod: String,
    /// The request's path.
    pub path: String,
    /// The request's headers, with lower-case names.
    pub headers: BTreeMap<String, String>,
}

/// Serves until `stop` completes and open requests are answered.
pub async fn serve(
    listen: SocketAddr,
    pod: Pod,
    behavior: Behavior,
    stop: impl Future<Output = ()> + Send + 'static,
) -> anyhow::Result<()> {
    let listener = TcpListener::bind(listen)
        .await
        .with_context(|| format!("cannot listen on {listen}"))?;
    let router = behavior
        .apply(Router::new().fallback(respond).with_state(pod))?
        .route("/ready", get(ready));

    axum::serve(listener, router)
        .with_graceful_shutdown(stop)
        .await
        .context("the sample backend failed")
}

async fn ready() -> StatusCode {
    if Path::new("/tmp/not-ready").exists() {
        StatusCode::SERVICE_UNAVAILABLE
    } else {
        StatusCode::OK
    }
}

async fn respond(State(pod): State<Pod>, request: Request) -> Json<BackendResponse> {
    let text =
        |value: &axum::http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let headers = request
        .headers()
        .iter()
        .map(|(name, value)| (name.to_string(), text(value)))
        .collect();

    let Pod {
        cluster,
        service,
        pod,
    } = pod;

    Json(BackendResponse {
        cluster,
        service,
        pod,
        path: request.uri().path().to_owned(),
        headers,
    })
}
