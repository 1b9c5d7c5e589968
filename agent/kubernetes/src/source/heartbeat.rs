//! Confirms that the API server reaches its storage. Without etcd, it still answers pings and keeps
//! its watches open.

use std::time::Duration;

use kube::Client;
use tokio::time::{sleep, timeout};

use super::SourceStatus;
use super::watch::get;
use crate::connect::ApiServerError;

/// The API server reads a single object without a `resourceVersion` from etcd, not from its cache.
const PATH: &str = "/api/v1/namespaces/default";
/// Time between a response and the next request.
const INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(7);

/// Records the result of each request in `status`. Never returns.
pub(super) async fn run(client: Client, status: SourceStatus) {
    loop {
        sleep(INTERVAL).await;
        let problem = match timeout(TIMEOUT, get(&client, PATH)).await {
            // The watch of namespaces reports a missing permission.
            Ok(Ok(_) | Err(ApiServerError::NotFound { .. } | ApiServerError::Forbidden { .. })) => {
                None
            }
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some(format!(
                "the API server does not respond within {} s; check it, its etcd and its load balancer",
                TIMEOUT.as_secs()
            )),
        };

        match (status.heartbeat_problem(), &problem) {
            (None, Some(problem)) => {
                tracing::warn!(problem, "the view of the cluster may be stale")
            }
            (Some(_), None) => tracing::info!("the API server responds again"),
            _ => {}
        }
        status.set_heartbeat_problem(problem);
    }
}
