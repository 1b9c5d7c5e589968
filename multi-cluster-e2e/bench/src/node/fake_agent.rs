//! The agent of one node proxy: it sends one complete configuration and then changes, and signs all
//! requests.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_ambient::{
    ConnectionPolicy, Federation, Member, PROTOCOL_VERSION, Peer, PodConfig, PodNetwork, Route,
};
use agent_api::gateway::{CalledRequest, CalledResponse};
use agent_api::node::node_control_server::{NodeControl, NodeControlServer};
use agent_api::node::{IssueRequest, IssueResponse, NodeReport, NodeUpdate};
use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{Target, Via};
use anyhow::Context;
use federation_kit::grpc::{LocalAddr, LocalIncoming};
use federation_model::SpiffeId;
use federation_model::testing::parse;
use federation_trust::DomainCa;
use federation_trust::csr::verify_csr;
use futures::StreamExt;
use futures::future::ready;
use futures::stream::BoxStream;
use multi_cluster_e2e_lab::binaries::Binaries;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{self, Server};
use tonic::{Request, Response, Status, Streaming};

use super::fake_pod::FakePod;
use super::ztunnel::EXCLUDED_PORTS;
use super::{PORT, SERVER, remote};
use crate::gateway::agent::{config, lifetime};
use crate::program::Program;

const ENDPOINTS_PER_SERVICE: u32 = 3;

pub(super) struct FakeAgent {
    service: Service,
    _task: AbortOnDropHandle<Result<(), transport::Error>>,
    _directory: tempfile::TempDir,
}

#[derive(Clone)]
struct Service {
    ca: Arc<DomainCa>,
    update: watch::Sender<Option<NodeUpdate>>,
    report: watch::Sender<NodeReport>,
}

pub(super) fn identity() -> SpiffeId {
    parse("spiffe://west.lab/ns/demo/sa/default")
}

impl FakeAgent {
    /// Also starts its node proxy.
    pub(super) async fn start(ca: &Arc<DomainCa>) -> anyhow::Result<(Self, Program)> {
        let directory = tempfile::tempdir()?;
        let service = Service {
            ca: Arc::clone(ca),
            update: watch::Sender::default(),
            report: watch::Sender::default(),
        };

        let incoming =
            LocalIncoming::bind(&LocalAddr::Unix(directory.path().join("agent.sock"))).await?;
        let server = Server::builder()
            .add_service(NodeControlServer::new(service.clone()))
            .serve_with_incoming(incoming);

        let file = directory.path().join("node.toml");
        let path = directory.path().display();
        let host = format!(
            "{{agent = 'unix:{path}/agent.sock', agent_ca = '', agent_token_file = '', lock_dir = '{path}'}}"
        );

        std::fs::write(
            &file,
            format!(
                "http_listen = '127.0.0.1:0'\nmax_connections = 20000\nhost.kubernetes = {host}\n"
            ),
        )?;

        let proxy = Program::start(
            Command::new(Binaries::locate()?.program("isthmus-node")?)
                .env("TOKIO_WORKER_THREADS", "2")
                .arg("--config")
                .arg(file),
        )?;

        Ok((
            Self {
                service,
                _task: AbortOnDropHandle::new(tokio::spawn(server)),
                _directory: directory,
            },
            proxy,
        ))
    }

    /// Returns when the pods are redirected. The server is the first endpoint of the first service.
    pub(super) async fn configure(&self, pods: &[FakePod], services: u32) -> anyhow::Result<()> {
        let endpoints = |service| {
            (0..ENDPOINTS_PER_SERVICE).map(move |index| {
                Ipv4Addr::from_bits(SERVER.to_bits() + service * ENDPOINTS_PER_SERVICE + index)
            })
        };

        let routes = (0..services).map(|index| {
            let host = format!("service-{index}.demo.svc.cluster.local");
            let target = |address| {
                Target::new(
                    (address, PORT).into(),
                    parse("west"),
                    Via::sidecar(PORT, &host, [identity()]),
                )
            };

            let mut route = Route::to(endpoints(index).map(target).collect());
            route.service = Some((parse(&format!("demo/service-{index}")), host.into()));
            (
                SocketAddr::from((Ipv4Addr::from_bits(0x0a60_0000 + index), PORT)),
                route,
            )
        });

        let peers = (0..services).flat_map(endpoints).map(|address| {
            (
                address,
                Peer {
                    id: identity(),
                    mtls: PortSet::all(),
                    reads_http: false,
                },
            )
        });

        let changes = json!({
            "is_complete": true,
            "federation": Federation { trust: config(&[("west", &self.service.ca)])?.trust.into(), exports: Arc::default() },
            "routes": Vec::from_iter(routes.chain(remote::routes(&self.service.ca))),
            "peers": Vec::from_iter(peers),
            "pods": Vec::from_iter(pods.iter().map(|pod| (&pod.uid, pod_config(pod)))),
        });
        self.send(&changes, pods).await
    }

    /// Returns when the new pods are redirected.
    pub(super) async fn replace(&self, old: &[FakePod], new: &[FakePod]) -> anyhow::Result<()> {
        let removed = old.iter().map(|pod| (&pod.uid, None));
        let added = new.iter().map(|pod| (&pod.uid, Some(pod_config(pod))));
        let pods = Vec::from_iter(removed.chain(added));
        self.send(
            &json!({"is_complete": false, "routes": [], "peers": [], "pods": pods}),
            new,
        )
        .await
    }

    async fn send(&self, changes: &Value, pods: &[FakePod]) -> anyhow::Result<()> {
        self.service.update.send_replace(Some(NodeUpdate {
            version: PROTOCOL_VERSION,
            sequence: 1,
            changes: serde_json::to_vec(changes)?,
        }));

        let mut reports = self.service.report.subscribe();
        let redirected = reports.wait_for(|report| {
            pods.iter()
                .all(|pod| report.redirected.contains_key(&pod.uid))
        });

        drop(
            tokio::time::timeout(Duration::from_secs(60), redirected)
                .await
                .context("the node proxy has not redirected all pods")?,
        );
        Ok(())
    }
}

/// It requires mTLS, so a measurement cannot be one of plaintext.
fn pod_config(FakePod { uid, address, .. }: &FakePod) -> PodConfig {
    let mut policy = ConnectionPolicy::default();
    policy.required = PortSet::all();

    let annotations = ["inbound", "outbound"].map(|direction| {
        (
            format!("isthmus.dev/exclude-{direction}-ports"),
            EXCLUDED_PORTS.to_owned(),
        )
    });

    let member = Member {
        id: identity(),
        workload: Arc::default(),
        policy,
        waypoint: None,
        services: [].into(),
        exported_ports: [].into(),
        forwarded_exports: None,
        port_services: [].into(),
        is_registry_only: false,
    };

    PodConfig {
        datagram_policy: None,
        name: format!("demo/{uid}"),
        addresses: vec![(*address).into()],
        network: PodNetwork {
            uid: uid.clone(),
            annotations: annotations.into(),
            ..PodNetwork::default()
        }
        .into(),
        member: Some(member.into()),
    }
}

#[tonic::async_trait]
impl NodeControl for Service {
    type WatchStream = BoxStream<'static, Result<NodeUpdate, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<NodeReport>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let last = self.report.clone();
        let reports = request
            .into_inner()
            .map(move |report| drop(last.send_replace(report.unwrap_or_default())))
            .count();

        Ok(Response::new(
            WatchStream::new(self.update.subscribe())
                .filter_map(ready)
                .map(Ok)
                .take_until(reports)
                .boxed(),
        ))
    }

    async fn issue(
        &self,
        request: Request<IssueRequest>,
    ) -> Result<Response<IssueResponse>, Status> {
        let sign = || {
            anyhow::Ok(self.ca.issue(
                &verify_csr(&request.get_ref().csr)?,
                &identity(),
                lifetime(),
            )?)
        };

        let chain = sign().map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok(Response::new(IssueResponse {
            chain: chain.iter().map(|part| part.to_vec()).collect(),
        }))
    }

    async fn called(&self, _: Request<CalledRequest>) -> Result<Response<CalledResponse>, Status> {
        Ok(Response::new(CalledResponse {}))
    }
}
