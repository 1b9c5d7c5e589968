//! The certificates of a listener that terminates TLS, and how it verifies clients.

use agent_objects::listener::{ListenerTls, ListenerTlsMode, TerminateMode};
use agent_objects::{Gateway, ObjectKey};
use agent_policy::{ClientCertificateMode, ClientCertificates};

use super::{ListenerProtocol, PlannedListener};
use crate::ingress::IngressPlanner;
use crate::ingress::contents::{Reasons, client_ca_secrets, first_valid};
use crate::ingress::grants::Referrer;
use crate::status::conditions::Cause;

impl IngressPlanner<'_> {
    pub(super) fn add_tls(
        &self,
        planned: &mut PlannedListener<'_>,
        key: &ObjectKey,
        gateway: &Gateway,
    ) {
        let tls = planned.listener.tls.as_ref();
        let istio_mode = tls.map(ListenerTls::terminate_mode).unwrap_or_default();
        if istio_mode == TerminateMode::Unknown {
            let message = format!(
                "{} must be MUTUAL, OPTIONAL_MUTUAL or ISTIO_MUTUAL",
                TerminateMode::OPTION
            );
            planned.reject(Cause::new("UnsupportedValue", message));
        }

        planned.is_mesh_mtls = istio_mode == TerminateMode::IstioMutual;
        let terminates_tls = matches!(
            planned.protocol,
            Some(ListenerProtocol::Https | ListenerProtocol::Tls(ListenerTlsMode::Terminate))
        );
        if terminates_tls && !planned.is_mesh_mtls {
            self.add_certificates(planned);
            self.add_frontend_validation(planned, key, gateway);
            self.add_istio_validation(planned, istio_mode);
        }
    }

    fn add_certificates(&self, planned: &mut PlannedListener<'_>) {
        let from = planned.referrer();
        let reasons = Reasons {
            invalid: "InvalidCertificateRef",
            invalid_kind: "InvalidCertificateRef",
        };

        let tls = &planned.listener.tls;
        for reference in tls.iter().flat_map(|tls| &tls.certificate_refs) {
            match self
                .contents
                .certificate(self.grants, from, reference, reasons)
            {
                Ok(certificate) => planned.certificates.push(certificate),
                Err(cause) => planned.report_reference(cause),
            }
        }

        if planned.certificates.is_empty() {
            let message = "a certificate is required: set tls.certificateRefs";
            planned.report_reference(Cause::new("InvalidCertificateRef", message));
        }
    }

    /// Verifies clients as `spec.tls.frontend` of the Gateway says.
    fn add_frontend_validation(
        &self,
        planned: &mut PlannedListener<'_>,
        key: &ObjectKey,
        gateway: &Gateway,
    ) {
        let frontend = &gateway.spec.tls.frontend;
        let tls = frontend
            .per_port
            .iter()
            .find(|port| port.port == planned.listener.port)
            .map_or(&frontend.default, |port| &port.tls);
        let Some(validation) = &tls.validation else {
            return;
        };

        let (clients, refs) = self.clients(key, validation);
        if let Err(cause) = refs {
            planned.report_reference(cause);
        }
        if clients.authorities.is_empty() {
            // Otherwise, clients without a certificate would be accepted.
            let message = "no CA certificate for clients is valid";
            planned.reject(Cause::new("NoValidCACertificate", message));
        }

        planned.clients = Some(clients);
    }

    /// Verifies clients as Istio's option says, unless the Gateway already requires a certificate.
    fn add_istio_validation(&self, planned: &mut PlannedListener<'_>, istio_mode: TerminateMode) {
        let verifies_clients = planned
            .clients
            .as_ref()
            .is_some_and(|clients| clients.mode == ClientCertificateMode::Required);
        if istio_mode == TerminateMode::Simple || verifies_clients {
            return;
        }

        let mode = if istio_mode == TerminateMode::OptionalMutual {
            ClientCertificateMode::Optional
        } else {
            ClientCertificateMode::Required
        };

        let secrets = client_ca_secrets(self.grants, planned.referrer(), planned.listener);
        match first_valid(&self.contents.secret_authorities, secrets) {
            Ok((_, authorities)) => {
                planned.clients = Some(ClientCertificates { authorities, mode })
            }
            Err(_) if mode == ClientCertificateMode::Optional => {}
            Err(message) => planned.reject(Cause::new("NoValidCACertificate", message)),
        }
    }
}

impl<'a> PlannedListener<'a> {
    fn referrer(&self) -> Referrer<'a> {
        let (kind, key) = self.owner;
        Referrer {
            kind,
            namespace: &key.namespace,
        }
    }

    /// The condition `Accepted` has only the first cause.
    fn reject(&mut self, cause: Cause) {
        if self.accepted.is_ok() {
            self.accepted = Err(cause);
        }
    }

    /// The condition `ResolvedRefs` has only the first cause.
    fn report_reference(&mut self, cause: Cause) {
        if self.refs.is_ok() {
            self.refs = Err(cause);
        }
    }
}
