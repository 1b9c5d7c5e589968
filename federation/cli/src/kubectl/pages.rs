//! Reads the HTTP pages of a component. It serves most of them only inside its pod, so they need a
//! forwarded port.

use std::time::Duration;

use reqwest::StatusCode;

use super::ForwardedPort;
use crate::failure::{Failure, Kind};

/// For the forwarded port, and for each page.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The pages of one pod. All requests share one forwarded port.
#[derive(Debug)]
pub(crate) struct Pages {
    pod: String,
    port: ForwardedPort,
    http: reqwest::Client,
}

impl Pages {
    /// Waits until `forward` has opened the port of the pod.
    pub(crate) async fn open(
        pod: &str,
        forward: impl Future<Output = Result<ForwardedPort, Failure>>,
    ) -> Result<Self, Failure> {
        let timed_out = |_| {
            Failure::new(
                Kind::Unreachable,
                format!("cannot connect to pod/{pod}: timed out"),
            )
        };

        let port = tokio::time::timeout(TIMEOUT, forward)
            .await
            .map_err(timed_out)??;
        let http = reqwest::Client::builder()
            .no_proxy()
            .timeout(TIMEOUT)
            .build();

        Ok(Self {
            pod: pod.to_owned(),
            port,
            http: http.map_err(|error| no_response(pod, &error))?,
        })
    }

    /// `path` has no leading slash. A missing page is a failure of the kind `NotFound`.
    pub(crate) async fn get(&self, path: &str) -> Result<String, Failure> {
        let failed = |error| no_response(&self.pod, &error);
        let response = self
            .http
            .get(format!("http://{}/{path}", self.port.address))
            .send()
            .await
            .map_err(failed)?;

        let status = response.status();
        let text = response.text().await.map_err(failed)?;
        if status.is_success() {
            return Ok(text);
        }

        let kind = if status == StatusCode::NOT_FOUND {
            Kind::NotFound
        } else {
            Kind::Unreachable
        };

        Err(Failure::new(
            kind,
            format!("pod/{} responds with {status}: {}", self.pod, text.trim()),
        ))
    }
}

fn no_response(pod: &str, error: &reqwest::Error) -> Failure {
    Failure::new(
        Kind::Unreachable,
        format!("pod/{pod} does not respond: {error}"),
    )
    .hint("check that the pod runs, and read its log")
}
