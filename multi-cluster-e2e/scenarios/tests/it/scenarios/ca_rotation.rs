//! The CAs of both clusters are rotated under load: no request fails, and no connection is closed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use federation_api::federation::{AbortRotationRequest, RotateRequest};
use multi_cluster_e2e_lab::ca;
use multi_cluster_e2e_lab::client::load::{Load, LoadResult, LoadSpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::topology::Trust;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{start_lab, wait_status};

/// Maximum duration of a rotation, which needs five reports of each cluster.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(120);
const HOST: &str = "echo.demo.svc.clusterset.local";

/// Starts a lab with an Envoy in each cluster.
async fn start_lab_with(trust: Trust) -> anyhow::Result<Arc<Lab>> {
    start_lab(
        &["east", "west"],
        LabSpec {
            envoy: true,
            trust,
            ..LabSpec::default()
        },
    )
    .await
}

/// Starts requests from `east` to `west` through the gateway and through the Envoy.
async fn start_load(lab: &Lab) -> anyhow::Result<[Load; 2]> {
    let vips = lab.dig("east", HOST, "A").await?.addresses();
    let envoy = lab
        .cluster("east")?
        .envoy
        .as_ref()
        .context("east has no Envoy")?;

    let spec = |dial| LoadSpec {
        dial,
        host: format!("{HOST}:8080"),
        connections: 100,
        rate: 250,
    };

    Ok([
        Load::start(spec((vips[0], 8080).into())).await?,
        Load::start(spec(envoy.outbound)).await?,
    ])
}

/// Id of the CA that signs certificates of a cluster.
async fn signing_ca(lab: &Lab, cluster: &str) -> anyhow::Result<String> {
    let agent = lab.cluster(cluster)?.agent_http;
    wait_status(lab, agent, "the signing CA", |status| {
        status["trust"]["signs"].as_str().map(str::to_owned)
    })
    .await
}

/// Waits until no rotation is in progress.
async fn wait_rotated(lab: &Lab) -> anyhow::Result<Duration> {
    let operator = lab.operator()?;
    let check = || async {
        let rotations = operator.rotations().await?.rotations;
        Ok(if rotations.is_empty() {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{rotations:?}"))
        })
    };

    Ok(
        wait_until("the rotation to finish", ROTATION_TIMEOUT, check)
            .await?
            .1,
    )
}

/// Starts a rotation and aborts it when the new CA already signs. Returns the old CA.
///
/// The old CA is removed a few seconds later. If the abort is too late, this tries again with the
/// next rotation.
async fn abort_rotation(lab: &Lab, cluster: &str) -> anyhow::Result<String> {
    let operator = lab.operator()?;
    let agent = lab.cluster(cluster)?.agent_http;

    for _ in 0..5 {
        let before = signing_ca(lab, cluster).await?;
        operator
            .rotate(&RotateRequest {
                cluster: cluster.to_owned(),
                without: vec![],
            })
            .await?;

        wait_status(lab, agent, "the new CA to sign", |status| {
            status["trust"]["signs"]
                .as_str()
                .filter(|signs| *signs != before)
                .map(drop)
        })
        .await?;

        match operator
            .abort_rotation(&AbortRotationRequest {
                cluster: cluster.to_owned(),
            })
            .await
        {
            Ok(_) => return Ok(before),
            Err(error) if matches!(error.reason(), Some("rotation_too_far" | "no_rotation")) => {
                wait_rotated(lab).await?
            }
            Err(error) => return Err(error.into()),
        };
    }

    anyhow::bail!("five rotations of {cluster} were too late to abort")
}

async fn assert_none_failed(loads: [Load; 2]) {
    let mut total = 0;
    for load in loads {
        let LoadResult {
            answered,
            failed,
            dropped,
            errors,
            ..
        } = load.stop().await;
        assert_eq!((failed, dropped), (0, 0), "{errors:?}");

        total += answered;
    }

    println!("{total} requests over 200 connections, none failed");
    assert!(total > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rotating_cluster_cas_fails_no_request() -> anyhow::Result<()> {
    let lab = start_lab_with(Trust::Separate).await?;
    let loads = start_load(&lab).await?;
    let operator = lab.operator()?;

    for cluster in ["west", "east"] {
        let before = signing_ca(&lab, cluster).await?;
        let request = RotateRequest {
            cluster: cluster.to_owned(),
            without: vec![],
        };

        operator.rotate(&request).await?;
        println!(
            "the CA of {cluster} was rotated after {:?}",
            wait_rotated(&lab).await?
        );
        assert_ne!(signing_ca(&lab, cluster).await?, before);
    }

    let before = abort_rotation(&lab, "west").await?;
    println!(
        "west uses its old CA again after {:?}",
        wait_rotated(&lab).await?
    );
    assert_eq!(signing_ca(&lab, "west").await?, before);
    assert_none_failed(loads).await;

    lab.down().await
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_the_shared_root_fails_no_request() -> anyhow::Result<()> {
    let lab = start_lab_with(Trust::Shared).await?;
    let loads = start_load(&lab).await?;
    let root = ca::new_root_ca()?;
    let start = Instant::now();

    for cluster in ["west", "east"] {
        let before = signing_ca(&lab, cluster).await?;

        // The agent detects the new files.
        ca::issue_cluster_ca(lab.layout(), lab.topology(), cluster, &root)?;

        let agent = lab.cluster(cluster)?.agent_http;
        wait_status(&lab, agent, "the new CA to sign", |status| {
            status["trust"]["signs"]
                .as_str()
                .filter(|signs| *signs != before)
                .map(drop)
        })
        .await?;
        wait_rotated(&lab).await?;
    }

    println!("both clusters use the new root after {:?}", start.elapsed());
    assert_none_failed(loads).await;

    lab.down().await
}
