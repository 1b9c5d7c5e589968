//! Repeats HTTP health checks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_policy::health_check::{CheckTarget, Verdict};
use futures::stream::{self, BoxStream, StreamExt};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use tokio::time::sleep;
use tokio_stream::StreamMap;

const INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// For the whole request. It exceeds [`CONNECT_TIMEOUT`], which tells the two failures apart.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Number of equal results in a row that change a verdict.
const THRESHOLD: u32 = 2;

/// The checks of some targets. They make progress in [`HttpProber::changed`].
#[derive(Default)]
pub(crate) struct HttpProber {
    checks: StreamMap<CheckTarget, BoxStream<'static, Verdict>>,
    verdicts: BTreeMap<CheckTarget, Verdict>,
}

impl HttpProber {
    /// Checks exactly these targets from now on.
    pub(crate) fn follow(&mut self, targets: &BTreeSet<CheckTarget>) {
        for (target, _) in self
            .verdicts
            .extract_if(.., |target, _| !targets.contains(target))
        {
            self.checks.remove(&target);
        }

        for target in targets {
            self.verdicts.entry(target.clone()).or_insert_with(|| {
                self.checks.insert(target.clone(), verdicts(target));
                Verdict::Pending
            });
        }
    }

    pub(crate) fn verdicts(&self) -> &BTreeMap<CheckTarget, Verdict> {
        &self.verdicts
    }

    /// Waits until a verdict changes. Cancel-safe.
    pub(crate) async fn changed(&mut self) {
        while let Some((target, verdict)) = self.checks.next().await {
            if self.verdicts.get(&target) != Some(&verdict) {
                tracing::info!(address = %target.address, host = target.host, %verdict, "the result of a health check has changed");
                self.verdicts.insert(target, verdict);
                return;
            }
        }

        std::future::pending().await
    }
}

/// The results that have reached the threshold.
fn verdicts(target: &CheckTarget) -> BoxStream<'static, Verdict> {
    let scheme = if target.is_https { "https" } else { "http" };
    let url = format!(
        "{scheme}://{}:{}{}",
        target.host,
        target.address.port(),
        target.path
    );

    // The request has no secret, and only its status counts. So any certificate will do.
    let client = Client::builder()
        .resolve(&target.host, target.address)
        .tls_danger_accept_invalid_certs(true)
        .no_proxy()
        .redirect(Policy::none())
        .pool_max_idle_per_host(0)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(TIMEOUT)
        .user_agent("isthmus-health-check")
        .build();
    let Ok(client) = client else {
        return stream::iter([Verdict::NoConnection]).boxed();
    };

    let next = move |mut last: Verdict| {
        let client = client.clone();
        let url = url.clone();

        async move {
            let mut count = 0;
            while count < THRESHOLD {
                let result = check(&client, &url).await;
                count = if result.is_failure() == last.is_failure() {
                    count + 1
                } else {
                    1
                };
                last = result;
                sleep(INTERVAL).await;
            }

            Some((last, last))
        }
    };

    stream::unfold(Verdict::Pending, next).boxed()
}

async fn check(client: &Client, url: &str) -> Verdict {
    match client
        .get(url)
        .send()
        .await
        .map(|response| response.status())
    {
        Ok(status) if status >= StatusCode::INTERNAL_SERVER_ERROR => {
            Verdict::ServerError(status.as_u16())
        }
        Ok(status) if status.is_client_error() => Verdict::Rejected(status.as_u16()),
        Ok(_) => Verdict::Passing,
        Err(error) if error.is_timeout() && !error.is_connect() => Verdict::TimedOut,
        Err(_) => Verdict::NoConnection,
    }
}
