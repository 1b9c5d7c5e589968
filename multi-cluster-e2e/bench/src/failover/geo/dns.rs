//! Time from a fault in `west` until all running name servers answer with `east`. Resolvers add the
//! TTL.

use std::time::{Duration, Instant};

use federation_api::federation::DrainRequest;
use multi_cluster_e2e_lab::ingress::{GlobalIngress, HOST};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::outage::{kill_cluster, restore_cluster};

use super::{isthmus, time_results};
use crate::bench_result::BenchResult;
use crate::samples::Samples;

/// A restarted cluster is in the answers as soon as probes reach it. Until it also holds its lease
/// again, its loss would be detected sooner than that of a healthy cluster.
const SETTLE_TIME: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// One step of a drain takes all traffic.
    DrainStep,
    IngressKilled,
    ClusterKilled,
}

/// Each fault with its case, its number of trials, and its target.
const CASES: [(Fault, &str, u32, Duration); 3] = [
    (
        Fault::DrainStep,
        "dns/drain-step",
        10,
        Duration::from_secs(1),
    ),
    (
        Fault::IngressKilled,
        "dns/ingress-killed",
        4,
        Duration::from_secs(1),
    ),
    (
        Fault::ClusterKilled,
        "dns/cluster-killed",
        2,
        Duration::from_secs(15),
    ),
];

pub(super) async fn measure(lab: &Lab) -> anyhow::Result<Vec<BenchResult>> {
    let ingress = GlobalIngress::start(lab).await?;
    isthmus(lab, &format!("dns grant {HOST} --order west,east")).await?;
    ingress.wait_granted().await?;

    let mut results = Vec::new();
    for (fault, case, trials, target) in CASES {
        let mut times = Samples::default();
        for trial in 1..=trials {
            ingress
                .wait_answers(&[("east", "west"), ("west", "west")])
                .await?;
            let start = Instant::now();
            fault.inject(lab).await?;

            let mut expected = vec![("east", "east")];
            if fault != Fault::ClusterKilled {
                expected.push(("west", "east"));
            }

            ingress.wait_answers(&expected).await?;
            let time = start.elapsed();
            eprintln!("{case} {trial}/{trials}: {} ms", time.as_millis());
            times.add(time);
            fault.repair(lab).await?;
        }

        results.extend(time_results(case, &times, target));
    }

    Ok(results)
}

impl Fault {
    async fn inject(self, lab: &Lab) -> anyhow::Result<()> {
        match self {
            Self::DrainStep => set_traffic(lab, 0).await,
            Self::IngressKilled => lab.stop("west-ingress", true).await,
            Self::ClusterKilled => kill_cluster(lab, "west").await,
        }
    }

    async fn repair(self, lab: &Lab) -> anyhow::Result<()> {
        match self {
            Self::DrainStep => set_traffic(lab, 100).await,
            Self::IngressKilled => lab.start("west-ingress").await.map(drop),
            Self::ClusterKilled => {
                restore_cluster(lab, "west").await?;
                lab.wait_ready("west-agent", lab.cluster("west")?.agent_http)
                    .await?;
                tokio::time::sleep(SETTLE_TIME).await;
                Ok(())
            }
        }
    }
}

/// Uses the API, because the shortest drain of the CLI has several steps.
async fn set_traffic(lab: &Lab, percent: u32) -> anyhow::Result<()> {
    let request = DrainRequest {
        cluster: "west".to_owned(),
        percent,
        ..DrainRequest::default()
    };
    lab.operator()?.drain(&request).await?;
    Ok(())
}
