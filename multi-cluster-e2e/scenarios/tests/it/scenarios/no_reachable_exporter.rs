//! All exporters are unreachable: requests fail immediately instead of waiting, and succeed when
//! one exporter is back.

use multi_cluster_e2e_lab::client::connection::Connection;
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::TIMEOUT;
use multi_cluster_e2e_scenarios::failover::{set_link, start_two_exporters, wait_answered_by};

const HOST: &str = "echo.demo.svc.clusterset.local";

#[tokio::test(flavor = "multi_thread")]
async fn requests_fail_immediately_without_reachable_exporter() -> anyhow::Result<()> {
    let lab = start_two_exporters(false).await?;
    let vip = lab.dig("east", HOST, "A").await?.addresses()[0];
    let request = async || {
        let mut connection = Connection::open((vip, SERVICE_PORT).into()).await?;
        connection.get(HOST, TIMEOUT).await
    };
    let gateway = lab.cluster("east")?.gateway_http;

    let refusals = async || {
        let unreachable = "reason=\"unreachable\"";
        lab.observer()
            .metric(gateway, "isthmus_gateway_refused_total", unreachable)
            .await
    };

    for status in [LinkStatus::Reset, LinkStatus::Down] {
        for cluster in ["west", "south"] {
            set_link(&lab, ["east", cluster], status)?;
        }

        let before = refusals().await?;
        let check = || async {
            let result = request()
                .await
                .map_or_else(|error| format!("{error:#}"), |answer| format!("{answer:?}"));
            Ok(if refusals().await? > before {
                Condition::Met(result)
            } else {
                Condition::NotMet(result)
            })
        };

        let (result, _) = wait_until("a request to be refused", TIMEOUT, check).await?;
        println!("{status:?}: {result}");
        assert!(!result.contains("timed out"), "{result}");

        set_link(&lab, ["east", "south"], LinkStatus::Up)?;
        wait_answered_by(&lab, "south").await?;
        set_link(&lab, ["east", "west"], LinkStatus::Up)?;
        wait_answered_by(&lab, "west").await?;
    }

    lab.down().await
}
