//! Light traffic: one request at a time, and an occasional connection.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::bench_result::BenchResult;
use crate::gateway::load::{self, MESSAGE};
use crate::gateway::relay::Relay;
use crate::program::median;
use crate::samples::Samples;

/// Number of requests of one round.
const REQUESTS: usize = 5_000;
/// Number of occasional connections of one round.
const CONNECTIONS: usize = 4;
/// The time between two occasional connections through one pair of proxies.
const PAUSE: Duration = Duration::from_millis(2_500);
/// How long the CPU time after a connection still counts for it.
const CLOSE_TIME: Duration = Duration::from_millis(5);

/// The measurements of one pair of proxies.
#[derive(Default)]
struct Measured {
    cpu_micros: Vec<f64>,
    latencies: Samples,
}

/// Measures the pairs in turns. The first pair is that of Isthmus.
pub(super) async fn measure(pairs: &[&Relay], rounds: usize) -> anyhow::Result<Vec<BenchResult>> {
    let mut requests = Vec::from_iter(pairs.iter().map(|_| Measured::default()));
    for _ in 0..rounds {
        for (pair, measured) in pairs.iter().zip(&mut requests) {
            send_requests(pair, measured).await?;
        }
    }

    let mut connections = Vec::from_iter(pairs.iter().map(|_| Measured::default()));
    for _ in 0..rounds * CONNECTIONS {
        for (pair, measured) in pairs.iter().zip(&mut connections) {
            sleep(PAUSE / u32::try_from(pairs.len())?).await;
            connect_once(pair, measured).await?;
        }
    }

    let mut results = report("one request at a time", &requests);
    results.extend(report("connection every 2.5 s", &connections));
    Ok(results)
}

async fn send_requests(pair: &Relay, measured: &mut Measured) -> anyhow::Result<()> {
    let mut stream = load::connect(pair.address, &pair.hello).await?;
    let before = pair.exact_cpu()?;

    for _ in 0..REQUESTS {
        let start = Instant::now();
        load::exchange(&mut stream, &[7; MESSAGE]).await?;
        measured.latencies.add(start.elapsed());
    }

    let cpu = pair.exact_cpu()?.saturating_sub(before);
    measured.cpu_micros.push(micros(cpu) / REQUESTS as f64);
    Ok(())
}

async fn connect_once(pair: &Relay, measured: &mut Measured) -> anyhow::Result<()> {
    let before = pair.exact_cpu()?;
    let start = Instant::now();
    let stream = load::connect(pair.address, &pair.hello).await?;
    measured.latencies.add(start.elapsed());

    drop(stream);
    sleep(CLOSE_TIME).await;
    let cpu = pair.exact_cpu()?.saturating_sub(before);
    measured.cpu_micros.push(micros(cpu));
    Ok(())
}

fn report(case: &'static str, pairs: &[Measured]) -> Vec<BenchResult> {
    let Some((ours, theirs)) = pairs.split_first() else {
        return Vec::new();
    };

    let mut results = Vec::new();
    for (index, (metric, value)) in ours.values().into_iter().enumerate() {
        let samples = ours.latencies.count();
        let result = BenchResult::lower_is_better("node", case, metric, "us", value, samples);

        results.push(
            match theirs
                .first()
                .and_then(|it| it.values().get(index).copied())
            {
                Some((_, other)) => result.compared_with("ztunnel", other),
                None => result,
            },
        );
    }
    results
}

impl Measured {
    /// The metrics, in microseconds.
    fn values(&self) -> [(&'static str, f64); 3] {
        [
            ("cpu", median(&self.cpu_micros)),
            ("p50", self.latencies.percentile_ms(50) * 1e3),
            ("p99", self.latencies.percentile_ms(99) * 1e3),
        ]
    }
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
