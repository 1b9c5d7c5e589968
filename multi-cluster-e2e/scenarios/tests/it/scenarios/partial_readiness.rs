//! Endpoints in the local cluster become unready: a proportional share of the requests moves to the
//! other cluster, and returns when they are ready again.

use anyhow::ensure;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::render::manifests::PodEntry;
use multi_cluster_e2e_scenarios::failover::{count_west, wait_west_count};
use multi_cluster_e2e_scenarios::{retry, run_isthmus, start_small_lab};

const SERVICE: &str = "whoami";

/// Gives the service this many pods in `east`. Only the first one exists, and it is always ready.
fn set_pods(lab: &Lab, pods: u8, ready: bool) -> anyhow::Result<()> {
    let mut manifest = lab.sample_manifest("east", SERVICE)?;
    let first = manifest.pods[0].clone();
    let other = |number: u8| {
        let mut pod = PodEntry {
            name: format!("{SERVICE}-{number}"),
            ready,
            ..first.clone()
        };
        pod.address.set_ip([127, 0, 0, number].into());
        pod
    };

    manifest.pods.extend((2..=pods).map(other));
    lab.save_manifest("east", &manifest)
}

/// Lets all of `pods` but the first fail. A pod that has never been ready would count as starting.
async fn fail_pods(lab: &Lab, pods: u8) -> anyhow::Result<()> {
    set_pods(lab, pods, true)?;
    retry("the ready pods", async || {
        let services = run_isthmus(lab, &["services"]).await?;
        let counts = format!("east {pods}/{pods}");
        ensure!(services.stdout.contains(&counts), "{services}");
        Ok(())
    })
    .await?;

    set_pods(lab, pods, false)
}

#[tokio::test(flavor = "multi_thread")]
async fn unready_endpoints_move_a_proportional_share_of_requests() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    ensure!(count_west(&lab, SERVICE).await? == 0);

    // 50 % are ready and the threshold is 70 %, so 5 of 7 requests stay. Of 400, 65 to 164 move,
    // except once in a million runs.
    fail_pods(&lab, 2).await?;
    println!(
        "2 of 7 requests moved after {:?}",
        wait_west_count(&lab, SERVICE, 65..=164).await?
    );

    // 25 % are ready, so 5 of 14 requests stay.
    fail_pods(&lab, 4).await?;
    println!(
        "9 of 14 requests moved after {:?}",
        wait_west_count(&lab, SERVICE, 209..=305).await?
    );

    set_pods(&lab, 1, true)?;
    println!(
        "all requests returned after {:?}",
        wait_west_count(&lab, SERVICE, 0..=0).await?
    );
    lab.down().await
}
