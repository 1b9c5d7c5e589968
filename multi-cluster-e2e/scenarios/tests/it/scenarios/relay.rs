//! `south` relays the connections from `east` to `west`: if both are behind NAT, or while their
//! link is cut.

use anyhow::ensure;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::failover::{Proxy, set_link};
use multi_cluster_e2e_scenarios::paths::{
    call, check_datagrams, check_identities, proxies, request, start_with_paths, wait_reachable,
};
use multi_cluster_e2e_scenarios::{retry, run_isthmus, stop_lab};
use serde_json::{Value, json};

const EAST_WEST: [&str; 2] = ["east", "west"];
/// Far more than a probe sends. The pod returns the path of a request.
const PATH_BYTES: u32 = 30_000;

/// Waits until the relay carries all of several large responses from `west`, or none of them.
async fn wait_relayed(lab: &Lab, proxy: Proxy, expected: bool) -> anyhow::Result<()> {
    let relay = lab.cluster("south")?.gateway_http;
    let path = "/".to_owned() + &"x".repeat(PATH_BYTES as usize);
    let labels = r#"peer="west",flow="to_client""#;
    let forwarded = || {
        lab.observer()
            .metric(relay, "isthmus_gateway_forwarded_bytes_total", labels)
    };

    let call_repeatedly = async || {
        let before = forwarded().await?;
        for _ in 0..5 {
            request(lab, proxy, "echo", &path).await?.backend()?;
        }

        let responses = (forwarded().await? - before) / f64::from(PATH_BYTES);
        ensure!(
            if expected {
                responses >= 5.0
            } else {
                responses < 1.0
            },
            "the relay carried {responses:.1} responses"
        );

        Ok(())
    };

    let route = if expected {
        "the relay"
    } else {
        "the direct path"
    };
    retry(&format!("the {proxy:?} to use {route}"), call_repeatedly).await
}

/// Applies a FailoverPolicy for `echo` in `east`.
async fn apply_policy(lab: &Lab, field: &str, value: Value) -> anyhow::Result<()> {
    let policy = json!({
        "apiVersion": "isthmus.dev/v1alpha1",
        "kind": "FailoverPolicy",
        "metadata": {"name": "echo", "namespace": "demo"},
        "spec": {"services": ["echo"], field: value, "return": {"afterSeconds": 1, "overSeconds": 1}},
    });

    lab.save_manifest_text("east", "policy.yaml", &policy.to_string())?;
    let is_applied = async || {
        let output = run_isthmus(lab, &["explain", "demo/echo", "--from", "east"]).await?;
        ensure!(output.stdout.contains("policy demo/echo"), "{output}");
        Ok(())
    };
    retry("east to apply the policy", is_applied).await
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_behind_nat_reach_each_other_through_relay() -> anyhow::Result<()> {
    let lab = start_with_paths(&EAST_WEST, &["south"]).await?;
    for proxy in proxies() {
        wait_relayed(&lab, proxy, true).await?;
    }
    check_identities(&lab, lab.cluster("south")?.advertised_address()).await?;
    check_datagrams(&lab).await?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_work_again_after_relay_restarts() -> anyhow::Result<()> {
    let lab = start_with_paths(&EAST_WEST, &["south"]).await?;
    wait_reachable(&lab, "echo").await?;
    lab.stop("south-gateway", true).await?;
    assert!(call(&lab, Proxy::Gateway, "echo").await.is_err());
    lab.start("south-gateway").await?;
    wait_reachable(&lab, "echo").await?;
    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn relay_takes_over_cut_link_until_it_heals() -> anyhow::Result<()> {
    let lab = start_with_paths(&[], &["south"]).await?;

    for (status, is_relayed) in [
        (LinkStatus::Up, false),
        (LinkStatus::Down, true),
        (LinkStatus::Up, false),
    ] {
        set_link(&lab, EAST_WEST, status)?;
        for proxy in proxies() {
            wait_relayed(&lab, proxy, is_relayed).await?;
        }
    }

    stop_lab(&lab).await
}

#[tokio::test(flavor = "multi_thread")]
async fn relay_outside_allowed_regions_carries_nothing() -> anyhow::Result<()> {
    let lab = start_with_paths(&[], &["south"]).await?;
    add_exporter(&lab, "west", "unrestricted")?;
    apply_policy(&lab, "allowedRegions", json!(["lab-east", "lab-west"])).await?;
    wait_reachable(&lab, "echo").await?;
    set_link(&lab, EAST_WEST, LinkStatus::Reset)?;

    let expect_failures = async || {
        for proxy in proxies() {
            let response = call(&lab, proxy, "echo").await;
            ensure!(
                response.is_err(),
                "the {proxy:?} used the relay: {response:?}"
            );
        }
        Ok(())
    };

    // Before and after the agent learns of the cut.
    expect_failures().await?;
    wait_reachable(&lab, "unrestricted").await?;
    expect_failures().await?;
    stop_lab(&lab).await
}

/// Clients reach both exporters at the same address.
#[tokio::test(flavor = "multi_thread")]
async fn relay_and_cluster_behind_it_share_requests() -> anyhow::Result<()> {
    let lab = start_with_paths(&EAST_WEST, &["south"]).await?;
    add_exporter(&lab, "south", "echo")?;
    apply_policy(&lab, "weights", json!({"west": 1, "south": 1})).await?;

    for proxy in proxies() {
        let call_repeatedly = async || {
            let mut west = 0;
            for _ in 0..20 {
                west += u32::from(call(&lab, proxy, "echo").await?.cluster == "west");
            }

            ensure!(
                (5..=15).contains(&west),
                "west responded to {west} of 20 requests"
            );
            Ok(())
        };

        retry(
            &format!("the {proxy:?} to use both exporters"),
            call_repeatedly,
        )
        .await?;
    }

    stop_lab(&lab).await
}
