//! A link alternates between up and down. Traffic does not follow each change, and returns when the
//! link stays up.

use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::failover::{
    Proxy, set_link, start_clients, start_two_exporters, unanswered, wait_answered_by,
};

/// Number of times that the link goes down.
const FLAPS: usize = 24;
/// Requests between two changes.
const REQUESTS_PER_STATE: usize = 30;

#[tokio::test(flavor = "multi_thread")]
async fn flapping_link_does_not_cause_flapping_traffic() -> anyhow::Result<()> {
    let lab = start_two_exporters(false).await?;
    let journal = start_clients(&lab, Proxy::Gateway, 3).await?;
    let mut returns = 0;

    for _ in 0..FLAPS {
        for status in [LinkStatus::Reset, LinkStatus::Up] {
            set_link(&lab, ["east", "west"], status)?;
            let before = journal.len();

            let mut west = false;
            while journal.len() < before + REQUESTS_PER_STATE {
                let response = lab
                    .curl("east", "http://echo.demo.svc.clusterset.local:8080/")
                    .await?;
                west |= response.backend()?.cluster == "west";
            }

            assert!(
                !(west && status == LinkStatus::Reset),
                "a response over a link that is down"
            );

            returns += usize::from(west);
        }
    }

    println!("traffic returned to west {returns} of {FLAPS} times");
    assert!(returns <= FLAPS / 2, "{returns} returns of {FLAPS} flaps");

    wait_answered_by(&lab, "west").await?;
    let records = journal.stop().await;
    assert!(
        unanswered(&records).is_empty(),
        "{:?}",
        unanswered(&records)
    );

    lab.down().await
}
