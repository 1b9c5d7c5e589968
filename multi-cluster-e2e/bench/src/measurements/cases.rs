//! The changes, and what must follow them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use federation_api::federation::Period;
use multi_cluster_e2e_lab::client::caller::unavailable_time;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wan::{LinkChange, LinkStatus};
use tokio::time::sleep;

use super::{Clusterset, Options, problems, round_trip_error, set_round_trip, time_until};
use crate::bench_result::BenchResult;

const IN_USE: [&str; 2] = ["east", "west"];
const IDLE: [&str; 2] = ["west", "south"];
const WEB_POD: &str = "west-web-1";
const OUTAGE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Case {
    /// A link in use goes from 30 to 380 ms, and back.
    Slow,
    /// The same for a link without traffic.
    Idle,
    /// A link is cut, and then the only pod of a service stops.
    Outage,
    /// Jitter, spikes, a link that becomes faster, and busy CPUs.
    Noise,
}

impl Case {
    pub(super) async fn measure(
        self,
        clusterset: Clusterset,
        options: &Options,
    ) -> anyhow::Result<Vec<BenchResult>> {
        match self {
            Self::Slow => slow_link(&clusterset).await,
            Self::Idle => idle_link(&clusterset.lab).await,
            Self::Outage => outages(clusterset).await,
            Self::Noise => noise(&clusterset, Duration::from_secs(options.seconds)).await,
        }
    }
}

fn row(case: &str, metric: &'static str, unit: &'static str, value: f64) -> BenchResult {
    BenchResult::lower_is_better("measurements", case, metric, unit, value, 1)
}

async fn time_until_shown(lab: &Lab, link: [&str; 2], millis: u32) -> anyhow::Result<f64> {
    time_until(async || Ok(round_trip_error(lab, link, millis).await? <= 10.0)).await
}

async fn time_until_healthy(lab: &Lab) -> anyhow::Result<f64> {
    time_until(async || Ok(problems(lab).await?.is_empty())).await
}

async fn slow_link(Clusterset { lab, shop, .. }: &Clusterset) -> anyhow::Result<Vec<BenchResult>> {
    let steady = round_trip_error(lab, IN_USE, 30).await?;

    set_round_trip(lab, IN_USE, 380, 0)?;
    let (slower, reported, left) = tokio::try_join!(
        time_until_shown(lab, IN_USE, 380),
        time_until(async || Ok(problems(lab).await?.iter().any(|it| it == "link_slow"))),
        time_until(async || Ok(shop.is_served_by("south"))),
    )?;

    set_round_trip(lab, IN_USE, 30, 0)?;
    let (faster, ended) =
        tokio::try_join!(time_until_shown(lab, IN_USE, 30), time_until_healthy(lab))?;

    Ok(vec![
        // One millisecond of 30.
        row("steady", "error", "%", steady).with_target(3.3),
        row("slower", "shown", "s", slower).with_target(20.0),
        row("slower", "reported", "s", reported),
        row("slower", "avoided", "s", left).with_target(60.0),
        row("faster", "shown", "s", faster).with_target(20.0),
        row("faster", "ended", "s", ended).with_target(15.0),
    ])
}

async fn idle_link(lab: &Lab) -> anyhow::Result<Vec<BenchResult>> {
    time_until_shown(lab, IDLE, 60).await?;

    let mut results = Vec::new();
    for (case, millis) in [("idle/slower", 380), ("idle/faster", 60)] {
        set_round_trip(lab, IDLE, millis, 0)?;
        let shown = time_until_shown(lab, IDLE, millis).await?;
        results.push(row(case, "shown", "s", shown).with_target(60.0));
    }
    Ok(results)
}

async fn outages(clusterset: Clusterset) -> anyhow::Result<Vec<BenchResult>> {
    let lab = &clusterset.lab;
    let set_link = |status| lab.wan()?.change(IN_USE, &LinkChange::Status(status));

    let start = SystemTime::now();
    set_link(LinkStatus::Down)?;
    sleep(OUTAGE).await;
    set_link(LinkStatus::Up)?;
    let mut results = after_repair(&clusterset, "cut", start).await?;

    let start = SystemTime::now();
    lab.stop(WEB_POD, true).await?;
    sleep(OUTAGE).await;
    lab.start(WEB_POD).await?;
    results.extend(after_repair(&clusterset, "pod", start).await?);

    lab.stop(WEB_POD, true).await?;
    time_until(async || Ok(!problems(lab).await?.is_empty())).await?;
    clusterset.web.stop().await?;
    lab.start(WEB_POD).await?;

    let ended = time_until_healthy(lab).await?;
    results.push(row("pod/no-traffic", "ended", "s", ended).with_target(60.0));
    Ok(results)
}

/// Compares the outage of `web` since `start` with what its client has seen.
async fn after_repair(
    Clusterset { lab, web, .. }: &Clusterset,
    case: &str,
    start: SystemTime,
) -> anyhow::Result<Vec<BenchResult>> {
    let repaired = SystemTime::now();
    time_until(async || {
        Ok(web
            .calls_since(repaired)
            .iter()
            .any(|it| it.served_by.is_some()))
    })
    .await?;
    let ended = time_until_healthy(lab).await?;
    time_until(async || Ok(web.is_served_by("west"))).await?;

    let period = Period {
        since_millis_ago: start.elapsed()?.as_millis().try_into()?,
        until_millis_ago: 0,
    };
    let incidents = lab.operator()?.incidents(period).await?.incidents;
    let impacts = incidents.iter().flat_map(|incident| &incident.impacts);
    let of_web = impacts.filter(|impact| impact.service == "demo/web");
    let reported = of_web.map(|it| it.unavailable_millis).max().unwrap_or(0);

    let seen = unavailable_time(&web.calls_since(start));
    let error = Duration::from_millis(reported).abs_diff(seen).as_secs_f64();
    Ok(vec![
        row(case, "error", "s", error).with_target(5.0),
        row(case, "ended", "s", ended).with_target(15.0),
    ])
}

async fn noise(clusterset: &Clusterset, time: Duration) -> anyhow::Result<Vec<BenchResult>> {
    static IS_BUSY: AtomicBool = AtomicBool::new(true);
    for _ in 0..2 * std::thread::available_parallelism()?.get() {
        std::thread::spawn(|| {
            while IS_BUSY.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        });
    }

    let start = SystemTime::now();
    let disturbed = disturb(&clusterset.lab, time).await;
    IS_BUSY.store(false, Ordering::Relaxed);
    disturbed?;

    let period = Period {
        since_millis_ago: time.as_millis().try_into()?,
        until_millis_ago: 0,
    };
    let incidents = clusterset
        .lab
        .operator()?
        .incidents(period)
        .await?
        .incidents;
    let blaming = incidents.iter().filter(|it| it.problem.contains("link"));

    let calls = clusterset.shop.calls_since(start);
    let moved = calls
        .iter()
        .filter(|it| it.served_by.as_deref() == Some("south"));
    Ok(vec![
        row("noise", "problems", "", blaming.count() as f64).with_target(0.0),
        row("noise", "moved", "calls", moved.count() as f64).with_target(0.0),
    ])
}

/// Each minute has jitter, one spike of three seconds, and a link that is faster for a time.
async fn disturb(lab: &Lab, time: Duration) -> anyhow::Result<()> {
    let started = Instant::now();
    let steps = [(30, 15, 22), (380, 0, 3), (30, 15, 20), (5, 0, 15)];

    for (millis, jitter_ms, seconds) in steps.into_iter().cycle() {
        if started.elapsed() >= time {
            break;
        }
        set_round_trip(lab, IN_USE, millis, jitter_ms)?;
        sleep(Duration::from_secs(seconds)).await;
    }
    Ok(())
}
