//! Calls of operators for drains, demand and global hosts.

use federation_api::federation as wire;
use federation_api::federation::admin_client::AdminClient as AdminStub;
use tonic::transport::Channel;

use crate::admin_client::AdminClient;
use crate::admin_trust::COMMIT_TIMEOUT;
use crate::error::ClientError;

impl AdminClient {
    /// Drains or undrains a cluster, or one of its services or zones.
    pub async fn start_drain(
        &self,
        request: &wire::StartDrainRequest,
    ) -> Result<wire::DrainResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.start_drain(request).await };
        self.call(COMMIT_TIMEOUT, request.clone(), method).await
    }

    /// Lists the drains of clusters, services and zones.
    pub async fn drains(&self) -> Result<wire::DrainsResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.drains(request).await };
        self.call(
            self.timing().response_timeout,
            wire::DrainsRequest {},
            method,
        )
        .await
    }

    /// Reads the calls of each cluster's clients to each service.
    pub async fn demand(
        &self,
        request: wire::DemandRequest,
    ) -> Result<wire::DemandResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.demand(request).await };
        self.call(self.timing().response_timeout, request, method)
            .await
    }

    /// Sets the clusters that may serve a global host.
    pub async fn grant_host(
        &self,
        request: &wire::GrantHostRequest,
    ) -> Result<wire::GrantHostResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.grant_host(request).await };
        self.call(COMMIT_TIMEOUT, request.clone(), method).await
    }
}
