//! Shared by tests of failover: a service that `west` and `south` export, and clients in `east`.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::{StreamExt, stream};
use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestJournalSpec, RequestRecord};
pub use multi_cluster_e2e_lab::client::proxy::Proxy;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::samples::NAMESPACE;
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_lab::wan::{LinkChange, LinkStatus};

use crate::{TIMEOUT, run_isthmus, start_lab};

/// Name of the service.
pub const SERVICE: &str = "echo";
/// Number of clients of one journal, and so the maximum number of requests in flight.
pub const CLIENTS: u32 = 10;
/// Number of requests in a sample.
pub const SAMPLE: usize = 400;
/// Number of consecutive requests after which traffic counts as stable.
const STABLE: usize = 100;

/// The default policy prefers the nearer exporter. With these delays, both exporters stay in one
/// tier unless a busy machine adds 80 ms to the median round trip of one link.
const WAN: &str = "east-west=150ms,east-south=150ms,west-servers=0ms";
/// By default, an exporter gets no requests for 30 s after an outage, and then a growing share.
const RETURN_TIMEOUT: Duration = Duration::from_secs(90);
/// Number of concurrent requests of a sample over simulated links. Without their delay, concurrent
/// requests would only queue for the CPU.
const SAMPLE_CONCURRENCY: usize = 10;

/// Starts a lab in which `west` and `south` export the service, without a FailoverPolicy.
pub async fn start_two_exporters(envoy: bool) -> anyhow::Result<Arc<Lab>> {
    let spec = LabSpec {
        envoy,
        wan: WAN.parse()?,
        ..LabSpec::default()
    };
    let lab = start_lab(&["east", "west", "south"], spec).await?;

    add_exporter(&lab, "south", SERVICE)?;
    for cluster in ["west", "south"] {
        wait_answered_by(&lab, cluster).await?;
    }

    Ok(lab)
}

/// Waits until `cluster` responds to a new connection from `east`.
pub async fn wait_answered_by(lab: &Lab, cluster: &str) -> anyhow::Result<()> {
    let url = format!("http://{}/", host());
    let check = || async {
        let backend = lab
            .curl("east", &url)
            .await
            .and_then(|response| response.backend());

        Ok(match backend {
            Ok(backend) if backend.cluster == cluster => Condition::Met(()),
            Ok(backend) => Condition::NotMet(format!("{} responded", backend.cluster)),
            Err(error) => Condition::NotMet(format!("{error:#}")),
        })
    };

    let answered = wait_until(
        &format!("{cluster} to respond to a request from east"),
        RETURN_TIMEOUT,
        check,
    )
    .await;

    if answered.is_err() {
        let service = format!("{NAMESPACE}/{SERVICE}");
        println!(
            "{}",
            run_isthmus(lab, &["explain", &service, "--from", "east"]).await?
        );
    }

    answered.map(drop)
}

fn host() -> String {
    format!("{SERVICE}.{NAMESPACE}.svc.clusterset.local:{SERVICE_PORT}")
}

/// Starts clients in `east` that send requests continuously, each with at most `attempts` attempts.
pub async fn start_clients(
    lab: &Lab,
    proxy: Proxy,
    attempts: u32,
) -> anyhow::Result<RequestJournal> {
    RequestJournal::start(RequestJournalSpec {
        attempts,
        ..request_spec(lab, proxy).await?
    })
    .await
}

/// Requests from clients in `east`: one attempt each, on persistent connections.
pub async fn request_spec(lab: &Lab, proxy: Proxy) -> anyhow::Result<RequestJournalSpec> {
    let host = host();
    let dial = match proxy {
        Proxy::Gateway => {
            let name = host.split(':').next().unwrap_or_default();
            let vip = lab
                .dig("east", name, "A")
                .await?
                .addresses()
                .first()
                .copied();
            (vip.context("the service has no address")?, SERVICE_PORT).into()
        }
        Proxy::Envoy => {
            lab.cluster("east")?
                .envoy
                .as_ref()
                .context("east has no Envoy")?
                .outbound
        }
    };

    let timeout = Duration::from_secs(5);
    let clients = CLIENTS;
    let rate = 100;
    let attempts = 1;
    let requests_per_connection = None;

    Ok(RequestJournalSpec {
        dial,
        host,
        clients,
        rate,
        requests_per_connection,
        attempts,
        timeout,
    })
}

/// Sends [`SAMPLE`] requests from `east` to `service` and returns how many `west` responded to.
pub async fn count_west(lab: &Lab, service: &str) -> anyhow::Result<usize> {
    let url = format!("http://{service}.{NAMESPACE}.svc.clusterset.local:{SERVICE_PORT}/");
    let concurrency = if lab.wan().is_ok() {
        SAMPLE_CONCURRENCY
    } else {
        1
    };
    let mut responses = stream::iter(0..SAMPLE)
        .map(|_| lab.curl("east", &url))
        .buffer_unordered(concurrency);

    let mut west = 0;
    while let Some(response) = responses.next().await {
        west += usize::from(response?.backend()?.cluster == "west");
    }
    Ok(west)
}

/// Waits until the result of [`count_west`] is in `expected`, and returns how long that took.
pub async fn wait_west_count(
    lab: &Lab,
    service: &str,
    expected: RangeInclusive<usize>,
) -> anyhow::Result<Duration> {
    let check = || async {
        let west = count_west(lab, service).await?;
        let met = expected.contains(&west);
        Ok(if met {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{west} of {SAMPLE}"))
        })
    };

    let what = format!("west to respond to {expected:?} of {SAMPLE} requests");

    // One check sends many requests, which take long while other tests use all cores.
    Ok(wait_until(&what, 5 * TIMEOUT, check).await?.1)
}

/// Waits until `cluster` responds to all requests of a journal at the first attempt.
pub async fn wait_all_answered_by(journal: &RequestJournal, cluster: &str) -> anyhow::Result<()> {
    let start = journal.len();
    let check = || async {
        let now = journal.len();
        if now < start + STABLE {
            return Ok(Condition::NotMet(format!("{} requests", now - start)));
        }

        let expected = |record: &&RequestRecord| {
            record.failures == 0 && record.answered_by.as_deref() == Some(cluster)
        };
        let last = journal.since(now - STABLE);
        let other = last.iter().find(|record| !expected(record));
        Ok(other.map_or(Condition::Met(()), |record| {
            Condition::NotMet(format!("{record:?}"))
        }))
    };

    wait_until(
        &format!("{cluster} to respond to all requests"),
        TIMEOUT,
        check,
    )
    .await
    .map(drop)
}

/// Requests that failed in all attempts.
pub fn unanswered(records: &[RequestRecord]) -> Vec<&RequestRecord> {
    records
        .iter()
        .filter(|record| record.answered_by.is_none())
        .collect()
}

/// Changes the status of the link between two clusters.
pub fn set_link(lab: &Lab, ends: [&str; 2], status: LinkStatus) -> anyhow::Result<()> {
    lab.wan()?
        .change(ends, &LinkChange::Status(status))
        .map(drop)
}
