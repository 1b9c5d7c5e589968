//! The agent of the gateway: issues its certificate, and sends one configuration.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_api::gateway as wire;
use agent_api::gateway::gateway_control_server::{GatewayControl, GatewayControlServer};
use agent_data_plane::client_rules::ClientRules;
use agent_data_plane::testing::gateway_config;
use agent_data_plane::{ExportedPort, GatewayConfig, Trust};
use anyhow::Context;
use federation_kit::grpc::{LocalAddr, LocalIncoming};
use federation_model::{Bundle, ExportScope};
use federation_trust::csr::verify_csr;
use federation_trust::{DomainCa, Lifetime, infra};
use futures::{Stream, StreamExt, stream};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status};

/// Runs until it is dropped.
#[derive(Debug)]
pub(crate) struct Agent {
    _task: AbortOnDropHandle<()>,
}

struct Service {
    ca: Arc<DomainCa>,
    config: wire::GatewayConfig,
}

impl Agent {
    /// Sends this configuration to the gateway at `socket`, and issues its certificates with `ca`.
    pub(crate) async fn start(
        socket: &Path,
        ca: impl Into<Arc<DomainCa>>,
        config: &GatewayConfig,
    ) -> anyhow::Result<Self> {
        let ca = ca.into();
        let config = wire::GatewayConfig {
            version: "1".to_owned(),
            ..config.into()
        };
        let incoming = LocalIncoming::bind(&LocalAddr::Unix(socket.to_owned())).await?;
        let server = tonic::transport::Server::builder()
            .add_service(GatewayControlServer::new(Service { ca, config }))
            .serve_with_incoming(incoming);

        let task = tokio::spawn(async move {
            if let Err(error) = server.await {
                eprintln!("the agent of the gateway failed: {error}");
            }
        });

        Ok(Self {
            _task: AbortOnDropHandle::new(task),
        })
    }
}

/// The CA of a cluster.
pub(crate) fn new_ca(cluster: &str) -> anyhow::Result<DomainCa> {
    Ok(DomainCa::create(
        &format!("{cluster}.lab").parse()?,
        lifetime(),
    )?)
}

/// The configuration of a gateway in the first of these clusters. It trusts all of them.
pub(crate) fn config(clusters: &[(&str, &DomainCa)]) -> anyhow::Result<GatewayConfig> {
    let (cluster, _) = clusters.first().context("no cluster")?;
    let bundle =
        |ca: &DomainCa| Bundle::new(ca.domain().clone(), vec![ca.ca_certificate()], 1, 300);
    let domain =
        |(cluster, ca): &(&str, &DomainCa)| anyhow::Ok((ca.domain().clone(), cluster.parse()?));

    Ok(GatewayConfig {
        trust: Trust {
            bundles: clusters
                .iter()
                .map(|(_, ca)| (ca.domain().clone(), bundle(ca)))
                .collect(),
            cluster_domains: clusters.iter().map(domain).collect::<anyhow::Result<_>>()?,
            ..gateway_config(cluster).trust
        },
        ..gateway_config(cluster)
    })
}

/// An export with one endpoint.
pub(crate) fn route(server: SocketAddr, end_to_end: bool) -> ExportedPort {
    ExportedPort {
        scope: ExportScope::All,
        end_to_end,
        endpoints: Arc::new([server].into()),
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: ClientRules::default(),
        proxy_protocol: false,
        traits: Default::default(),
    }
}

pub(crate) fn lifetime() -> Lifetime {
    Lifetime::starting_at(SystemTime::now(), Duration::from_secs(86_400))
}

#[tonic::async_trait]
impl GatewayControl for Service {
    async fn issue(
        &self,
        request: Request<wire::IssueRequest>,
    ) -> Result<Response<wire::IssueResponse>, Status> {
        let invalid = |error: &dyn std::error::Error| Status::invalid_argument(error.to_string());
        let csr = verify_csr(&request.get_ref().csr).map_err(|error| invalid(&error))?;
        let chain = self
            .ca
            .issue(&csr, &infra::gateway_id(self.ca.domain()), lifetime());

        let chain = chain
            .map_err(|error| invalid(&error))?
            .iter()
            .map(|part| part.to_vec())
            .collect();
        Ok(Response::new(wire::IssueResponse { chain }))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<wire::GatewayConfig, Status>> + Send>>;

    async fn watch(
        &self,
        _: Request<wire::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let config = stream::iter([Ok(self.config.clone())]);
        Ok(Response::new(Box::pin(config.chain(stream::pending()))))
    }

    async fn report(
        &self,
        _: Request<wire::ReportRequest>,
    ) -> Result<Response<wire::ReportResponse>, Status> {
        Ok(Response::new(wire::ReportResponse {}))
    }

    async fn called(
        &self,
        _: Request<wire::CalledRequest>,
    ) -> Result<Response<wire::CalledResponse>, Status> {
        Ok(Response::new(wire::CalledResponse {}))
    }

    async fn probed(
        &self,
        _: Request<wire::ProbedRequest>,
    ) -> Result<Response<wire::ProbedResponse>, Status> {
        Ok(Response::new(wire::ProbedResponse::default()))
    }
}
