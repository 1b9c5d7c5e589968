//! Renews the agent's certificate before it expires.

use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;

use federation_kit::channel::wait_until;
use federation_kit::renewal::RenewalSchedule;
use federation_model::{Bundle, TrustDomain};
use federation_trust::{
    BundleSet, CertificateIssuer, Identity, PrivateKey, SharedBundles, SharedIdentity,
    cluster_proof,
};

use tokio::sync::watch;
use tokio::time::Instant;

use crate::connect::{Connector, call, federation_stub, first_response};
use crate::error::ClientError;
use crate::join::{check_bundle, check_certificate};
use crate::report::LeaseStatus;

/// Minimum time between renewals because of changed CAs or servers.
const MIN_INTERVAL: Duration = Duration::from_secs(5);

/// The result of a renewal, for saving it to disk.
#[derive(Debug, Clone)]
pub struct RenewedIdentity {
    /// The new certificate and key.
    pub identity: Identity,
    /// The clusterset's current trust bundle.
    pub bundle: Bundle,
    /// Current addresses of the federation servers.
    pub servers: Vec<String>,
}

/// Renews a certificate with a new key when it is due, and when the CAs, revocations or servers
/// of the clusterset change.
#[derive(Debug)]
pub(crate) struct Renewer {
    pub(crate) connector: Connector,
    pub(crate) identity: SharedIdentity,
    pub(crate) bundles: SharedBundles,
    pub(crate) clusterset: TrustDomain,
    /// Proves that a new key belongs to the cluster.
    pub(crate) cluster_ca: Option<Arc<dyn CertificateIssuer>>,
    pub(crate) lease: watch::Receiver<LeaseStatus>,
    pub(crate) renewed: watch::Sender<Option<Arc<RenewedIdentity>>>,
}

impl Renewer {
    pub(crate) async fn run(&mut self) {
        let mut schedule = RenewalSchedule::default();

        loop {
            // Servers disagree while they are restarted one by one.
            let earliest = Instant::now() + MIN_INTERVAL;
            let has_changes = |lease: &LeaseStatus| {
                lease.is_issuer_revoked
                    || differs(
                        &lease.revoked_digest,
                        &self.bundles.load().revoked_digest(&self.clusterset),
                    )
                    || differs(
                        &lease.authorities,
                        &self.bundles.load().ca_ids(&self.clusterset),
                    )
                    || differs(
                        &self
                            .connector
                            .servers
                            .apply_overrides(servers_since(lease, earliest)),
                        &self.connector.servers.get(),
                    )
            };

            let changed = async {
                tokio::time::sleep_until(earliest).await;
                wait_until(&mut self.lease, has_changes).await;
            };

            // Either reason starts a renewal.
            let has_changed = tokio::select! {
                () = changed => true,
                () = schedule.due(self.identity.lifetime()) => false,

            };
            let Some(identity) = self.identity.get() else {
                return;
            };

            // Another server may answer the renewal with other addresses, which would start the
            // next one.
            let reported = Some(servers_since(&self.lease.borrow(), earliest).to_vec())
                .filter(|all| has_changed && !all.is_empty());

            match self.renew(&identity, reported).await {
                Ok(renewed) => {
                    schedule.succeeded(renewed.identity.lifetime());
                    tracing::info!(id = %renewed.identity.id(), "agent certificate renewed");
                    self.renewed.send_replace(Some(Arc::new(renewed)));
                }
                Err(error) => {
                    tracing::warn!(
                        error = error.chain(),
                        "cannot renew the agent certificate, will retry"
                    );
                    schedule.failed();
                }
            }
        }
    }

    async fn renew(
        &self,
        old: &Identity,
        servers: Option<Vec<String>>,
    ) -> Result<RenewedIdentity, ClientError> {
        let key = PrivateKey::generate()?;
        let csr = &key.csr()?.0;
        let key = &key;
        // Most renewals need no proof.
        let proof = self
            .cluster_ca
            .as_ref()
            .and_then(|ca| cluster_proof::create(&**ca, csr).ok());
        let proof = &proof.unwrap_or_default();
        let timing = &self.connector.timing;

        let mut renewed = first_response(
            &self.connector.servers.with_fallbacks(),
            |server| async move {
                let (channel, activity) = self.connector.channels.connect(timing, &server);
                let mut stub = federation_stub(channel);
                let request = wire::RenewRequest {
                    csr: csr.clone(),
                    cluster_proof: proof.clone(),
                };

                let response = call(
                    &server,
                    &activity,
                    timing.response_timeout,
                    stub.renew(request),
                )
                .await?;

                let bundle = check_bundle(&server, response.bundle, &self.clusterset)?;
                let identity = check_certificate(&server, response.chain, key, old.id(), &bundle)?;

                Ok(RenewedIdentity {
                    identity,
                    bundle,
                    servers: response.servers,
                })
            },
        )
        .await?;

        renewed.servers = servers.unwrap_or(renewed.servers);
        self.bundles.set(BundleSet::of_clusterset(&renewed.bundle));
        self.identity.set(renewed.identity.clone());
        self.connector.servers.set(renewed.servers.clone())?;
        Ok(renewed)
    }
}

/// The servers that a working stream has reported since `earliest`. An older list can name servers
/// that are gone, and would replace the only list that works.
fn servers_since(lease: &LeaseStatus, earliest: Instant) -> &[String] {
    let is_current =
        lease.problem.is_none() && lease.last_message_at.is_some_and(|at| at >= earliest);
    if is_current { &lease.servers } else { &[] }
}

/// An empty list means that there is no current report.
fn differs<T: PartialEq>(reported: &[T], known: &[T]) -> bool {
    !reported.is_empty() && reported != known
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outdated_report_names_no_servers() {
        let now = Instant::now();
        let lease = LeaseStatus {
            servers: vec!["a:1".to_owned()],
            last_message_at: Some(now),
            ..LeaseStatus::default()
        };

        assert_eq!(servers_since(&lease, now), ["a:1"]);
        assert!(servers_since(&lease, now + MIN_INTERVAL).is_empty());

        let interrupted = LeaseStatus {
            problem: Some("connection refused".to_owned()),
            ..lease
        };
        assert!(servers_since(&interrupted, now).is_empty());
    }
}
