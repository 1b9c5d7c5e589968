//! An Envoy in `east` uses a service in `west`, which is half a second away, until the identity of
//! its gateway is revoked.

use std::time::Duration;

use anyhow::Context;
use federation_api::federation::RevokeRequest;
use multi_cluster_e2e_lab::client::http::get_through_envoy;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, start_lab};

const URL: &str = "http://echo.demo.svc.clusterset.local:8080/";

async fn wait_reachable(lab: &Lab, expected: bool) -> anyhow::Result<Duration> {
    let check = || async {
        let response = get_through_envoy(lab.cluster("east")?, URL).await;
        let is_reachable = response.and_then(|response| response.backend()).is_ok();
        Ok(if is_reachable == expected {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{is_reachable}"))
        })
    };

    let what = format!("the service to be reachable through Envoy: {expected}");
    Ok(wait_until(&what, TIMEOUT, check).await?.1)
}

/// Waits until a page of the admin interface of the Envoy in `east` contains a text.
async fn wait_envoy_shows(lab: &Lab, path: &str, text: &str) -> anyhow::Result<()> {
    let admin = lab
        .cluster("east")?
        .envoy
        .as_ref()
        .context("east has no Envoy")?
        .admin;

    let check = || async {
        // Envoy creates the counters of a handshake on demand, and loses them when the agent
        // replaces the cluster.
        let _ = get_through_envoy(lab.cluster("east")?, URL).await;
        let page = lab.observer().get(admin, path).await?;
        Ok(if page.contains(text) {
            Condition::Met(())
        } else {
            Condition::NotMet(page)
        })
    };

    wait_until(&format!("Envoy to show {text}"), TIMEOUT, check)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn envoy_reaches_a_distant_cluster_until_its_gateway_is_revoked() -> anyhow::Result<()> {
    let wan = "east-west=500ms".parse()?;
    let lab = start_lab(
        &["east", "west"],
        LabSpec {
            envoy: true,
            wan,
            ..LabSpec::default()
        },
    )
    .await?;

    wait_reachable(&lab, true).await?;

    // The gateway of `west` keeps idle connections, which its agent has published.
    wait_envoy_shows(
        &lab,
        "/config_dump?resource=dynamic_active_clusters",
        r#""idle_timeout": "20s""#,
    )
    .await?;

    wait_envoy_shows(&lab, "/stats?filter=ssl.curves", "X25519MLKEM768").await?;

    let operator = lab.operator()?;
    let revoke = RevokeRequest {
        identity: "spiffe://west.lab/isthmus/gateway".to_owned(),
        ..RevokeRequest::default()
    };

    operator.revoke(&revoke).await?;
    println!(
        "refused {:?} after the revocation",
        wait_reachable(&lab, false).await?
    );

    operator
        .revoke(&RevokeRequest {
            lift: true,
            ..revoke
        })
        .await?;

    wait_reachable(&lab, true).await?;
    lab.down().await
}
