//! A second agent starts for the same cluster. It is refused until an operator allows it to replace
//! the first one.

use std::ffi::OsString;

use multi_cluster_e2e_lab::layout::create_private_dir;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::render::agent::agent_toml;
use multi_cluster_e2e_lab::topology::LabCluster;
use multi_cluster_e2e_scenarios::{
    answering_cluster, run_daemon, run_isthmus, start_small_lab, wait_status_matches,
};

#[tokio::test(flavor = "multi_thread")]
async fn second_agent_is_refused_until_it_has_a_token_that_replaces_the_first() -> anyhow::Result<()>
{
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
    let token = run_isthmus(&lab, &["token", "create", "--cluster", "west"]).await?;
    assert!(
        token.stderr.contains("cluster west already has an agent"),
        "{token}"
    );
    std::fs::write(dir.join("join-token"), token.stdout)?;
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

    let refused = run_daemon("isthmus-agent", &dir.join("agent.toml")).await?;
    assert!(
        refused
            .stderr
            .contains("isthmus token create --cluster west --replace"),
        "{refused}"
    );
    assert_eq!(
        answering_cluster(&lab, "east", "echo").await?,
        "west",
        "the first agent was affected"
    );
    let check = run_isthmus(&lab, &["check"]).await?;
    assert!(
        check
            .stdout
            .contains("was rejected: cluster west belongs to another agent"),
        "{check}"
    );

    let token = run_isthmus(&lab, &["token", "create", "--cluster", "west", "--replace"]).await?;
    std::fs::write(dir.join("join-token"), token.stdout)?;
    let args = vec![OsString::from("--config"), dir.join("agent.toml").into()];
    lab.launch(
        "west-agent-2",
        lab.binaries().program("isthmus-agent")?,
        args,
    )?;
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
    let is_refused =
        |status: &serde_json::Value| status.to_string().contains("held by another agent");
    wait_status_matches(
        &lab,
        west.agent_http,
        "the first agent to report the refusal",
        is_refused,
    )
    .await?;

    let log = std::fs::read_to_string(lab.layout().log("server-1"))?;
    let records: Vec<serde_json::Value> = log
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect();
    for action in [
        "token_created",
        "replacement_allowed",
        "owner_replaced",
        "bundle_published",
    ] {
        assert!(
            records.iter().any(|record| record["action"] == action),
            "{action} is not in {log}"
        );
    }
    lab.down().await
}
