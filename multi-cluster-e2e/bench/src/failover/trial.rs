//! One fault under load, and its effect on the requests.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use federation_api::federation::DrainRequest;
use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestRecord};
use multi_cluster_e2e_lab::client::proxy::Proxy;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};

use super::SLOW;
use super::lab::{CLIENTS, FailoverLab};

/// Maximum duration of a failover.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Number of consecutive unaffected requests after which the failover is complete.
const STABLE: usize = 250;
/// Requests per connection in drain trials, because a drain moves only new connections.
const REQUESTS_BEFORE_RECONNECT: u32 = 10;

/// What happens to `west`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// Its gateway is killed, so connections are refused.
    #[value(name = "killed")]
    GatewayKilled,
    /// The workload is killed.
    #[value(name = "backend")]
    BackendKilled,
    /// Its gateway is suspended, so connections open but receive no response.
    #[value(name = "silent")]
    GatewaySuspended,
    /// An operator drains and undrains the cluster.
    #[value(name = "drain")]
    Drained,
}

impl Fault {
    /// Target for the p99 of the failover time.
    pub(super) fn target(self) -> Option<Duration> {
        match self {
            Self::GatewayKilled | Self::BackendKilled => Some(Duration::from_millis(200)),
            Self::GatewaySuspended => Some(Duration::from_millis(1_500)),
            Self::Drained => None,
        }
    }

    async fn inject(self, lab: &Lab) -> anyhow::Result<()> {
        match self {
            Self::GatewayKilled => lab.stop("west-gateway", true).await,
            Self::BackendKilled => lab.stop("west-echo-1", true).await,
            Self::GatewaySuspended => lab.pause("west-gateway").await,
            Self::Drained => drain(lab, 0).await,
        }
    }

    async fn repair(self, lab: &Lab) -> anyhow::Result<()> {
        match self {
            Self::GatewayKilled => {
                lab.start("west-gateway").await?;
                lab.wait_ready("west-gateway", lab.cluster("west")?.gateway_http)
                    .await
                    .map(drop)
            }
            Self::BackendKilled => lab.start("west-echo-1").await.map(drop),
            Self::GatewaySuspended => lab.resume("west-gateway").await,
            Self::Drained => drain(lab, 100).await,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::GatewayKilled => "killed",
            Self::BackendKilled => "backend",
            Self::GatewaySuspended => "silent",
            Self::Drained => "drain",
        })
    }
}

async fn drain(lab: &Lab, percent: u32) -> anyhow::Result<()> {
    // Some sample services have no other exporter, but receive no requests.
    let cluster = "west".to_owned();

    let gateway = String::new();
    let request = DrainRequest {
        cluster,
        percent,
        over_seconds: 1,
        force: true,
        gateway,
    };

    lab.operator()?.drain(&request).await?;
    Ok(())
}

/// Result of one trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Trial {
    /// Time from the fault to the end of the last affected request.
    pub(super) failover_time: Duration,
    /// Time from the fault until no new request is affected.
    pub(super) move_time: Duration,
    /// Failed requests of clients that retry.
    pub(super) failed_with_retries: u32,
    /// Failed requests of clients without retries that started before the fault.
    pub(super) failed_in_flight: u32,
    /// Failed requests of clients without retries that started after the fault.
    pub(super) failed_later: u32,
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            failover_time,
            move_time,
            failed_with_retries,
            failed_in_flight,
            failed_later,
        } = self;

        write!(
            f,
            "failover in {} ms, of new requests in {} ms; failed: {failed_with_retries} with retries, \
             {failed_in_flight} in flight, {failed_later} later",
            failover_time.as_millis(),
            move_time.as_millis()
        )
    }
}

pub(super) async fn run(lab: &FailoverLab, proxy: Proxy, fault: Fault) -> anyhow::Result<Trial> {
    lab.prepare(proxy).await?;
    let per_connection = if fault == Fault::Drained {
        Some(REQUESTS_BEFORE_RECONNECT)
    } else {
        None
    };

    let retrying = lab.start_clients(proxy, 5, per_connection).await?;
    let single = lab.start_clients(proxy, 1, per_connection).await?;

    for journal in [&retrying, &single] {
        wait_records(journal, 0, "the first requests", |records| {
            records.len() >= STABLE / 5
        })
        .await?;
    }

    let start = Instant::now();
    fault.inject(&lab.lab).await?;
    let injection = Injection {
        start,
        end: Instant::now(),
    };

    for journal in [&retrying, &single] {
        wait_records(
            journal,
            journal.len(),
            "requests to leave west",
            failover_is_complete,
        )
        .await?;
    }

    let until_failover = [retrying.since(0), single.since(0)].concat();
    fault.repair(&lab.lab).await?;

    if fault == Fault::Drained {
        let returned = |records: &[RequestRecord]| records.iter().any(is_from_west);
        wait_records(
            &single,
            single.len(),
            "requests to return to west",
            returned,
        )
        .await?;
    }

    Ok(injection.evaluate(
        &until_failover,
        &retrying.stop().await,
        &single.stop().await,
    ))
}

fn is_from_west(record: &RequestRecord) -> bool {
    record.answered_by.as_deref() == Some("west")
}

fn is_affected(record: &RequestRecord) -> bool {
    record.failures > 0 || record.ended - record.started > SLOW
}

/// Whether the last requests include all clients, were not affected, and went to the other cluster.
fn failover_is_complete(records: &[RequestRecord]) -> bool {
    let last = records
        .len()
        .checked_sub(STABLE)
        .and_then(|from| records.get(from..))
        .unwrap_or_default();

    let clients: BTreeSet<u32> = last.iter().map(|record| record.client).collect();
    clients.len() == CLIENTS as usize
        && !last
            .iter()
            .any(|record| is_from_west(record) || is_affected(record))
}

/// Waits until the records of a journal, from index `from`, meet a condition.
async fn wait_records(
    journal: &RequestJournal,
    from: usize,
    what: &str,
    condition: impl Fn(&[RequestRecord]) -> bool,
) -> anyhow::Result<()> {
    let check = || async {
        let records = journal.since(from);
        Ok(if condition(&records) {
            Condition::Met(())
        } else {
            Condition::NotMet(format!(
                "{} requests, the last {:?}",
                records.len(),
                records.last()
            ))
        })
    };

    wait_until(what, TIMEOUT, check).await.map(drop)
}

/// When a fault was injected. This takes some time, for example until a killed process has exited.
#[derive(Debug, Clone, Copy)]
struct Injection {
    start: Instant,
    end: Instant,
}

impl Injection {
    /// Time from the start to the end of the last affected request.
    fn failover_time(&self, records: &[RequestRecord]) -> Duration {
        let affected = records
            .iter()
            .filter(|record| record.ended > self.start && is_affected(record));
        affected
            .map(|record| record.ended - self.start)
            .max()
            .unwrap_or_default()
    }

    /// Time from the start until the first request after the last affected one was sent. While all
    /// clients wait for a response, none is sent.
    fn move_time(&self, records: &[RequestRecord]) -> Duration {
        let affected = records
            .iter()
            .filter(|record| record.ended > self.start && is_affected(record));
        let Some(last) = affected.map(|record| record.started).max() else {
            return Duration::ZERO;
        };

        let next = records
            .iter()
            .map(|record| record.started)
            .filter(|started| *started > last)
            .min();
        next.unwrap_or(last).saturating_duration_since(self.start)
    }

    fn evaluate(
        &self,
        until_failover: &[RequestRecord],
        retrying: &[RequestRecord],
        single: &[RequestRecord],
    ) -> Trial {
        let count_failed = |records: &[RequestRecord], matches: &dyn Fn(&RequestRecord) -> bool| {
            let failed = records
                .iter()
                .filter(|record| record.answered_by.is_none() && matches(record));
            u32::try_from(failed.count()).unwrap_or(u32::MAX)
        };

        Trial {
            failover_time: self.failover_time(until_failover),
            move_time: self.move_time(until_failover),
            failed_with_retries: count_failed(retrying, &|_| true),
            failed_in_flight: count_failed(single, &|record| record.started <= self.end),
            failed_later: count_failed(single, &|record| record.started > self.end),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failover_ends_with_the_last_affected_request() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let record = |started, ended, failures, cluster: Option<&str>| RequestRecord {
            client: 0,
            started: at(started),
            ended: at(ended),
            failures,
            last_error: None,
            answered_by: cluster.map(str::to_owned),
        };

        // The first request failed before the fault, and the last one was not affected.
        let retrying = [
            record(0, 10, 1, Some("west")),
            record(99, 140, 1, Some("south")),
            record(200, 201, 0, Some("south")),
        ];

        let single = [
            record(90, 110, 1, None),
            record(101, 120, 1, None),
            record(120, 230, 0, Some("south")),
        ];

        let injection = Injection {
            start: at(95),
            end: at(100),
        };

        let expected = Trial {
            failover_time: Duration::from_millis(135),
            move_time: Duration::from_millis(105),
            failed_with_retries: 0,
            failed_in_flight: 1,
            failed_later: 1,
        };

        assert_eq!(
            injection.evaluate(&[&retrying[..], &single].concat(), &retrying, &single),
            expected
        );

        let later = Injection {
            start: at(300),
            end: at(300),
        };
        assert_eq!(later.failover_time(&retrying), Duration::ZERO);
    }
}
