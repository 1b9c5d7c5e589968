//! An Envoy treats the pods of other clusters like local ones.

mod pods;

use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_scenarios::{run_isthmus, start_lab};
use serde_json::json;

use self::pods::{
    Pod, REQUESTS, answers, export, resource, save, set_traffic_policy, wait_answered_by,
};
use super::gateway_drain::start_second_gateway;

#[tokio::test(flavor = "multi_thread")]
async fn envoy_balances_remote_pods_also_during_a_rollout_without_servers() -> anyhow::Result<()> {
    let lab = start_lab(
        &["east", "west"],
        LabSpec {
            envoy: true,
            ..LabSpec::default()
        },
    )
    .await?;
    let a = Pod::start("a", 1).await?;
    let b = Pod::start("b", 2).await?;
    let mut c = Pod::start("c", 3).await?;
    export(&lab, "west", &[&a, &b, &c])?;
    wait_answered_by(&lab, &[&a, &b, &c]).await?;
    let counts = answers(&lab).await?;
    assert!(
        counts.values().all(|count| *count > REQUESTS / 6),
        "{counts:?}"
    );

    c.ready = false;
    export(&lab, "west", &[&a, &b, &c])?;
    wait_answered_by(&lab, &[&a, &b]).await?;
    let explained = run_isthmus(&lab, &["explain", "demo/web", "--from", "east"])
        .await?
        .stdout;
    assert_eq!(
        (
            explained.matches("  not ready  ").count(),
            explained.matches("  ready  ").count()
        ),
        (1, 2),
        "{explained}"
    );

    // From now on, east knows only the pods that are replaced.
    lab.stop("server-1", true).await?;
    let new = Pod::start("new", 4).await?;
    export(&lab, "west", &[&new])?;
    // The former pods still respond on open connections, as terminating ones do.
    wait_answered_by(&lab, &[&new]).await?;
    drop((a, b, c));
    wait_answered_by(&lab, &[&new]).await?;
    lab.down().await
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_and_localities_move_requests_between_clusters() -> anyhow::Result<()> {
    let lab = start_lab(
        &["east", "west", "south"],
        LabSpec {
            envoy: true,
            ..LabSpec::default()
        },
    )
    .await?;
    let a = Pod::start("a", 1).await?;
    let mut b = Pod::start("b", 2).await?;
    let south = Pod::start("south", 1).await?;
    b.zone = "b";
    export(&lab, "west", &[&a, &b])?;
    export(&lab, "south", &[&south])?;
    let order = resource(
        "isthmus.dev/v1alpha1",
        "FailoverPolicy",
        json!({"clusters": ["west", "south"]}),
    );
    save(&lab, "east", "failover.yaml", &[order])?;
    set_traffic_policy(
        &lab,
        json!({"outlierDetection": {"consecutive5xxErrors": 2, "baseEjectionTime": "2s"}}),
    )?;
    wait_answered_by(&lab, &[&a, &b]).await?;
    a.set_failing(true);
    b.set_failing(true);
    wait_answered_by(&lab, &[&south]).await?;
    a.set_failing(false);
    b.set_failing(false);
    wait_answered_by(&lab, &[&a, &b]).await?;

    let set_locality = |setting| {
        set_traffic_policy(
            &lab,
            json!({"loadBalancer": {"localityLbSetting": setting}}),
        )
    };
    set_locality(json!({"failoverPriority": ["topology.kubernetes.io/zone=b"]}))?;
    wait_answered_by(&lab, &[&b]).await?;
    set_locality(json!({"failover": [{"from": "lab-east", "to": "lab-south"}]}))?;
    // The FailoverPolicy takes precedence.
    wait_answered_by(&lab, &[&a, &b]).await?;
    save(
        &lab,
        "east",
        "failover.yaml",
        &[resource("v1", "ConfigMap", json!({}))],
    )?;
    wait_answered_by(&lab, &[&south]).await?;
    set_locality(
        json!({"distribute": [{"from": "lab-east/*", "to": {"lab-west/b/*": 75, "lab-south/*": 25}}]}),
    )?;
    wait_answered_by(&lab, &[&b, &south]).await?;
    let counts = answers(&lab).await?;
    assert!(counts["b"] > 2 * counts["south"], "{counts:?}");
    lab.down().await
}

#[tokio::test(flavor = "multi_thread")]
async fn envoy_reaches_remote_pods_through_the_remaining_gateway() -> anyhow::Result<()> {
    let lab = start_lab(
        &["east", "west"],
        LabSpec {
            envoy: true,
            ..LabSpec::default()
        },
    )
    .await?;

    start_second_gateway(&lab, lab.cluster("west")?).await?;
    let a = Pod::start("a", 1).await?;
    let b = Pod::start("b", 2).await?;
    export(&lab, "west", &[&a, &b])?;
    wait_answered_by(&lab, &[&a, &b]).await?;
    lab.pause("west-gateway").await?;
    wait_answered_by(&lab, &[&a, &b]).await?;
    lab.resume("west-gateway").await?;

    // Envoy also finds the other gateway without its agent.
    lab.stop("east-agent", true).await?;
    lab.stop("west-gateway-2", true).await?;
    wait_answered_by(&lab, &[&a, &b]).await?;
    lab.down().await
}
