//! The agent has no permission for one kind: everything else works, and it reports the missing
//! rule.

use multi_cluster_e2e_kube::Kind;
use serde_json::Value;

use super::federation::{Crds, KubeFederation, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn agent_works_without_permission_for_one_kind() -> anyhow::Result<()> {
    let federation = KubeFederation::without_agents(Crds::Installed).await?;
    let east = federation.east();
    let west = federation.west();
    east.grant(|rule| rule.group != "about.k8s.io").await?;
    federation.start_agents().await?;
    west.create_service("echo").await?;
    west.export("echo").await?;
    east.wait_import("echo").await?;
    let reported = |status: &Value| {
        status["kubernetes"]
            .to_string()
            .contains("clusterproperties")
    };
    federation
        .wait_status(east, "the agent to report the missing permission", reported)
        .await?;
    assert!(
        east.objects
            .list(Kind::CLUSTER_PROPERTY, "", "")
            .await?
            .is_empty()
    );
    let missing = missing_rules(&federation).await?;
    assert!(
        missing.len() == 1 && missing[0].contains("about.k8s.io/clusterproperties"),
        "{missing:?}"
    );

    east.grant(|_| true).await?;
    let created =
        |found: Option<&Value>| found.filter(|p| p["spec"]["value"] == "east").map(|_| ());
    east.objects
        .wait_until(
            Kind::CLUSTER_PROPERTY,
            ("", "cluster.clusterset.k8s.io"),
            TIMEOUT,
            created,
        )
        .await?;
    assert_eq!(missing_rules(&federation).await?, Vec::<String>::new());
    federation.stop().await
}

/// Rules that `isthmus-agent check` reports as missing in `east`.
async fn missing_rules(federation: &KubeFederation) -> anyhow::Result<Vec<String>> {
    let steps = federation.check_agent(federation.east()).await?;
    let missing = steps
        .iter()
        .filter(|step| step["step"] == "permissions" && step["ok"] == false);
    Ok(missing
        .filter_map(|step| step["observed"].as_str().map(str::to_owned))
        .collect())
}
