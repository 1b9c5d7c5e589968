//! The admin endpoint of a daemon: read-only HTTP without authentication. Probes and metrics are
//! open to all clients, the other pages only to root and the daemon's own user, on the same machine
//! or in the same pod.
//!
//! `/livez` responds while the process runs. `/readyz` returns 503 with the reasons while the
//! process is not ready or drains. `/metrics` is in OpenMetrics format. `/config` shows the
//! effective configuration without secrets. The endpoint stays available during a drain.

mod local_only;
mod socket_owner;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;

pub use self::local_only::AdminConnection;
use crate::bind::{self, BindError};
use crate::drain::{DrainObserver, DrainWatcher};
use crate::readiness::Readiness;

/// A bound admin endpoint. [`AdminServer::run`] serves it.
#[derive(Debug)]
pub struct AdminServer {
    listener: TcpListener,
    local: SocketAddr,
    readiness: Readiness,
    router: Router,
    public: Router,
}

impl AdminServer {
    /// Binds the endpoint.
    ///
    /// # Errors
    /// When the address is in use, not available or not permitted.
    pub async fn bind(address: SocketAddr, readiness: Readiness) -> Result<Self, BindError> {
        let listener = bind::tcp(address).await?;
        let local = bind::bound(&listener, address)?;
        let router = Router::new().route("/livez", get(async || "ok\n"));

        Ok(Self {
            listener,
            local,
            readiness,
            router,
            public: Router::new(),
        })
    }

    /// The address it listens on.
    #[must_use]
    pub const fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Serves the registry as `/metrics`.
    #[must_use]
    pub fn metrics(self, registry: Registry) -> Self {
        let registry = Arc::new(registry);
        self.merge(
            Router::new()
                .route("/metrics", get(metrics))
                .with_state(registry),
        )
    }

    /// Serves `text` as `/config`. The caller must remove secrets.
    #[must_use]
    pub fn config(self, text: impl Into<Arc<str>>) -> Self {
        let text = text.into();
        self.merge(Router::new().route("/config", get(async move || text.to_string())))
    }

    /// Serves the result of `page` as JSON, computed for each request. `path` starts with `/`.
    #[must_use]
    pub fn json<F>(self, path: &str, page: F) -> Self
    where
        F: Fn() -> serde_json::Value + Send + Sync + 'static,
    {
        let page = Arc::new(page);
        self.merge(Router::new().route(path, get(async move || Json(page()))))
    }

    /// Adds routes, such as a dashboard.
    #[must_use]
    pub fn merge(mut self, routes: Router) -> Self {
        self.router = self.router.merge(routes);
        self
    }

    /// Adds routes that are open to all clients.
    #[must_use]
    pub fn merge_public(mut self, routes: Router) -> Self {
        self.public = self.public.merge(routes);
        self
    }

    /// Serves until the drain is complete. Does not delay the drain itself.
    pub async fn run(self, drain: DrainWatcher) {
        let drain = drain.into_observer();
        let ready = Router::new()
            .route("/readyz", get(readyz))
            .with_state((self.readiness, drain.clone()));
        let router = self
            .router
            .merge(ready)
            .layer(from_fn_with_state(self.local, local_only::check));
        let router = self.public.merge(router);

        let service = router.into_make_service_with_connect_info::<AdminConnection>();
        let served = axum::serve(self.listener, service).with_graceful_shutdown({
            let drain = drain.clone();
            async move { drain.finished().await }
        });

        // Stop at the end of the drain, even if idle keep-alive connections remain.
        tokio::select! {
            biased;
            ended = async { served.await } => {
                if let Err(error) = ended {
                    tracing::error!(%error, "admin endpoint failed");
                }
            }
            () = drain.finished() => {}
        }
    }
}

async fn readyz(State((readiness, drain)): State<(Readiness, DrainObserver)>) -> Response {
    if drain.is_draining() {
        return (StatusCode::SERVICE_UNAVAILABLE, "draining\n").into_response();
    }

    let pending = readiness.pending();
    if pending.is_empty() {
        return "ready\n".into_response();
    }

    let waiting: String = pending
        .iter()
        .map(|condition| format!("waiting for {condition}\n"))
        .collect();
    (StatusCode::SERVICE_UNAVAILABLE, waiting).into_response()
}

async fn metrics(State(registry): State<Arc<Registry>>) -> Response {
    const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let mut text = String::new();
    match prometheus_client::encoding::text::encode(&mut text, &registry) {
        Ok(()) => ([(header::CONTENT_TYPE, OPEN_METRICS)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{build_info, drain};

    async fn page(address: SocketAddr, path: &str) -> (u16, String) {
        let response = reqwest::get(format!("http://{address}{path}"))
            .await
            .unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    }

    #[tokio::test]
    async fn pod_cannot_read_the_routes_and_policies_of_other_namespaces() {
        let server = AdminServer::bind("127.0.0.1:0".parse().unwrap(), Readiness::new())
            .await
            .unwrap();
        let routes = Router::new().route("/routes/{name}", get(async || "private"));
        let server = server
            .metrics(Registry::default())
            .config("private")
            .merge(routes);
        let address = server.local_addr();
        let (_trigger, watcher) = drain::channel();
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(server.run(watcher));
        let get = async |source: [u8; 4], host: &str, path: &str| {
            let client = reqwest::Client::builder()
                .no_proxy()
                .local_address(std::net::IpAddr::from(source));
            let request = client
                .build()
                .unwrap()
                .get(format!("http://{address}{path}"));
            let response = request.header(header::HOST, host).send().await.unwrap();
            (response.status().as_u16(), response.text().await.unwrap())
        };
        // A sidecar forwards the connections of other pods from this address.
        let remote = [127, 0, 0, 6];
        let local = [127, 0, 0, 1];

        for path in ["/livez", "/readyz", "/metrics", "/metrics?format=text"] {
            assert_eq!(get(remote, "agent.example", path).await.0, 200, "{path}");
        }
        for path in ["/config", "/routes/web"] {
            let (status, text) = get(remote, "localhost", path).await;
            let command = format!("port-forward POD {}", address.port());
            assert!(
                status == 403 && text.contains(&command),
                "{path}: {status} {text}"
            );

            assert_eq!(get(local, "rebound.example", path).await.0, 421);
            assert_eq!(
                get(local, "localhost:8080", path).await,
                (200, "private".to_owned())
            );
        }
    }

    #[tokio::test]
    async fn admin_endpoint_serves_health_metrics_and_pages() {
        let readiness = Readiness::new();
        let gate = readiness.register("a snapshot");
        let mut registry = Registry::default();
        build_info::register(&mut registry, "sample");
        let server = AdminServer::bind("127.0.0.1:0".parse().unwrap(), readiness)
            .await
            .unwrap()
            .metrics(registry)
            .config("id = 1\n")
            .json("/status", || serde_json::json!({ "revision": 7 }));
        let address = server.local_addr();
        let (trigger, watcher) = drain::channel();
        let work = watcher.clone();
        let served = tokio::spawn(server.run(watcher));

        assert_eq!(page(address, "/livez").await, (200, "ok\n".to_owned()));
        assert_eq!(
            page(address, "/readyz").await,
            (503, "waiting for a snapshot\n".to_owned())
        );
        drop(gate);
        assert_eq!(page(address, "/readyz").await, (200, "ready\n".to_owned()));
        assert_eq!(page(address, "/config").await, (200, "id = 1\n".to_owned()));
        assert_eq!(
            page(address, "/status").await,
            (200, "{\"revision\":7}".to_owned())
        );
        assert!(
            page(address, "/metrics")
                .await
                .1
                .contains("isthmus_build_info{component=\"sample\"")
        );

        let draining = tokio::spawn(trigger.drain(Duration::from_secs(60)));
        work.wait().await;
        assert_eq!(
            page(address, "/readyz").await,
            (503, "draining\n".to_owned())
        );
        drop(work);
        draining.await.unwrap();
        served.await.unwrap();
    }
}
