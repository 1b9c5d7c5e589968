//! The certificate that an Envoy uses for mTLS.

use std::pin::Pin;
use std::time::{Duration, SystemTime};

use agent_ir::Ir;
use federation_model::{CaId, SpiffeId, TrustDomain};
use federation_trust::CertificateIssuer;
use tokio::time::{Sleep, sleep};

use crate::common::secret;
use crate::node::NodeInfo;
use crate::resource::{Resource, ResourceSet};

/// When to retry after a certificate could not be issued.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// What a certificate says beside the service account.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Subject {
    pub(crate) trust_domain: TrustDomain,
    /// Names the workload in the metrics of its peers.
    pub(crate) description: Option<String>,
}

impl Subject {
    pub(crate) fn new(ir: &Ir, node: &NodeInfo) -> Self {
        let workload = if node.has_telemetry {
            node.proxy(ir).info()
        } else {
            None
        };

        let description = workload.map(|workload| workload.description(&ir.trust().cluster));
        Self {
            trust_domain: ir.trust().trust_domain.clone(),
            description,
        }
    }
}

/// The certificate of an Envoy, with the CA and the subject for which it was requested.
#[derive(Debug)]
pub(crate) struct Credential {
    /// The secrets for Envoy. Empty if the node has no service account, or the certificate could
    /// not be issued.
    pub(crate) secrets: ResourceSet,
    /// Completes when it is time for [`Credential::renew`]. `None` if the node has no service
    /// account.
    pub(crate) renewal: Option<Pin<Box<Sleep>>>,
    subject: Subject,
    ca_id: CaId,
}

impl Credential {
    /// Issues a certificate for the service account of the node.
    pub(crate) fn issue(issuer: &dyn CertificateIssuer, node: &NodeInfo, subject: Subject) -> Self {
        let mut credential = Self {
            secrets: ResourceSet::default(),
            renewal: None,
            subject,
            ca_id: issuer.ca_id(),
        };
        let (Some(namespace), Some(account)) = (&node.meta.namespace, &node.meta.service_account)
        else {
            return credential;
        };

        let id = match SpiffeId::workload(&credential.subject.trust_domain, namespace, account) {
            Ok(id) => id,
            Err(error) => {
                tracing::warn!(node = node.id, %error, "Envoy gets no certificate: invalid service account");
                return credential;
            }
        };

        let mut renew_in = RETRY_DELAY;
        match issuer.issue_described_identity(&id, credential.subject.description.as_deref()) {
            Ok(identity) => {
                renew_in = identity
                    .renew_at()
                    .duration_since(SystemTime::now())
                    .unwrap_or(renew_in);
                let secrets = secret::certificates(&identity).into_iter();
                credential.secrets = secrets
                    .map(|secret| (secret.name.clone(), Resource::new(&secret)))
                    .collect();
            }
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::error!(node = node.id, %id, error, "cannot issue a certificate for Envoy");
            }
        }

        credential.renewal = Some(Box::pin(sleep(renew_in)));
        credential
    }

    /// Whether the CA and the subject are still the same.
    pub(crate) fn is_current(&self, issuer: &dyn CertificateIssuer, subject: &Subject) -> bool {
        self.subject == *subject && self.ca_id == issuer.ca_id()
    }

    /// Issues the next certificate. If that fails, the old one stays in use, unless the trust
    /// domain changed.
    pub(crate) fn renew(
        &mut self,
        issuer: &dyn CertificateIssuer,
        node: &NodeInfo,
        subject: Subject,
    ) {
        let is_same_domain = self.subject.trust_domain == subject.trust_domain;
        let previous = std::mem::replace(self, Self::issue(issuer, node, subject));
        if self.secrets.is_empty() && is_same_domain {
            self.secrets = previous.secrets;
        }
    }
}
