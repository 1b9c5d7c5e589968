//! Makes the sample backend a part of an application with several services.

use std::num::{NonZeroU16, NonZeroU32};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use reqwest::{Client, Url};
use tokio::time::Instant;

use super::workers::Workers;

/// An application passes the headers with these prefixes on, so that proxies can link their spans.
const TRACE_HEADERS: [&str; 5] = ["traceparent", "tracestate", "b3", "x-b3-", "x-request-id"];

/// What a backend does before it responds.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Behavior {
    /// Request this URL first, and respond with 502 if that fails.
    #[arg(long)]
    upstream: Option<Url>,
    /// Respond to this share of the requests with 500.
    #[arg(long, env = "FAIL_PERCENT", default_value_t = 0)]
    fail_percent: u8,
    /// Occupy a worker for this long with each request.
    #[arg(long, requires = "workers")]
    service_time_ms: Option<NonZeroU32>,
    /// Number of workers. A request that would wait more than 500 ms for a worker gets status 503.
    #[arg(long, requires = "service_time_ms")]
    workers: Option<NonZeroU16>,
}

impl Behavior {
    pub(super) fn apply(self, router: Router) -> anyhow::Result<Router> {
        // The image has no CA certificates.
        let client = Client::builder().no_proxy().tls_certs_only([]).build()?;

        let workers = self
            .workers
            .zip(self.service_time_ms)
            .map(|(count, millis)| {
                Arc::new(Workers::new(
                    count,
                    Duration::from_millis(millis.get().into()),
                    Instant::now(),
                ))
            });

        Ok(router.layer(from_fn_with_state((self, client, workers), handle)))
    }
}

async fn handle(
    State((behavior, client, workers)): State<(Behavior, Client, Option<Arc<Workers>>)>,
    request: Request,
    next: Next,
) -> Response {
    if rand::random_range(0..100) < behavior.fail_percent {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    }

    if let Some(workers) = workers {
        let Some(end) = workers.admit(Instant::now()) else {
            return StatusCode::SERVICE_UNAVAILABLE.into_response();
        };
        tokio::time::sleep_until(end).await;
    }

    if let Some(url) = behavior.upstream {
        let headers = request.headers().iter().filter(|(name, _)| {
            TRACE_HEADERS
                .iter()
                .any(|prefix| name.as_str().starts_with(prefix))
        });

        let upstream = headers.fold(client.get(url), |upstream, (name, value)| {
            upstream.header(name, value)
        });
        if let Err(error) = async { upstream.send().await?.error_for_status()?.bytes().await }.await
        {
            return (StatusCode::BAD_GATEWAY, error.to_string()).into_response();
        }
    }

    next.run(request).await
}
