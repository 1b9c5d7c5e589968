//! Waits for a server that has just started. It knows the problems of a cluster only after the next
//! report of its agent, and would call the clusterset healthy until then.

use std::time::Duration;

use federation_api::federation::TrafficRequest;
use tokio::time::{sleep, timeout};

use super::super::status::{self, ServerState, Status};
use super::INTERVAL;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::note;

/// How long agents need to reconnect and to report. A cluster that stays silent for longer becomes
/// a problem of its own.
const REPORT_TIME: Duration = Duration::from_secs(20);

/// The status, after the server has received the reports that it can expect.
pub(super) async fn fetch_status(client: &Client) -> Result<Status, Failure> {
    let status = status::fetch(client).await?;
    let Some(remaining) = remaining_report_time(&status) else {
        return Ok(status);
    };

    let silent = silent_clusters(client).await;
    if !silent.is_empty() {
        note(format_args!(
            "waiting: the server has just started, and has no report from {}",
            silent.join(", ")
        ));

        let reported = async {
            while !silent_clusters(client).await.is_empty() {
                sleep(INTERVAL).await;
            }
        };
        let _still_silent = timeout(remaining, reported).await;
    }

    // A report can have arrived since the first status.
    status::fetch(client).await
}

/// `None` unless the status has no problems, and its server has started recently.
fn remaining_report_time(status: &Status) -> Option<Duration> {
    if !status.problems.is_empty() {
        return None;
    }

    let server = status.servers.iter().find(|it| it.id == status.server)?;
    let ServerState::Up(stats) = &server.state else {
        return None;
    };
    REPORT_TIME.checked_sub(Duration::from_secs(stats.uptime_seconds))
}

/// Empty after an error, which the next status shows.
async fn silent_clusters(client: &Client) -> Vec<String> {
    let traffic = client.admin.traffic(TrafficRequest::default());
    let response = client.call(traffic).await;
    response.map(|it| it.silent_clusters).unwrap_or_default()
}
