//! A second agent starts for the same cluster. It is refused, also while the first one is stopped, until an operator
//! removes the cluster.

use std::ffi::OsString;

use multi_cluster_e2e_lab::layout::create_private_dir;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::render::agent::agent_toml;
use multi_cluster_e2e_lab::topology::LabCluster;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{
    TIMEOUT, answering_cluster, run_isthmus, start_small_lab, wait_status_matches,
};

#[tokio::test(flavor = "multi_thread")]
async fn second_agent_is_refused_until_the_cluster_is_removed() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let west = lab.cluster("west")?;
    let local = lab.cluster("east")?.dns.ip();
    let mut ports = Ports::new(PortChoice::Random);
    let second = LabCluster {
        dns: ports.pick(local, 0)?,
        agent_http: ports.pick(local, 0)?,
        agent_socket: lab.layout().agent_socket("west-2"),
        ..west.clone()
    };
    let dir = lab.layout().root().join("second");
    create_private_dir(&dir)?;
    let token = lab.operator()?.create_token(&west.id, 60).await?.token;
    std::fs::write(dir.join("join-token"), token)?;
    // Like the first agent, with its own addresses and data directory.
    let first_dir = lab.layout().cluster("west");
    let config = agent_toml(lab.layout(), lab.topology(), &second, Vec::new())?;
    let config = config.replace(
        &first_dir.join("data").display().to_string(),
        &dir.join("data").display().to_string(),
    );
    let config = config.replace(
        &first_dir.join("join-token").display().to_string(),
        &dir.join("join-token").display().to_string(),
    );
    std::fs::write(dir.join("agent.toml"), config)?;
    let args = vec![OsString::from("--config"), dir.join("agent.toml").into()];
    lab.launch(
        "west-agent-2",
        lab.binaries().program("isthmus-agent")?,
        args,
    )?;

    let refused = |status: &serde_json::Value| status.to_string().contains("held by another agent");
    wait_status_matches(
        &lab,
        second.agent_http,
        "the second agent to report the refusal",
        refused,
    )
    .await?;
    assert_eq!(
        answering_cluster(&lab, "east", "echo").await?,
        "west",
        "the first agent was affected"
    );

    lab.stop(&west.agent_name(), true).await?;
    let status = || async {
        let status = run_isthmus(&lab, &["status"]).await?.stdout;
        let reported = status.contains("cluster west is disconnected")
            && status.contains("was rejected: cluster west belongs to another agent");
        Ok(if reported {
            Condition::Met(())
        } else {
            Condition::NotMet(status)
        })
    };
    wait_until(
        "the conflict to be reported after the lease has expired",
        TIMEOUT,
        status,
    )
    .await?;

    let token = run_isthmus(&lab, &["token", "create", "--cluster", "west"]).await?;
    assert!(
        token.stderr.contains("cluster west already has an agent"),
        "{token}"
    );
    run_isthmus(&lab, &["clusters", "remove", "west"]).await?;
    let token = run_isthmus(&lab, &["token", "create", "--cluster", "west"]).await?;
    lab.stop("west-agent-2", false).await?;
    std::fs::write(dir.join("join-token"), token.stdout.trim())?;
    lab.start("west-agent-2").await?;
    let committed = |status: &serde_json::Value| {
        let Some(exports) = status["exports"].as_array() else {
            return false;
        };
        !exports.is_empty() && exports.iter().all(|e| e["state"] == "committed")
    };
    wait_status_matches(
        &lab,
        second.agent_http,
        "the second agent to take over",
        committed,
    )
    .await?;
    lab.down().await
}
