//! `trust rotate` and `trust abort`: replaces the CA of a cluster, or keeps the old one.

use std::time::Duration;

use federation_api::federation::{AbortRotationRequest, RotateRequest, Rotation, RotationStep};
use federation_model::ClusterId;
use federation_model::bundle::CaCertificate;
use federation_model::cluster::LEASE_MILLIS;
use serde::Serialize;

use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, format_age, note};

/// How often the progress is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Connected clusters are listed as pending after this time in a step, in milliseconds.
const SLOW_STEP_MILLIS: u64 = 30_000;

/// Result of a rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Outcome {
    /// Name of the cluster.
    pub cluster: String,
    /// `begun`, `aborted` or `over`.
    pub done: &'static str,
    /// Revision that contains the request.
    pub revision: u64,
}

/// Starts a rotation. Unless detached, waits for its end and prints each step to standard error.
pub async fn rotate(
    client: &Client,
    cluster: &ClusterId,
    without: &[ClusterId],
    detach: bool,
) -> Result<Outcome, Failure> {
    let before = signing_ca(client, cluster).await?;
    let without = without.iter().map(ToString::to_string).collect();
    let request = RotateRequest {
        cluster: cluster.to_string(),
        without,
    };
    let revision = client.call(client.admin.rotate(&request)).await?.revision;

    let outcome = |done| Outcome {
        cluster: cluster.to_string(),
        done,
        revision,
    };

    if detach {
        return Ok(outcome("begun"));
    }

    wait_for_end(client, cluster).await?;
    if signing_ca(client, cluster).await? == before {
        let cause = format!("the CA rotation of cluster {cluster} was aborted");
        return Err(
            Failure::new(Kind::Refused, cause).hint("find out who aborted it: isthmus audit")
        );
    }

    Ok(outcome("over"))
}

/// The CA certificate that currently signs for a cluster.
async fn signing_ca(
    client: &Client,
    cluster: &ClusterId,
) -> Result<Option<CaCertificate>, Failure> {
    let view = client.catalog(Some(cluster)).await?.view;
    let domain = view
        .clusters
        .get(cluster)
        .map(|cluster| &cluster.trust_domain);
    let bundle = domain.and_then(|domain| view.bundles.get(domain));
    Ok(bundle.and_then(|bundle| bundle.authorities.first().cloned()))
}

/// Aborts a rotation and waits until the old CA is the only one again.
pub async fn abort(client: &Client, cluster: &ClusterId) -> Result<Outcome, Failure> {
    let request = AbortRotationRequest {
        cluster: cluster.to_string(),
    };
    let revision = client
        .call(client.admin.abort_rotation(&request))
        .await?
        .revision;
    wait_for_end(client, cluster).await?;

    Ok(Outcome {
        cluster: cluster.to_string(),
        done: "aborted",
        revision,
    })
}

async fn wait_for_end(client: &Client, cluster: &ClusterId) -> Result<(), Failure> {
    let mut printed = String::new();
    loop {
        let response = client.call(client.admin.rotations()).await?;
        let Some(rotation) = response
            .rotations
            .into_iter()
            .find(|r| r.cluster == cluster.as_str())
        else {
            return Ok(());
        };

        let line = describe(&rotation, response.leader_unix_millis);
        if printed != line {
            note(&line);
            printed = line;
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes the progress of a rotation and the pending clusters in one line.
pub(super) fn describe(rotation: &Rotation, now: u64) -> String {
    let progress = rotation.progress.unwrap_or_default();
    let step = match progress.step() {
        RotationStep::Unspecified => "unknown step; this binary is older than the server",
        RotationStep::Requested => {
            "waiting for the agent to publish a new CA; if the CA comes from files (`ca` in agent.toml), replace them now"
        }
        RotationStep::Announced => "distributing the CA certificate to all clusters",
        RotationStep::Distributed => "trusted by all clusters; reissuing certificates",
        RotationStep::Active => "in use by all clusters",
        RotationStep::Retiring => "removing the other CA",
        RotationStep::Removed => "other CA removed",
    };

    let direction = if progress.back {
        "aborting, old CA: "
    } else {
        ""
    };

    let mut line = format!("{}: {direction}{step}", rotation.cluster);
    let step_millis = now.saturating_sub(rotation.since_unix_millis);
    if step_millis > SLOW_STEP_MILLIS {
        line.push_str(&format!(" (for {})", format_age(round(step_millis))));
    }

    let pending =
        rotation
            .waits_for
            .iter()
            .filter_map(|pending| match pending.expired_unix_millis {
                Some(since) => {
                    // The lease outlasts the last heartbeat. Rounded, so that the line does not
                    // change every second.
                    let heartbeat = format_age(round(now.saturating_sub(since) + LEASE_MILLIS));
                    Some(format!(
                        "{} (disconnected, last heartbeat {heartbeat} ago)",
                        pending.cluster
                    ))
                }
                // Connected clusters usually need a few seconds only.
                None if step_millis > SLOW_STEP_MILLIS => Some(format!(
                    "{} (connected; check its agent's /status)",
                    pending.cluster
                )),
                None => None,
            });

    let pending: Vec<String> = pending.collect();
    if !pending.is_empty() {
        line.push_str(&format!("; waiting for {}", pending.join(", ")));
    }

    // The cluster whose CA is rotated cannot be skipped.
    let skippable = rotation
        .waits_for
        .iter()
        .filter(|pending| pending.expired_unix_millis.is_some());
    let skippable: Vec<&str> = skippable
        .map(|pending| pending.cluster.as_str())
        .filter(|name| *name != rotation.cluster)
        .collect();

    if !skippable.is_empty() {
        let without = skippable.join(",");
        line.push_str(&format!(
            ". To skip: isthmus trust rotate {} --without {without}",
            rotation.cluster
        ));
    }

    line
}

/// Rounds an age down to ten seconds, or to minutes.
fn round(millis: u64) -> u64 {
    let unit = if millis < 120_000 { 10_000 } else { 60_000 };
    millis / unit * unit
}

impl Report for Outcome {
    fn to_text(&self) -> String {
        let Self { cluster, .. } = self;

        match self.done {
            "begun" => {
                format!(
                    "CA rotation of cluster {cluster} started\nTo check its progress: isthmus trust status\n"
                )
            }
            "aborted" => format!("CA rotation of cluster {cluster} aborted; it keeps its old CA\n"),
            _ => format!("CA rotation of cluster {cluster} complete\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use federation_api::federation::{RotationProgress, WaitedFor};

    use super::*;

    #[test]
    fn rotation_status_names_pending_clusters_and_the_next_step() {
        let pending = |cluster: &str, expired_unix_millis| WaitedFor {
            cluster: cluster.to_owned(),
            expired_unix_millis,
        };

        let rotation = Rotation {
            trust_domain: "east.lab".to_owned(),
            cluster: "east".to_owned(),
            progress: Some(RotationProgress {
                step: RotationStep::Announced.into(),
                back: false,
            }),
            since_unix_millis: 0,
            waits_for: vec![pending("west", None), pending("south", Some(60_000))],
        };

        let announced = "east: distributing the CA certificate to all clusters";
        let slow = format!(
            "{announced} (for 4 min); waiting for west (connected; check its agent's /status)"
        );

        let line = describe(&rotation, 240_000);
        assert!(line.starts_with(&slow), "{line}");
        assert!(
            line.contains("south (disconnected, last heartbeat 3 min ago)"),
            "{line}"
        );

        assert!(
            line.ends_with("isthmus trust rotate east --without south"),
            "{line}"
        );

        let connected = Rotation {
            waits_for: vec![pending("west", None)],
            ..rotation.clone()
        };
        assert_eq!(describe(&connected, 20_000), announced);
        assert_eq!(describe(&connected, 240_000), slow);

        let owner = Rotation {
            waits_for: vec![pending("east", Some(60_000))],
            ..rotation
        };
        assert!(
            !describe(&owner, 240_000).contains("--without"),
            "the rotated cluster cannot be skipped"
        );
    }
}
