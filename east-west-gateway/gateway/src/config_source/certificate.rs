//! Keeps the gateway's certificate valid while the configuration source runs.

use agent_api::gateway::IssueRequest;
use east_west_gateway_data_path::renewal::{self, RenewalError};
use federation_kit::exit::chain;
use federation_model::trust_domain::TrustDomain;
use federation_trust::Lifetime;
use federation_trust::infra::gateway_id;

use super::{AgentClient, ConfigSource};

impl ConfigSource {
    /// The dates of the current certificate, unless it must be replaced at once, because it has
    /// another trust domain or its CA no longer signs.
    fn usable_lifetime(&self, domain: &TrustDomain) -> Option<Lifetime> {
        let identity = self.proxy.identity.get()?;
        let is_usable = *identity.id() == gateway_id(domain)
            && renewal::is_current(&identity, &self.proxy.bundles.load());

        if is_usable {
            Some(identity.lifetime())
        } else {
            None
        }
    }

    /// Id of the CA that signed the current certificate, for the report to the agent; empty if no
    /// known CA did.
    pub(super) fn signer(&self) -> Vec<u8> {
        let identity = self.proxy.identity.get();
        let by = identity
            .and_then(|identity| renewal::signer(&identity, &self.proxy.bundles.load()).ok());
        by.map(|id| id.0.to_vec()).unwrap_or_default()
    }

    /// Waits until the certificate is due for renewal. Waits forever before the first
    /// configuration, which names the trust domain.
    pub(super) fn renewal_due(
        &self,
        domain: Option<&TrustDomain>,
    ) -> impl Future<Output = ()> + use<> {
        let due = domain.map(|domain| self.schedule.due(self.usable_lifetime(domain)));

        async move {
            match due {
                Some(due) => due.await,
                None => std::future::pending().await,
            }
        }
    }

    pub(super) async fn renew_if_due(&mut self, client: &mut AgentClient) {
        let Some(applied) = self.proxy.current() else {
            return;
        };

        let domain = &applied.config.trust.trust_domain;
        if !self.schedule.is_due(self.usable_lifetime(domain)) {
            return;
        }

        match self.renew(client, domain).await {
            Ok(lifetime) => self.schedule.succeeded(lifetime),
            Err(error) => {
                self.schedule.failed();
                tracing::warn!(error = %chain(&error), "certificate renewal failed, retrying");
            }
        }
    }

    async fn renew(
        &mut self,
        client: &mut AgentClient,
        domain: &TrustDomain,
    ) -> Result<Lifetime, RenewalError> {
        let sign =
            |csr| async move { Ok(client.issue(IssueRequest { csr }).await?.into_inner().chain) };
        let identity = renewal::issue(&gateway_id(domain), &self.proxy.bundles, sign).await?;
        tracing::info!(id = %identity.id(), "certificate issued");
        self.proxy.identity.set(identity.clone());
        self.gates.identity = None;

        // Only a restart without the agent needs the file.
        if let Err(error) = self.store.save_identity(&identity) {
            tracing::warn!(error = %chain(&error), "cannot store the certificate; it is in use");
        }
        Ok(identity.lifetime())
    }
}
