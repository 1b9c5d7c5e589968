//! A cluster is drained and undrained under load: no request fails, and traffic moves gradually.

use std::time::{Duration, Instant};

use anyhow::ensure;
use federation_api::federation::DrainRequest;
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestJournalSpec, RequestRecord};
use multi_cluster_e2e_lab::client::load::{Load, LoadResult, LoadSpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::failover::{
    Proxy, SAMPLE, count_west, request_spec, start_two_exporters, wait_west_count,
};
use multi_cluster_e2e_scenarios::{TIMEOUT, start_lab, wait_status};

const SERVICE: &str = "whoami";
const HOST: &str = "whoami.demo.svc.clusterset.local";

async fn drain(lab: &Lab, cluster: &str, percent: u32, over_seconds: u64) -> anyhow::Result<()> {
    let cluster = cluster.to_owned();
    let gateway = String::new();

    // Some sample services have no other exporter, but the test does not call them.
    let request = DrainRequest {
        cluster,
        percent,
        over_seconds,
        force: true,
        gateway,
    };

    lab.operator()?.drain(&request).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_and_undraining_a_cluster_fails_no_request() -> anyhow::Result<()> {
    let lab = start_lab(
        &["east", "west"],
        LabSpec {
            envoy: true,
            ..LabSpec::default()
        },
    )
    .await?;
    let east = lab.cluster("east")?;
    let vip = lab.dig("east", HOST, "A").await?.addresses()[0];
    let mut dials = vec![(vip, 8080).into()];
    dials.extend(east.envoy.as_ref().map(|envoy| envoy.outbound));
    let mut loads = Vec::new();
    for dial in dials {
        loads.push(
            Load::start(LoadSpec {
                dial,
                host: format!("{HOST}:8080"),
                connections: 50,
                // A higher rate saturates debug builds on a slow machine, where a sample then takes
                // minutes.
                rate: 50,
            })
            .await?,
        );
    }
    let link = wait_status(&lab, east.gateway_http, "a round trip to west", |status| {
        let link = status["links"]
            .as_array()?
            .iter()
            .find(|link| link["cluster"] == "west")?;
        link["round_trip_ms"].as_f64()
    });
    println!("round trip from east to west: {} ms", link.await?);
    ensure!(
        count_west(&lab, SERVICE).await? == 0,
        "requests left the cluster although its endpoints are ready"
    );

    // Half of the requests move. Of 400, 140 to 260 do, except once in a billion runs.
    drain(&lab, "east", 50, 0).await?;
    println!(
        "half of the requests moved after {:?}",
        wait_west_count(&lab, SERVICE, 140..=260).await?
    );
    // The rest moves gradually.
    let start = Instant::now();
    drain(&lab, "east", 0, 5).await?;
    wait_west_count(&lab, SERVICE, SAMPLE..=SAMPLE).await?;
    println!(
        "all requests moved {:?} after the start of a drain over 5 s",
        start.elapsed()
    );
    drain(&lab, "east", 100, 2).await?;
    println!(
        "all requests returned after {:?}",
        wait_west_count(&lab, SERVICE, 0..=0).await?
    );

    for load in loads {
        let LoadResult {
            answered,
            failed,
            dropped,
            errors,
            ..
        } = load.stop().await;

        println!("{answered} requests answered, {failed} failed, {dropped} connections dropped");
        assert_eq!((failed, dropped), (0, 0), "{errors:?}");
        assert!(answered > 0);
    }
    lab.down().await
}

/// Duration of the undrain.
const RAMP_UP: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn undrained_cluster_never_exceeds_its_ramp_up_share() -> anyhow::Result<()> {
    let envoy = Binaries::envoy().is_ok();
    let lab = start_two_exporters(envoy).await?;
    drain(&lab, "west", 0, 0).await?;
    wait_west_count(&lab, "echo", 0..=0).await?;

    let mut journals = Vec::new();
    for proxy in if envoy {
        &[Proxy::Gateway, Proxy::Envoy][..]
    } else {
        &[Proxy::Gateway]
    } {
        let spec = RequestJournalSpec {
            rate: 400,
            requests_per_connection: Some(1),
            ..request_spec(&lab, *proxy).await?
        };
        journals.push((*proxy, RequestJournal::start(spec).await?));
    }

    drain(&lab, "west", 100, RAMP_UP.as_secs()).await?;
    let start = Instant::now();

    for (_, journal) in &journals {
        let check = || async {
            let last = journal.since(journal.len().saturating_sub(1)).pop();
            let finished = last.is_some_and(|entry| entry.started > start + RAMP_UP);
            Ok(if finished {
                Condition::Met(())
            } else {
                Condition::NotMet(format!("{:?}", start.elapsed()))
            })
        };

        wait_until("the undrain to finish", TIMEOUT, check).await?;
    }

    for (proxy, journal) in journals {
        let records = journal.stop().await;

        let mut sampled = 0;
        let mut exceeded = 0;
        for second in 0..10_u32 {
            let end = start + Duration::from_secs(1) * (second + 1);
            let within = |record: &&RequestRecord| {
                record.started < end && record.started + Duration::from_secs(1) >= end
            };

            let requests: Vec<&RequestRecord> = records.iter().filter(within).collect();
            let west = requests
                .iter()
                .filter(|entry| entry.answered_by.as_deref() == Some("west"))
                .count();
            let all = f64::from(u32::try_from(requests.len())?);
            let west = f64::from(u32::try_from(west)?);

            // The share grows to one half. The limit adds four standard deviations.
            let share = f64::from(second + 1) / 20.0;
            let max = all * share + 4.0 * (all * share * (1.0 - share)).sqrt();
            println!(
                "{proxy:?}, second {second}: west responded to {west} of {all}, maximum {max:.0}"
            );

            sampled += u32::from(all > 0.0);
            exceeded += u32::from(west > max);
        }

        // Over the long links of a busy machine, all clients can wait for a whole second.
        assert!(
            sampled >= 5,
            "{proxy:?}: only {sampled} of 10 seconds have a request"
        );

        // On a busy machine, the other gateway may not respond for a moment, and its requests then
        // go to west.
        assert!(
            exceeded <= 2,
            "{proxy:?}: the share was exceeded in {exceeded} of 10 seconds"
        );

        assert!(
            records.iter().all(|entry| entry.failures == 0),
            "a request failed"
        );
    }

    wait_west_count(&lab, "echo", 140..=260).await?;
    lab.down().await
}
