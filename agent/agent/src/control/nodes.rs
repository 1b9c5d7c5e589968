//! The gRPC service `isthmus.node.v1.NodeControl`. A node proxy gets policies and certificates only
//! for the pods of its node.

mod conditions;
mod hub;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_ambient::{OLDEST_PROTOCOL_VERSION, PROTOCOL_VERSION};
use agent_api::NODE_PROTOCOL;
use agent_api::gateway::{CalledRequest, CalledResponse};
use agent_api::node::node_control_server::NodeControl;
use agent_api::node::{IssueRequest, IssueResponse, NodeReport, NodeUpdate};
use agent_data_plane::machine::NAME_PREFIX;
use agent_inject::ambient::NODE_PROXY;
use agent_ir::Topology;
use agent_xds::config::PublishedIr;
use agent_xds::status::Nodes;
use agent_xds::{MeshReceiver, ProxyAccount, XdsStatus};
use bytes::Bytes;
use federation_model::CertificateKind;
use federation_model::release::UPGRADE_FIRST;
use federation_model::traffic::TrafficReport;
use federation_trust::csr;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use super::gateways::MAX_PROBLEM_CHARS;
use super::service::GatewayControlService;

pub use self::conditions::PodConditions;
pub(super) use self::hub::NodeHub;
pub(super) use self::updates::NodeServer;

/// Other clusters accept the certificate of a deleted machine for at most this time.
const MACHINE_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(3_600);

/// The name of each node whose self-test fails, and the cause with the next step. `capture` has
/// those of the capture DaemonSet, by node.
pub fn self_test_failures(
    proxies: &Nodes,
    capture: &BTreeMap<String, String>,
) -> Vec<(String, String)> {
    let of_proxies = proxies
        .values()
        .filter_map(|status| status.self_test_failure.clone());
    // A node has two proxies during an upgrade.
    Vec::from_iter(of_proxies.chain(capture.clone()).collect::<BTreeSet<_>>())
}

#[derive(Debug, Clone)]
pub(super) struct NodeControlService {
    /// The namespace of the node proxies.
    pub(super) namespace: String,
    pub(super) mesh: MeshReceiver,
    pub(super) hub: NodeHub,
    /// Has the CA, and collects statistics.
    pub(super) gateways: GatewayControlService,
    pub(super) status: XdsStatus,
    pub(super) conditions: PodConditions,
    pub(super) stop: CancellationToken,
}

#[tonic::async_trait]
impl NodeControl for NodeControlService {
    type WatchStream = BoxStream<'static, Result<NodeUpdate, Status>>;

    async fn watch(
        &self,
        _: Request<Streaming<NodeReport>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Err(Status::internal("only NodeServer serves this method"))
    }

    async fn issue(
        &self,
        request: Request<IssueRequest>,
    ) -> Result<Response<IssueResponse>, Status> {
        let (caller, proxy) = self.authorize(&request)?;
        let account = caller.service_account.clone();
        let IssueRequest { pod_uid, csr } = request.into_inner();
        let published = self.mesh.borrow().clone();

        let member = published.and_then(|PublishedIr { ir, .. }| {
            let pod = ir.nodes.get(proxy.as_str())?.pods.get(&pod_uid)?;
            // The entry of a machine can have changed since its token was verified.
            if !pod.mode.is_ambient() || (is_machine(&proxy) && pod.service_account != account) {
                return None;
            }
            Some((pod.id.clone(), pod.info.description(&ir.trust().cluster)))
        });

        let (id, description) =
            member.ok_or_else(|| Status::permission_denied("the node has no such ambient pod"))?;
        let csr = csr::verify_csr(&csr)
            .map_err(|error| Status::invalid_argument(format!("csr: {error}")))?;

        let lifetime = if is_machine(&proxy) {
            MACHINE_CERTIFICATE_LIFETIME
        } else {
            Duration::MAX
        };

        let chain = self.gateways.issuer.sign_for(lifetime, &csr, &id, Some(&description)).map_err(|error| {
            tracing::error!(error = &error as &dyn std::error::Error, %id, "cannot issue a certificate for an ambient pod");
            Status::unavailable("the CA of the cluster could not sign; see the log of the agent")
        })?;
        tracing::debug!(%id, proxy, "issued a certificate for an ambient pod");
        Ok(Response::new(IssueResponse { chain }))
    }

    async fn called(
        &self,
        request: Request<CalledRequest>,
    ) -> Result<Response<CalledResponse>, Status> {
        let (_, proxy) = self.authorize(&request)?;
        let report = TrafficReport::try_from(request.into_inner())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let published = self.mesh.borrow().clone();

        if let Some(PublishedIr { ir, .. }) = published {
            self.gateways
                .reports
                .traffic
                .add_from_node(&ir, &proxy, report);
        }

        Ok(Response::new(CalledResponse {}))
    }
}

impl NodeControlService {
    /// Starts the stream of a node proxy. Returns the data of its response.
    fn open(
        &self,
        request: Request<Streaming<NodeReport>>,
    ) -> Result<impl Stream<Item = Bytes> + use<>, Status> {
        let (caller, proxy) = self.authorize(&request)?;
        let service = self.clone();
        let revoked = caller.revoked.clone();

        let version = protocol_version(request.metadata()).inspect_err(|status| {
            tracing::warn!(proxy, error = status.message(), "refusing a node proxy");
        })?;
        let node = self.hub.subscribe(&proxy);
        let updates = updates::updates(node.clone(), version);

        let session = async move {
            let (last, reported) = watch::channel(NodeReport::default());
            let write_status = async {
                if is_machine(&proxy) {
                    service.follow_machine(&proxy, reported).await;
                } else {
                    service.conditions.follow(reported, node).await;
                }
            };

            tokio::select! {
                _ = service.record_reports(&proxy, request.into_inner(), last) => {}
                () = write_status => {}
                () = service.stop.cancelled() => {}
                () = revoked => {}
            }
        };

        Ok(updates.take_until(session))
    }

    /// Lists the node proxy with the Envoys, so that a CA rotation waits for it. Returns when the
    /// stream ends.
    async fn record_reports(
        &self,
        proxy: &str,
        mut reports: Streaming<NodeReport>,
        last: watch::Sender<NodeReport>,
    ) -> Option<()> {
        let shorten = |text: &String| text.chars().take(MAX_PROBLEM_CHARS).collect();
        let mut report = reports.next().await?.ok()?;

        let name = if is_machine(proxy) {
            proxy.to_owned()
        } else {
            format!("{}/{proxy}", self.namespace)
        };

        let status = self
            .status
            .add_stream(&name, Some(shorten(&report.version)))?;

        let kind = if is_machine(proxy) {
            CertificateKind::Machine
        } else {
            CertificateKind::AmbientPod
        };

        loop {
            status.report(report.sequence, report.problem.as_ref().map(shorten));
            status.report_certificate(kind, report.certificate.map(Into::into));
            let failure = report.self_test_failure.as_ref();
            status.report_self_test(failure.map(|cause| (self.node_name(proxy), shorten(cause))));
            last.send_replace(report);
            report = reports.next().await?.ok()?;
        }
    }

    /// The name of the proxy's pod, if the agent has not seen that pod yet.
    fn node_name(&self, proxy: &str) -> String {
        let mesh = self.mesh.borrow();
        let node = mesh
            .as_ref()
            .and_then(|published| published.ir.nodes.get(proxy));

        let name =
            node.iter()
                .flat_map(|node| &node.topology)
                .find_map(|topology| match topology {
                    Topology::Node(name) => Some(name.as_str()),
                    Topology::Zone(_) => None,
                });
        name.unwrap_or(proxy).to_owned()
    }

    /// The caller, and the key of its node in the IR.
    fn authorize<'a, T>(
        &self,
        request: &'a Request<T>,
    ) -> Result<(&'a ProxyAccount, String), Status> {
        let key = |ProxyAccount {
                       namespace,
                       service_account,
                       pod,
                       ..
                   }: &ProxyAccount| match pod.as_ref()? {
            name if is_machine(name) => Some(format!("{namespace}/{name}")),
            name => {
                if namespace.as_str() == self.namespace && service_account == NODE_PROXY {
                    Some(name.clone())
                } else {
                    None
                }
            }
        };

        let caller = request.extensions().get::<ProxyAccount>();
        caller
            .zip(caller.and_then(key))
            .ok_or_else(|| Status::permission_denied("the token is not that of a node proxy"))
    }
}

/// The newest version of the protocol that the node proxy and the agent know.
fn protocol_version(metadata: &MetadataMap) -> Result<u32, Status> {
    let offered = metadata
        .get(NODE_PROTOCOL)
        .and_then(|value| value.to_str().ok()?.parse::<u32>().ok());

    match offered {
        Some(version) if version >= OLDEST_PROTOCOL_VERSION => Ok(version.min(PROTOCOL_VERSION)),
        // After `Unauthenticated`, a machine would also refuse its connections.
        _ => Err(Status::failed_precondition(format!(
            "the release of isthmus-node is too old for the agent; {UPGRADE_FIRST}"
        ))),
    }
}

fn is_machine(proxy: &str) -> bool {
    proxy.contains(NAME_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offering(version: u32) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        metadata.insert(NODE_PROTOCOL, version.into());
        metadata
    }

    #[test]
    fn agent_selects_the_newest_common_protocol_version() {
        for (offered, expected) in [(5, 5), (PROTOCOL_VERSION + 1, PROTOCOL_VERSION)] {
            assert_eq!(protocol_version(&offering(offered)).unwrap(), expected);
        }
    }

    #[test]
    fn agent_refuses_a_node_proxy_before_protocol_version_5() {
        for metadata in [MetadataMap::new(), offering(4)] {
            let status = protocol_version(&metadata).unwrap_err();
            assert_eq!(status.code(), tonic::Code::FailedPrecondition);
            assert!(status.message().contains(UPGRADE_FIRST), "{status}");
        }
    }
}
