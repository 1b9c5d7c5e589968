//! The agent's certificate in the trust domain of its cluster. Gateways verify it when they connect
//! over TLS.

use std::sync::Arc;

use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::renewal::RenewalSchedule;
use federation_model::SpiffeId;
use federation_trust::infra::cluster_agent_id;
use federation_trust::{CertificateIssuer, IssueError, SharedIdentity};

use tokio::sync::watch;

use crate::ca::ClusterTrust;

/// The certificate and its renewal. Every renewal creates a new key.
#[derive(Debug)]
pub struct AgentCertificate {
    issuer: Arc<dyn CertificateIssuer>,
    id: SpiffeId,
    identity: SharedIdentity,
}

impl AgentCertificate {
    /// Issues the first certificate.
    ///
    /// # Errors
    /// If the CA cannot sign, for example because it has expired.
    pub fn issue(issuer: Arc<dyn CertificateIssuer>) -> Result<Self, IssueError> {
        let id = cluster_agent_id(&issuer.trust_domain());
        let identity = SharedIdentity::new(issuer.issue_identity(&id)?);
        Ok(Self {
            issuer,
            id,
            identity,
        })
    }

    /// The current certificate and key; updated by renewals.
    pub fn identity(&self) -> SharedIdentity {
        self.identity.clone()
    }

    /// Renews the certificate when it is due and whenever `trust` changes, until the drain.
    pub async fn run(self, mut trust: watch::Receiver<Arc<ClusterTrust>>, drain: DrainWatcher) {
        let mut schedule = RenewalSchedule::default();

        loop {
            tokio::select! {
                () = schedule.due(self.identity.lifetime()) => {}
                Ok(()) = trust.changed() => {}
                () = drain.wait() => return,
            }

            match self.issuer.issue_identity(&self.id) {
                Ok(identity) => {
                    schedule.succeeded(identity.lifetime());
                    self.identity.set(identity);
                    tracing::info!(id = %self.id, "renewed the agent certificate");
                }
                Err(error) => {
                    schedule.failed();
                    tracing::error!(error = %chain(&error), id = %self.id, "agent certificate not renewed, retrying");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use federation_model::{Bundle, TrustDomain};
    use federation_trust::{DomainCa, Lifetime, LocalCa};

    use super::*;

    #[tokio::test]
    async fn agent_certificate_is_renewed_after_half_of_its_lifetime() {
        let domain: TrustDomain = "east.lab".parse().unwrap();
        let long = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(100_000));
        let ca = Arc::new(DomainCa::create(&domain, long).unwrap());
        let bundle = Bundle::new(domain, vec![], 1, 1);

        let trust = ClusterTrust {
            bundle,
            signing_ca: Arc::clone(&ca),
            rotation: None,
        };

        let (_sender, trust) = watch::channel(Arc::new(trust));
        let issuer = Arc::new(LocalCa::new(ca, Duration::from_secs(2)));
        let certificate = AgentCertificate::issue(issuer).unwrap();
        let identity = certificate.identity();
        let first = identity.get().unwrap();
        assert_eq!(first.id().to_string(), "spiffe://east.lab/isthmus/agent");

        let (trigger, drain) = federation_kit::drain::channel();
        let task = tokio::spawn(certificate.run(trust, drain));
        let renewed = async || identity.get().filter(|now| now.chain() != first.chain());
        federation_testkit::eventually(Duration::from_secs(60), renewed)
            .await
            .unwrap();
        trigger.drain(Duration::from_secs(60)).await;
        task.await.unwrap();
    }
}
