//! Finds the clusters that have not applied a change, so that a command claims no more than it
//! knows.

use std::collections::BTreeSet;
use std::time::Duration;

use federation_api::federation::StatusResponse;
use federation_model::{ClusterId, FederationView};
use futures::stream::{FuturesUnordered, StreamExt};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::client::Client;
use crate::failure::Failure;
use crate::output::Report;

/// How long the agents have to confirm a change. They report every 3 s.
pub(crate) const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(7);

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The report of a change, with the clusters in which it may have no effect yet.
#[derive(Debug, Serialize)]
pub(crate) struct Confirmation<R> {
    #[serde(flatten)]
    pub(crate) change: R,
    pub(crate) unconfirmed: BTreeSet<ClusterId>,
}

impl<R> Confirmation<R> {
    /// Waits until the agents have applied `revision`.
    pub(crate) async fn wait(client: &Client, change: R, revision: u64) -> Result<Self, Failure> {
        let hint = "the servers have stored the change; to see which clusters follow them: \
                    isthmus check";
        let catalog = client.catalog(None).await.map_err(|it| it.hint(hint))?;

        let unconfirmed = unconfirmed_clusters(client, &catalog.view, revision).await;
        Ok(Self {
            change,
            unconfirmed,
        })
    }
}

impl<R: Report> Report for Confirmation<R> {
    fn to_text(&self) -> String {
        let mut text = self.change.to_text();
        if !self.unconfirmed.is_empty() {
            let names = Vec::from_iter(self.unconfirmed.iter().map(ClusterId::as_str)).join(", ");
            text += &format!(
                "Not confirmed by: {names}. The change may have no effect there yet; see isthmus check.\n"
            );
        }
        text
    }
}

/// The clusters of `view` whose agents do not apply `revision` in time. Does not wait for
/// disconnected agents.
pub(crate) async fn unconfirmed_clusters(
    client: &Client,
    view: &FederationView,
    revision: u64,
) -> BTreeSet<ClusterId> {
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    let mut unconfirmed: BTreeSet<_> = view.clusters.keys().cloned().collect();

    // Each agent reports to one server. The addresses of the members may not work on this machine.
    let members = client.admin.members().await.unwrap_or_default();
    let mut servers = BTreeSet::from_iter(client.admin.servers().iter().cloned());
    servers.extend(members.into_iter().map(|member| member.api_address));

    let mut polls: FuturesUnordered<_> = servers
        .iter()
        .map(|server| poll(client, server, Duration::ZERO))
        .collect();
    while let Ok(Some(polled)) = timeout_at(deadline, polls.next()).await {
        let Some((server, status)) = polled else {
            continue;
        };

        unconfirmed.retain(|cluster| {
            status
                .applied_revisions
                .get(cluster.as_str())
                .is_none_or(|applied| *applied < revision)
        });
        unconfirmed.extend(status.foreign_agents.iter().flat_map(|name| name.parse()));
        if unconfirmed
            .iter()
            .all(|cluster| is_disconnected(cluster, &status))
        {
            break;
        }

        polls.push(poll(client, server, POLL_INTERVAL));
    }
    unconfirmed
}

async fn poll<'a>(
    client: &Client,
    server: &'a str,
    delay: Duration,
) -> Option<(&'a str, StatusResponse)> {
    sleep(delay).await;
    Some((server, client.admin.status_of(server).await.ok()?))
}

fn is_disconnected(cluster: &ClusterId, status: &StatusResponse) -> bool {
    let expired = status.expired.iter().map(|it| &it.id);
    expired
        .chain(&status.unconnected_clusters)
        .chain(&status.foreign_agents)
        .any(|name| name == cluster.as_str())
}
