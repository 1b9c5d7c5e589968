//! The round trip between two clusters takes 80 ms: requests work, and the gateways measure it.

use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::http::get_through_envoy;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::{answering_cluster, start_lab, wait_status};

#[tokio::test(flavor = "multi_thread")]
async fn gateways_measure_round_trip_times() -> anyhow::Result<()> {
    let wan = "east-west=80ms,+2ms".parse()?;
    let envoy = Binaries::envoy().is_ok();
    let lab = start_lab(
        &["east", "west"],
        LabSpec {
            envoy,
            wan,
            ..LabSpec::default()
        },
    )
    .await?;

    assert_eq!(answering_cluster(&lab, "east", "echo").await?, "west");

    let east = lab.cluster("east")?;
    if envoy {
        let url = "http://echo.demo.svc.clusterset.local:8080/";
        assert_eq!(
            get_through_envoy(east, url).await?.backend()?.cluster,
            "west"
        );
    }

    for cluster in &lab.topology().clusters {
        let link = wait_status(
            &lab,
            cluster.gateway_http,
            "the round trip time to the other cluster",
            |status| {
                let link = status["links"].get(0)?;
                Some((
                    link["round_trip_ms"].as_f64()?,
                    link["connect_ms"].as_f64()?,
                ))
            },
        );

        let (round_trip, connect) = link.await?;
        println!(
            "{}: round trip {round_trip} ms, connected after {connect} ms",
            cluster.id
        );

        // Connecting takes one round trip for TCP and one for TLS.
        assert!(
            round_trip >= 80.0 && connect >= 160.0,
            "{round_trip} ms, {connect} ms"
        );
    }

    lab.down().await
}
