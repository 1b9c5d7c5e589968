//! The loads on a long link, and their targets.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::bail;
use clap::ValueEnum;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::Options;
use super::http::{Client, Server};
use crate::bench_result::BenchResult;
use crate::samples::Samples;

/// Slow start is over after this many round trips.
const WARM_UP_ROUND_TRIPS: u32 = 50;
/// Longer than an Envoy keeps an idle connection to a pod without a proxy.
const SPARSE_INTERVAL: Duration = Duration::from_secs(5);
const SMALL_BYTES: u64 = 1_000;
const PAGE_BYTES: u64 = 20_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Case {
    /// One download.
    Download,
    /// One upload.
    Upload,
    /// 16 downloads.
    Downloads,
    /// 16 uploads.
    Uploads,
    /// Small requests on 4 connections beside 4 downloads.
    Mixed,
    /// Pages of 20 kB on 64 connections.
    Pages,
    /// The first response on a new connection.
    Connect,
    /// One request every 5 s on an open connection.
    Sparse,
}

/// Mbit/s, or the median latency in milliseconds.
pub(super) struct Measurement {
    pub(super) value: f64,
    pub(super) samples: u64,
}

impl Case {
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(super) fn default_loss(self) -> &'static str {
        match self {
            Self::Downloads | Self::Uploads | Self::Mixed | Self::Pages => "0.1%",
            Self::Download | Self::Upload | Self::Connect | Self::Sparse => "0%",
        }
    }

    /// Whether paths would disturb each other if they were measured at the same time.
    pub(super) fn loads_link(self) -> bool {
        !matches!(self, Self::Connect | Self::Sparse)
    }

    pub(super) fn result(
        self,
        path: &str,
        ours: &Measurement,
        direct: &Measurement,
    ) -> BenchResult {
        let case = format!("{}/{path}", self.name());
        let latency =
            || BenchResult::lower_is_better("wan", &case, "p50", "ms", ours.value, ours.samples);

        let (result, target) = match self {
            Self::Download | Self::Upload | Self::Downloads | Self::Uploads => (
                BenchResult::higher_is_better(
                    "wan",
                    &case,
                    "throughput",
                    "Mbit/s",
                    ours.value,
                    ours.samples,
                ),
                0.9,
            ),
            Self::Mixed | Self::Pages => (latency(), 1.2),
            Self::Connect | Self::Sparse => (latency(), 1.1),
        };

        result
            .compared_with("direct", direct.value)
            .with_target_ratio(target)
    }

    pub(super) async fn measure(
        self,
        address: SocketAddr,
        server: &Server,
        options: &Options,
    ) -> anyhow::Result<Measurement> {
        let run = Run::new(address, options);
        let received = server.count_new_uploads();
        let download = async || Client::connect(address).await?.download(&received).await;
        let upload = async || Client::connect(address).await?.upload().await;

        match self {
            Self::Download => beside(1, download, run.throughput(&received)).await,
            Self::Upload => beside(1, upload, run.throughput(&received)).await,
            Self::Downloads => beside(16, download, run.throughput(&received)).await,
            Self::Uploads => beside(16, upload, run.throughput(&received)).await,
            Self::Mixed => beside(4, download, run.requests(4, SMALL_BYTES)).await,
            Self::Pages => run.requests(64, PAGE_BYTES).await,
            Self::Connect => run.new_connections().await,
            Self::Sparse => run.sparse_requests().await,
        }
    }
}

/// The latency of small requests on one connection of an idle link.
pub(super) async fn idle_latency(
    address: SocketAddr,
    options: &Options,
) -> anyhow::Result<Measurement> {
    Run::new(address, options).requests(1, SMALL_BYTES).await
}

/// Measures while `count` endless transfers run.
async fn beside(
    count: usize,
    transfer: impl AsyncFn() -> anyhow::Result<()>,
    measurement: impl Future<Output = anyhow::Result<Measurement>>,
) -> anyhow::Result<Measurement> {
    tokio::select! {
        measured = measurement => measured,
        ended = try_join_all((0..count).map(|_| transfer())) => {
            ended?;
            bail!("the transfers ended early")
        }
    }
}

fn median(latencies: Vec<Duration>) -> Measurement {
    let samples = Samples::from_iter(latencies);
    Measurement {
        value: samples.percentile_ms(50),
        samples: samples.count(),
    }
}

/// One case on one path.
struct Run {
    address: SocketAddr,
    warm_up: Duration,
    time: Duration,
}

impl Run {
    fn new(address: SocketAddr, options: &Options) -> Self {
        let warm_up = options.round_trip * WARM_UP_ROUND_TRIPS;
        let time = Duration::from_secs(options.seconds);
        Self {
            address,
            warm_up,
            time,
        }
    }

    async fn throughput(&self, received_bytes: &AtomicU64) -> anyhow::Result<Measurement> {
        sleep(self.warm_up).await;
        let started = Instant::now();
        let before = received_bytes.load(Ordering::Relaxed);
        sleep(self.time).await;

        let megabits = (received_bytes.load(Ordering::Relaxed) - before) as f64 * 8e-6;
        Ok(Measurement {
            value: megabits / started.elapsed().as_secs_f64(),
            samples: 1,
        })
    }

    async fn requests(&self, connections: u32, bytes: u64) -> anyhow::Result<Measurement> {
        let start = Instant::now() + self.warm_up;
        let clients = (0..connections).map(async |number| {
            // Different pauses keep the clients from sending in step.
            let pause = Duration::from_millis(20) * number / connections;
            sleep(pause * 10).await;

            let mut client = Client::connect(self.address).await?;

            let mut latencies = Vec::new();
            while latencies.is_empty() || start.elapsed() < self.time {
                let is_warm = Instant::now() >= start;
                let latency = client.get(bytes).await?;
                if is_warm {
                    latencies.push(latency);
                }
                sleep(pause).await;
            }

            anyhow::Ok(latencies)
        });

        Ok(median(try_join_all(clients).await?.concat()))
    }

    async fn new_connections(&self) -> anyhow::Result<Measurement> {
        let start = Instant::now();

        let mut latencies = Vec::new();
        while start.elapsed() < self.time {
            let started = Instant::now();
            Client::connect(self.address)
                .await?
                .get(SMALL_BYTES)
                .await?;
            latencies.push(started.elapsed());
        }

        Ok(median(latencies))
    }

    /// Takes twice the time, because it yields few samples.
    async fn sparse_requests(&self) -> anyhow::Result<Measurement> {
        let mut client = Client::connect(self.address).await?;
        client.get(SMALL_BYTES).await?;

        let start = Instant::now();
        let mut latencies = Vec::new();
        while start.elapsed() < self.time * 2 {
            sleep(SPARSE_INTERVAL).await;
            latencies.push(client.get(SMALL_BYTES).await?);
        }

        Ok(median(latencies))
    }
}
