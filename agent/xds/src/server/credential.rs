//! The certificate that an Envoy uses for mTLS.

use agent_ir::Ir;
use federation_kit::renewal::RenewalSchedule;
use federation_model::{CaId, Lifetime, SpiffeId, TrustDomain};
use federation_trust::CertificateIssuer;

use crate::common::secret;
use crate::node::NodeInfo;
use crate::resource::{Resource, ResourceSet};

/// What a certificate says beside the service account.
#[derive(Debug, Clone, PartialEq, Eq)]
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
    /// The dates of the certificate in `secrets`.
    pub(crate) lifetime: Option<Lifetime>,
    /// `None` if the node has no valid service account.
    schedule: Option<RenewalSchedule>,
    subject: Subject,
    ca_id: CaId,
}

impl Credential {
    /// Issues a certificate for the service account of the node.
    pub(crate) fn issue(issuer: &dyn CertificateIssuer, node: &NodeInfo, subject: Subject) -> Self {
        let mut credential = Self {
            secrets: ResourceSet::default(),
            lifetime: None,
            schedule: None,
            subject: subject.clone(),
            ca_id: issuer.ca_id(),
        };
        credential.renew(issuer, node, subject);
        credential
    }

    /// Whether the CA and the subject are still the same.
    pub(crate) fn is_current(&self, issuer: &dyn CertificateIssuer, subject: &Subject) -> bool {
        self.subject == *subject && self.ca_id == issuer.ca_id()
    }

    /// Completes when it is time for [`Self::renew`].
    pub(crate) fn due(&self) -> Option<impl Future<Output = ()> + use<>> {
        Some(self.schedule.as_ref()?.due(self.lifetime))
    }

    /// Issues the next certificate. If that fails, the old one stays in use, unless the trust
    /// domain changed.
    pub(crate) fn renew(
        &mut self,
        issuer: &dyn CertificateIssuer,
        node: &NodeInfo,
        subject: Subject,
    ) {
        if self.subject.trust_domain != subject.trust_domain {
            self.secrets = ResourceSet::default();
        }
        self.subject = subject;
        self.ca_id = issuer.ca_id();
        // Until the next certificate exists, it is due.
        self.lifetime = None;

        let Some(id) = workload_id(node, &self.subject.trust_domain) else {
            return;
        };
        let schedule = self.schedule.get_or_insert_default();

        match issuer.issue_described_identity(&id, self.subject.description.as_deref()) {
            Ok(identity) => {
                schedule.succeeded(identity.lifetime());
                self.lifetime = Some(identity.lifetime());
                self.secrets = secret::certificates(&identity)
                    .into_iter()
                    .map(|secret| (secret.name.clone(), Resource::new(&secret)))
                    .collect();
            }
            Err(error) => {
                schedule.failed();
                let error = &error as &dyn std::error::Error;
                tracing::error!(node = node.id, %id, error, "cannot issue a certificate for Envoy");
            }
        }
    }
}

/// `None` if the node has no valid service account.
fn workload_id(node: &NodeInfo, domain: &TrustDomain) -> Option<SpiffeId> {
    let namespace = node.meta.namespace.as_ref()?;
    let account = node.meta.service_account.as_ref()?;

    SpiffeId::workload(domain, namespace, account)
        .inspect_err(|error| {
            tracing::warn!(node = node.id, %error, "Envoy gets no certificate: invalid service account");
        })
        .ok()
}
