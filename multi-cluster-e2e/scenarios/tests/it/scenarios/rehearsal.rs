//! `isthmus failover rehearse` drains a cluster and always undrains it.

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{
    ProgramOutput, TIMEOUT, answering_cluster, run_isthmus, start_small_lab,
};

/// Rehearses a failure of `west` with this check command.
async fn rehearse(lab: &Lab, check: &str) -> anyhow::Result<ProgramOutput> {
    run_isthmus(
        lab,
        &[
            "failover", "rehearse", "west", "--over", "2s", "--hold", "2s", "--check", check,
        ],
    )
    .await
}

/// Waits until `west` responds to its own clients.
async fn wait_undrained(lab: &Lab) -> anyhow::Result<()> {
    let check = || async {
        let cluster = answering_cluster(lab, "west", "whoami").await?;
        Ok(if cluster == "west" {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{cluster} responded"))
        })
    };

    wait_until("west to be undrained", TIMEOUT, check)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn rehearsal_undrains_the_cluster_and_aborts_on_a_failed_check() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    ensure!(answering_cluster(&lab, "west", "whoami").await? == "west");
    // West is the only exporter of some services, so it cannot be drained.
    let rejected = rehearse(&lab, "true").await?;
    ensure!(
        rejected.code == Some(1) && rejected.stderr.contains("no other cluster serves"),
        "{rejected}"
    );
    for service in ["echo", "peers", "reports"] {
        std::fs::remove_file(
            lab.layout()
                .manifests("west")
                .join(format!("{service}.yaml")),
        )?;
    }
    let withdrawn = || async {
        let count = lab.operator()?.catalog(None).await?.view.exports.len();
        Ok(if count == 1 {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{count} services are exported"))
        })
    };
    wait_until("only whoami to be exported", TIMEOUT, withdrawn).await?;

    let passed = rehearse(&lab, "true").await?;
    ensure!(
        passed.code == Some(0) && passed.stdout.contains("cluster west can be drained"),
        "{passed}"
    );
    wait_undrained(&lab).await?;

    // This check fails when another cluster responds.
    let vip = *lab
        .dig("west", "whoami.demo.svc.clusterset.local", "A")
        .await?
        .addresses()
        .first()
        .context("no VIP")?;
    let check = format!("curl -fsS --max-time 2 http://{vip}:8080/ | grep -q west");
    let failed = rehearse(&lab, &check).await?;
    ensure!(failed.code == Some(1), "{failed}");
    ensure!(
        failed
            .stdout
            .contains("Rehearsal aborted: 1 check(s) failed"),
        "{failed}"
    );
    ensure!(
        failed
            .stderr
            .contains("undraining cluster west immediately"),
        "{failed}"
    );
    wait_undrained(&lab).await?;
    lab.down().await
}
