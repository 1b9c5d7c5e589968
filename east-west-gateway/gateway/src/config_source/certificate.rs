//! Keeps the gateway's certificate valid while the configuration source runs.

use std::sync::Arc;

use agent_api::gateway::IssueRequest;
use east_west_gateway_data_path::renewal::{self, RenewalError};
use federation_kit::exit::chain;
use federation_model::trust_domain::TrustDomain;
use federation_trust::Identity;
use federation_trust::infra::gateway_id;

use super::{AgentClient, ConfigSource};

impl ConfigSource {
    /// The current certificate, unless it must be replaced immediately because its CA no longer
    /// signs.
    fn own_identity(&self) -> Option<Arc<Identity>> {
        self.proxy
            .identity
            .get()
            .filter(|identity| renewal::is_current(identity, &self.proxy.bundles.load()))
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
        let at = domain.map(|domain| {
            self.schedule
                .next(self.own_identity().as_deref(), &gateway_id(domain))
        });

        async move {
            match at {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        }
    }

    pub(super) async fn renew_if_due(&mut self, client: &mut AgentClient) {
        let Some(applied) = self.proxy.current() else {
            return;
        };

        let domain = &applied.config.trust.trust_domain;
        if !self
            .schedule
            .is_due(self.own_identity().as_deref(), &gateway_id(domain))
        {
            return;
        }

        match self.renew(client, domain).await {
            Ok(()) => self.schedule.succeeded(),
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
    ) -> Result<(), RenewalError> {
        let sign =
            |csr| async move { Ok(client.issue(IssueRequest { csr }).await?.into_inner().chain) };
        let identity = renewal::issue(&gateway_id(domain), &self.proxy.bundles, sign).await?;
        self.store.save_identity(&identity)?;
        tracing::info!(id = %identity.id(), "certificate issued");
        self.proxy.identity.set(identity);
        self.gates.identity = None;
        Ok(())
    }
}
