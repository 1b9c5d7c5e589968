//! Makes Envoys reject a server with a revoked certificate.
//!
//! An Envoy cannot check the serial number of a server. The rotation of the CA ends the certificate
//! without an outage, but needs the cluster's agent and all other clusters. If it does not finish,
//! Envoys reject all servers with the same identity until it does.

use std::time::Duration;

use federation_api::federation::RotateRequest;
use federation_model::revocation::Holder;
use federation_model::rotation::Step as RotationStep;
use federation_model::{Bundle, CaId, ClusterId, FederationView, Revoked};
use federation_trust::BundleSet;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::Target;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::note;
use crate::setup::problem;

/// How long the agent has to publish a new CA.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// A rotation on Kubernetes waits for the kubelets, and up to 60 s for the proxies in each step.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Why Envoys reject the certificate, or do not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum ServerCheck {
    CaRotated {
        cluster: ClusterId,
    },
    IdentityBlocked {
        cluster: ClusterId,
        delay: String,
    },
    /// The serial number does not name the identity.
    Accepted {
        cluster: ClusterId,
        delay: String,
    },
}

/// The last change of a revocation, which the clusters must confirm.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) revoked: Option<Revoked>,
    pub(super) revision: u64,
    /// See [`Change::Revocation`](crate::enforcement::Change::Revocation).
    pub(super) bundle_sequence: u64,
}

/// The end of a wait for a rotation.
struct Rotation {
    view: FederationView,
    /// Why the CA is still trusted.
    delay: Option<String>,
}

/// Replaces `step` by its own change. `None` if the target needs none.
pub(super) async fn reject(
    client: &Client,
    target: &Target,
    view: &FederationView,
    step: &mut Step,
) -> Result<Option<ServerCheck>, Failure> {
    let mut clusters = view.clusters.values();
    let owner = clusters.find(|it| it.trust_domain == target.domain);
    let issuers = possible_issuers(target, view);
    let Some(cluster) = owner.map(|it| it.id.clone()) else {
        return Ok(None);
    };
    if issuers.is_empty() {
        return Ok(None);
    }

    note(format_args!(
        "rotating the CA of {cluster}, because Envoys cannot check the serial number of a server"
    ));
    let Rotation { view, delay } = rotate(client, target, &cluster, &issuers).await?;
    let sequence = view.bundles.get(&target.domain).map_or(0, |it| it.sequence);

    let Some(delay) = delay else {
        *step = Step {
            revoked: None,
            revision: view.revision.0,
            bundle_sequence: sequence,
        };
        return Ok(Some(ServerCheck::CaRotated { cluster }));
    };
    let Some(holder) = target.holder() else {
        return Ok(Some(ServerCheck::Accepted { cluster, delay }));
    };

    let block = target.with(Revoked::Certificate(holder.all_servers()));
    *step = Step {
        revision: block.store(client, false).await?,
        revoked: Some(block.what),
        bundle_sequence: sequence.saturating_add(1),
    };
    Ok(Some(ServerCheck::IdentityBlocked { cluster, delay }))
}

/// The block of the target's identity, unless another revoked certificate needs it.
pub(super) fn obsolete_block(target: &Target, view: &FederationView) -> Option<Target> {
    let holder = target.holder()?;
    let block = Revoked::Certificate(holder.all_servers());
    let bundle = view.bundles.get(&target.domain)?;

    let is_needed = bundle.revoked_serials().any(|serial| {
        let revoked = Revoked::Certificate(serial.clone());
        Holder::from_serial(serial) == Some(holder) && revoked != block && revoked != target.what
    });
    (bundle.revoked.contains(&block) && !is_needed).then(|| target.with(block))
}

/// The trusted CAs that can have issued the target. An identity has none.
fn possible_issuers(target: &Target, view: &FederationView) -> Vec<CaId> {
    let (Revoked::Certificate(_), Some(bundle)) = (&target.what, view.bundles.get(&target.domain))
    else {
        return Vec::new();
    };

    let mut bundle = bundle.clone();
    if let Some(holder) = target.holder() {
        bundle.authorities.retain(|ca| holder.has_issuer(ca));
    }
    ca_ids(&bundle)
}

fn ca_ids(bundle: &Bundle) -> Vec<CaId> {
    let (bundles, _unusable) = BundleSet::from_bundles([bundle]);
    bundles.ca_ids(&bundle.trust_domain)
}

/// Waits until the bundle has none of the `issuers`, or until that becomes unlikely.
async fn rotate(
    client: &Client,
    target: &Target,
    cluster: &ClusterId,
    issuers: &[CaId],
) -> Result<Rotation, Failure> {
    let start = Instant::now();
    let mut requested_at = start;
    let mut has_requested = false;

    loop {
        let view = client.catalog(None).await?.view;
        let bundle = view.bundles.get(&target.domain);
        if bundle.is_none_or(|it| ca_ids(it).iter().all(|ca| !issuers.contains(ca))) {
            return Ok(Rotation { view, delay: None });
        }

        // A rotation that was under way can have introduced the issuer.
        let step = bundle.and_then(|it| it.rotation).map(|it| it.step);
        if step.is_none() && !has_requested {
            let request = RotateRequest {
                cluster: cluster.to_string(),
                without: Vec::new(),
            };
            if let Err(failure) = client.call(client.admin.rotate(&request)).await {
                let delay = Some(failure.cause().to_owned());
                return Ok(Rotation { view, delay });
            }
            has_requested = true;
            requested_at = Instant::now();
        }

        let has_begun = step.is_some_and(|step| step != RotationStep::Requested);
        let disconnected = view.clusters.values().find(|it| !it.lease.is_held());
        let delay = if let Some(disconnected) = disconnected {
            Some(format!("{} is disconnected", disconnected.id))
        } else if !has_begun && requested_at.elapsed() >= START_TIMEOUT {
            Some("its agent has published no new CA".to_owned())
        } else if start.elapsed() >= ROTATION_TIMEOUT {
            Some("a cluster has not confirmed a step".to_owned())
        } else {
            None
        };
        if delay.is_some() {
            return Ok(Rotation { view, delay });
        }

        sleep(POLL_INTERVAL).await;
    }
}

impl ServerCheck {
    pub(super) fn to_text(&self) -> String {
        match self {
            Self::CaRotated { cluster } => format!("The CA of {cluster} is replaced.\n"),
            Self::IdentityBlocked { cluster, delay } => format!(
                "The CA rotation of {cluster} has not ended: {delay}. Until it ends, Envoys and node proxies reject all servers with the \
                 identity of this certificate; see isthmus trust status.\n"
            ),
            Self::Accepted { .. } => String::new(),
        }
    }

    pub(super) fn failure(&self) -> Option<Failure> {
        let Self::Accepted { cluster, delay } = self else {
            return None;
        };

        Some(problem(
            format!(
                "Envoys accept a server with this certificate until the CA rotation of {cluster} ends: {delay}"
            ),
            "revoke the identity of the certificate, and lift that after the rotation: isthmus trust revoke SPIFFE-ID",
        ))
    }
}
