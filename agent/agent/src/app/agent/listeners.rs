//! The listeners that every agent has: DNS, the local API and the admin endpoint.

use std::sync::Arc;

use agent_dns::{DnsOptions, DnsServer, SharedTable};
use agent_xds::MeshReceiver;
use federation_kit::admin::AdminServer;
use federation_kit::daemon::Process;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_trust::CertificateIssuer;
use prometheus_client::registry::Registry;

use crate::config::Config;
use crate::control::{LocalApi, LocalApiError};

#[derive(Debug)]
pub(super) struct Listeners {
    pub(super) dns: DnsServer,
    pub(super) local_api: LocalApi,
    pub(super) admin: AdminServer,
}

impl Listeners {
    pub(super) async fn bind(
        config: &Config,
        dns_table: SharedTable,
        data_plane: MeshReceiver,
        issuer: Arc<dyn CertificateIssuer>,
        process: &Process,
        registry: &mut Registry,
    ) -> Result<Self, Failure> {
        let dns_options = DnsOptions::new(config.dns, config.dns_upstream.clone());
        let dns = DnsServer::bind(&dns_options, dns_table, registry)
            .await
            .or_exit(Exit::Unavailable)?;
        let local_api = LocalApi::bind(&config.local, data_plane, issuer, registry)
            .await
            .map_err(local_api_failure)?;
        let admin = AdminServer::bind(config.http, process.readiness.clone()).await?;

        Ok(Self {
            dns,
            local_api,
            admin,
        })
    }
}

fn local_api_failure(error: LocalApiError) -> Failure {
    match error {
        // The inner error contains the address.
        LocalApiError::Bind { source, .. } => source.into(),
        error @ LocalApiError::Serve(_) => Failure::new(Exit::Internal, error),
    }
}
