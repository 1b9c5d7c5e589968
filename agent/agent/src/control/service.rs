//! The gRPC service `isthmus.gateway.v1.GatewayControl`.

use std::pin::Pin;
use std::sync::Arc;

use agent_api::gateway as wire;
use agent_api::gateway_config::drains::connections_from_wire;
use agent_ir::GatewayEncoder;
use agent_xds::config::PublishedIr;
use agent_xds::demand::{PROXY_INTERVAL, Reporter};
use agent_xds::{MeshReceiver, TrafficCollector};
use federation_api::convert::diagnostics::denials_from_wire;
use federation_kit::grpc::{LocalPeer, TlsPeer};
use federation_model::CaId;
use federation_model::release::{UPGRADE_FIRST, is_too_old};
use federation_model::traffic::TrafficReport;
use federation_trust::{CertificateIssuer, csr, infra};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, future, stream};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use wire::gateway_control_server::GatewayControl;

use super::authorizer::AuthorizedCall;
use super::config_encoder::ConfigEncoder;
use super::gateways::{GatewayWatch, Gateways, MAX_NAME_BYTES};
use super::local_addresses::LocalAddressService;
use super::peer_records::PeerRecordService;
use super::probes::Probes;
use crate::peer_records::PeerRecords;
use crate::report_limits;

/// Serves all east-west gateways of the cluster.
#[derive(Debug, Clone)]
pub struct GatewayControlService {
    config: MeshReceiver,
    pub(super) issuer: Arc<dyn CertificateIssuer>,
    pub(super) reports: GatewayReports,
    stop: CancellationToken,
    /// Whether gateways listen on assigned ports instead of the VIPs.
    pub(super) has_assigned_ports: bool,
    /// Set on Kubernetes.
    pub(super) local_addresses: Option<LocalAddressService>,
}

/// Where the reports of the gateways are collected.
#[derive(Debug, Clone, Default)]
pub struct GatewayReports {
    /// Their states.
    pub gateways: Gateways,
    /// Their measurements of links to other clusters.
    pub probes: Probes,
    /// The request statistics of their clients.
    pub traffic: TrafficCollector,
    /// The records that they have fetched from other clusters.
    pub records: PeerRecords,
}

impl GatewayControlService {
    /// Creates the service. `stop` ends all streams.
    pub fn new(
        config: MeshReceiver,
        issuer: Arc<dyn CertificateIssuer>,
        reports: GatewayReports,
        stop: CancellationToken,
    ) -> Self {
        Self {
            config,
            issuer,
            reports,
            stop,
            has_assigned_ports: false,
            local_addresses: None,
        }
    }

    pub(super) fn peer_records(&self) -> PeerRecordService {
        PeerRecordService {
            records: self.reports.records.clone(),
            stop: self.stop.clone(),
        }
    }
}

/// The watch stream of a gateway.
struct Watch {
    config: MeshReceiver,
    stop: CancellationToken,
    /// Resolves when the authorization of the gateway ends. Never on the local socket.
    revoked: BoxFuture<'static, Status>,
    /// Whether the final status was sent.
    ended: bool,
    record: GatewayWatch,
    encoder: ConfigEncoder,
    /// The sequence number of the last message; 0 before the first.
    sent: u64,
}

impl Watch {
    /// The next message. Configurations that were replaced in the meantime are skipped.
    async fn next(mut self) -> Option<(Result<wire::GatewayConfig, Status>, Self)> {
        if self.ended {
            return None;
        }

        let stop = self.stop.clone();
        let sent = self.sent;
        // Without its client filters, a configuration would admit or deny the wrong clients. The
        // gateway keeps its last one meanwhile.
        let is_new = |next: &Option<PublishedIr>| {
            next.as_ref()
                .is_some_and(|next| next.sequence != sent && next.ir.clusterset.clients.is_some())
        };

        let next = tokio::select! {
            biased;
            () = stop.cancelled() => return None,
            status = &mut self.revoked => Err(status),
            next = self.config.wait_for(is_new) => Ok(next.ok()?.clone()?),
        };

        let next = match next {
            Ok(next) => next,
            Err(status) => {
                return Some((
                    Err(status),
                    Self {
                        ended: true,
                        ..self
                    },
                ));
            }
        };

        self.sent = next.sequence;
        let message = self.encoder.encode(&next.ir.clusterset);
        self.record.sent(&message.version, next.sequence);
        Some((Ok(message), self))
    }
}

#[tonic::async_trait]
impl GatewayControl for GatewayControlService {
    async fn issue(
        &self,
        request: Request<wire::IssueRequest>,
    ) -> Result<Response<wire::IssueResponse>, Status> {
        let csr = csr::verify_csr(&request.into_inner().csr)
            .map_err(|error| Status::invalid_argument(format!("csr: {error}")))?;
        let id = infra::gateway_id(&self.issuer.trust_domain());
        let chain = self.issuer.sign(&csr, &id, None).map_err(|error| {
            tracing::error!(error = &error as &dyn std::error::Error, %id, "cannot issue a gateway certificate");
            Status::unavailable("the CA of the cluster could not sign; see the log of the agent")
        })?;
        tracing::info!(%id, key = ?csr.key_hash(), "issued a gateway certificate");
        Ok(Response::new(wire::IssueResponse { chain }))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<wire::GatewayConfig, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<wire::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let revoked = match request.extensions().get::<AuthorizedCall>() {
            Some(call) => call.clone().revoked().boxed(),
            None => future::pending().boxed(),
        };
        let request = request.into_inner();
        let name = check_name(request.gateway.clone())?;
        let filters_clients = request.filters_clients;

        if request.version.len() > MAX_NAME_BYTES {
            return Err(Status::invalid_argument(format!(
                "version: more than {MAX_NAME_BYTES} bytes"
            )));
        }

        if is_too_old(&request.version) {
            let version = &request.version;
            tracing::warn!(
                gateway = name,
                version,
                "rejecting a gateway of an unsupported release"
            );
            return Err(Status::failed_precondition(format!(
                "the agent does not support a gateway of the version {version:?}; {UPGRADE_FIRST}"
            )));
        }

        let record = self
            .reports
            .gateways
            .open_watch(&name, request)
            .ok_or_else(too_many_gateways)?;

        let config = self.config.clone();
        let mut configs = GatewayEncoder::new(name, self.has_assigned_ports);
        configs.ignores_client_filters = !filters_clients;
        let encoder = ConfigEncoder::new(configs);
        let stop = self.stop.clone();

        let watch = Watch {
            config,
            stop,
            revoked,
            ended: false,
            record,
            encoder,
            sent: 0,
        };

        Ok(Response::new(Box::pin(stream::unfold(watch, Watch::next))))
    }

    async fn report(
        &self,
        request: Request<wire::ReportRequest>,
    ) -> Result<Response<wire::ReportResponse>, Status> {
        let wire::ReportRequest {
            gateway,
            version,
            problems,
            authority,
            certificate,
            drained_connections,
        } = request.into_inner();

        let drained = connections_from_wire(drained_connections)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;

        let ca = authority.try_into().ok().map(CaId);
        let name = check_name(gateway)?;

        if version.len() > MAX_NAME_BYTES {
            return Err(Status::invalid_argument(format!(
                "version: more than {MAX_NAME_BYTES} bytes"
            )));
        }

        if !problems.is_empty() {
            tracing::warn!(
                gateway = name,
                version,
                ?problems,
                "gateway could not apply its whole configuration"
            );
        }

        if self.reports.gateways.report(
            &name,
            version,
            problems,
            ca,
            certificate.map(Into::into),
            drained,
        ) {
            Ok(Response::new(wire::ReportResponse {}))
        } else {
            Err(too_many_gateways())
        }
    }

    async fn probed(
        &self,
        request: Request<wire::ProbedRequest>,
    ) -> Result<Response<wire::ProbedResponse>, Status> {
        let wire::ProbedRequest { gateway, clusters } = request.into_inner();
        let recorded = self
            .reports
            .probes
            .record(&check_name(gateway)?, clusters, None);
        recorded.map_err(|error| Status::invalid_argument(error.to_string()))?;

        let published = self.config.borrow().clone();
        let used = published.map(|published| {
            let clusters = self
                .reports
                .traffic
                .called()
                .used_clusters(&published.ir.clusterset);
            wire::ClusterList {
                clusters: clusters.iter().map(ToString::to_string).collect(),
            }
        });
        Ok(Response::new(wire::ProbedResponse { used }))
    }

    async fn called(
        &self,
        request: Request<wire::CalledRequest>,
    ) -> Result<Response<wire::CalledResponse>, Status> {
        // The request does not name the gateway, so its connection identifies it.
        let extensions = request.extensions();
        let peer = (
            extensions.get::<TlsPeer>().map(|peer| peer.address),
            extensions.get::<LocalPeer>(),
        );

        let name = &format!("{peer:?}");
        let mut request = request.into_inner();
        let denials = denials_from_wire(std::mem::take(&mut request.denials));
        let limits = std::mem::take(&mut request.reached_limits);
        let report = TrafficReport::try_from(request)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let traffic = &self.reports.traffic;

        traffic.demand().record_traffic(
            Reporter {
                namespace: "",
                name,
                interval: PROXY_INTERVAL,
            },
            &report,
        );

        traffic.add(&report);
        traffic.add_denials(denials);
        traffic.add_reached_limits(limits.iter().map(|text| report_limits::cut(text)));
        Ok(Response::new(wire::CalledResponse {}))
    }
}

fn check_name(name: String) -> Result<String, Status> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        return Err(Status::invalid_argument(format!(
            "gateway: 1 to {MAX_NAME_BYTES} bytes are allowed"
        )));
    }
    Ok(name)
}

fn too_many_gateways() -> Status {
    Status::resource_exhausted("too many gateways are connected to this agent")
}
