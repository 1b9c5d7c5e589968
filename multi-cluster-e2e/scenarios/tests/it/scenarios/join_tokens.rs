//! Join tokens that were used, have expired, or belong to another cluster or clusterset: the agent
//! does not join, and logs the reason.

use std::ffi::OsString;

use multi_cluster_e2e_lab::ca;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::layout::create_private_dir;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::render::agent::agent_toml;
use multi_cluster_e2e_lab::topology::LabCluster;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, answering_cluster, start_small_lab};

/// Starts an agent of cluster `north` with a token, and waits until its log contains one of
/// `texts`.
async fn join(lab: &Lab, name: &str, token: &str, texts: &[&str]) -> anyhow::Result<()> {
    let local = lab.cluster("east")?.dns.ip();
    let mut ports = Ports::new(PortChoice::Random);
    let north = LabCluster {
        id: "north".parse()?,
        manifests: lab.layout().manifests(name),
        dns: ports.pick(local, 0)?,
        agent_http: ports.pick(local, 0)?,
        agent_socket: lab.layout().agent_socket(name),
        gateway: ports.pick(local, 0)?,
        ..lab.cluster("east")?.clone()
    };

    create_private_dir(&north.manifests)?;
    let dir = lab.layout().cluster(name);

    // Each attempt has its own data directory, and so a new key.
    let config = agent_toml(lab.layout(), lab.topology(), &north, Vec::new())?;
    let shared = lab.layout().cluster("north").display().to_string();
    let config = config.replace(&shared, &dir.display().to_string());
    std::fs::write(dir.join("agent.toml"), config)?;
    std::fs::write(dir.join("join-token"), token)?;

    let args = vec![OsString::from("--config"), dir.join("agent.toml").into()];
    lab.launch(name, lab.binaries().program("isthmus-agent")?, args)?;

    let check = || async {
        let log = std::fs::read_to_string(lab.layout().log(name)).unwrap_or_default();
        let found = texts.iter().any(|text| log.contains(text));
        Ok(if found {
            Condition::Met(())
        } else {
            Condition::NotMet(log)
        })
    };

    wait_until(&format!("{name} to log one of {texts:?}"), TIMEOUT, check)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn join_token_is_valid_once_for_its_cluster_until_it_expires() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let operator = lab.operator()?;
    let north = "north".parse()?;

    let valid = operator.create_token(&north, 600).await?.token;
    join(&lab, "first", &valid, &["joined"]).await?;
    lab.stop("first", true).await?;
    join(&lab, "reused", &valid, &["already used"]).await?;

    let short = operator.create_token(&north, 1).await?;
    let expired = || async {
        let now = operator.catalog(None).await?.leader_time;
        Ok(if now > short.expires {
            Condition::Met(())
        } else {
            Condition::NotMet(now.to_string())
        })
    };
    wait_until("the token to expire", TIMEOUT, expired).await?;
    join(&lab, "late", &short.token, &["expired"]).await?;

    let other = operator.create_token(&"south".parse()?, 600).await?.token;
    join(&lab, "impostor", &other, &["south"]).await?;

    // A token of another clusterset has the fingerprint of another CA, so the agent does not send
    // it to these servers.
    let (begin, _) = valid.rsplit_once('.').unwrap_or_default();
    let foreign = ca::new_ca(&lab.topology().clusterset)?.fingerprint_hex();
    join(
        &lab,
        "foreign",
        &format!("{begin}.{foreign}"),
        &["belongs to another clusterset"],
    )
    .await?;

    assert_eq!(
        answering_cluster(&lab, "east", "echo").await?,
        "west",
        "other clusters were affected"
    );
    lab.down().await
}
