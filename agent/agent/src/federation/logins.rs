//! Gets the certificates of users from the federation servers.

use std::time::Duration;

use agent_kubernetes::logins::{Issued, Signer};
use federation_api::federation::LoginRequest;
use federation_client::AgentHandle;
use federation_model::user::ServerAccess;
use federation_model::{Bundle, ClusterId, User};
use federation_trust::bundle_set::bundle_to_pem;
use federation_trust::pem::write_certificates;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};

pub(crate) struct ServerSigner(pub(crate) AgentHandle);

impl Signer for ServerSigner {
    fn clusters(&self) -> Vec<ClusterId> {
        self.0.view.borrow().clusters.keys().cloned().collect()
    }

    async fn sign(
        &self,
        request: &[u8],
        user: &User,
        lifetime: Option<Duration>,
    ) -> Result<Issued, String> {
        let csr = CertificateSigningRequestDer::from_pem_slice(request)
            .map_err(|error| format!("invalid certificate request: {error}"))?;
        let request = LoginRequest {
            csr: csr.to_vec(),
            user: user.name.clone(),
            role: user.role.to_string(),
            clusters: user.clusters.iter().map(ToString::to_string).collect(),
            lifetime_seconds: lifetime.unwrap_or_default().as_secs(),
        };

        let response = self
            .0
            .logins
            .login(&request)
            .await
            .map_err(|error| error.chain())?;

        let bundle = Bundle::try_from(response.bundle.unwrap_or_default())
            .map_err(|error| format!("the servers have sent an invalid bundle: {error}"))?;
        let chain: Vec<_> = response
            .chain
            .into_iter()
            .map(CertificateDer::from)
            .collect();

        Ok(Issued {
            chain: write_certificates(&chain),
            access: ServerAccess {
                servers: response.servers,
                ca: bundle_to_pem(&bundle),
            },
        })
    }
}
