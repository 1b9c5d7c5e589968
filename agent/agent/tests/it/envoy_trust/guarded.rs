//! An application behind each kind of Envoy that terminates mesh mTLS. The tests of the node proxy
//! have the waypoint.

use std::net::SocketAddr;

use agent_harness::peer::{App, Client};
use agent_policy::Semantics;
use agent_testkit::clusterset::{exported_route, port};
use agent_testkit::envoy::Envoy;
use agent_testkit::resources::{pod, resource, settings};
use agent_translate::{MeshSettings, Translator};
use agent_xds::bootstrap::XdsProtocol;
use agent_xds::{Inbound, NodeMeta};
use federation_testkit::addresses::{unused_address, unused_port};
use serde_json::{Value, json};

use crate::support::mesh::{Mesh, PORT};
use crate::support::workload;

pub(super) const SNI: &str = "outbound_.15001_._.web.demo.svc.clusterset.local";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Its ports are fixed, so its test must call `lock_sidecar_ports`, or have its own network.
    Sidecar,
    Standalone,
    Ingress,
}

pub(super) struct Guarded {
    pub(super) mesh: Mesh,
    pub(super) envoy: Envoy,
    pub(super) client: Client,
}

impl Guarded {
    pub(super) async fn start(kind: Kind, app: App) -> Self {
        let number = if kind == Kind::Sidecar {
            15_006
        } else {
            unused_port().get()
        };
        let mut mesh = Mesh::start().await;
        let declared = json!({
            "name": "istio-ingressgateway", "namespace": "isthmus-system", "labels": {"istio": "ingressgateway"},
            "ports": [{"port": 443, "target_port": number}],
        });
        let ingress =
            serde_json::from_value(json!({"gateways": [declared], "topology": {}})).unwrap();
        mesh.translator = Translator::new(MeshSettings {
            semantics: Semantics::Istio,
            ingress,
            ..settings()
        });
        mesh.gateways
            .exports
            .insert(port("demo/web", PORT), exported_route());

        let backend = app.start().await;
        let protocol = if app == App::Http { "http" } else { "tcp" };
        let listen = SocketAddr::new(unused_address(), number);
        let meta = match kind {
            Kind::Sidecar => add_sidecar(&mut mesh, protocol, listen, backend),
            Kind::Standalone => NodeMeta {
                inbound: vec![inbound(listen, backend)],
                ..workload()
            },
            Kind::Ingress => add_ingress(&mut mesh, protocol, listen),
        };
        mesh.add_endpoints(
            "web",
            protocol,
            &[if kind == Kind::Ingress {
                backend
            } else {
                listen
            }],
        );
        mesh.translate(&[]);

        let node = if kind == Kind::Ingress {
            "isthmus-system/gateway"
        } else {
            "demo/client"
        };
        let envoy = mesh
            .agent
            .start_envoy(node, XdsProtocol::Delta, meta, &["lds", "sds"])
            .await;
        envoy.wait_stat("listener_manager.workers_started", 1).await;
        let client = Client::new(listen, SNI, &mesh.east);
        Self {
            mesh,
            envoy,
            client,
        }
    }

    pub(super) async fn apply(&mut self, resources: &[Value]) {
        self.mesh.publish(&self.envoy, resources).await;
        self.envoy
            .wait_stat("listener_manager.total_listeners_warming", 0)
            .await;
    }
}

pub(super) fn inbound(listen: SocketAddr, backend: SocketAddr) -> Inbound {
    let id = port("demo/web", PORT);
    Inbound {
        service: id.service.name,
        namespace: id.service.namespace,
        port: id.port,
        listen,
        backend,
    }
}

/// No connection is redirected, so a Sidecar resource leads from the inbound port to the
/// application.
fn add_sidecar(
    mesh: &mut Mesh,
    protocol: &str,
    listen: SocketAddr,
    backend: SocketAddr,
) -> NodeMeta {
    let labels = json!({"app": "client"});
    let port =
        json!({"number": listen.port(), "protocol": protocol.to_uppercase(), "name": protocol});
    let spec = json!({"workloadSelector": {"labels": labels}, "ingress": [{"port": port, "defaultEndpoint": backend}]});
    mesh.cluster.extend([
        pod("client", "client", listen.ip(), labels),
        resource("Sidecar", "client", spec),
    ]);

    NodeMeta {
        pod_ips: Some(listen.ip().to_string()),
        ..workload()
    }
}

fn add_ingress(mesh: &mut Mesh, protocol: &str, listen: SocketAddr) -> NodeMeta {
    let port = json!({"number": 443, "name": "mesh", "protocol": if protocol == "http" { "HTTPS" } else { "TLS" }});
    let server = json!({"port": port, "hosts": ["*"], "tls": {"mode": "ISTIO_MUTUAL"}});
    let mut gateway = resource(
        "Gateway",
        "edge",
        json!({"selector": {"istio": "ingressgateway"}, "servers": [server]}),
    );
    gateway["apiVersion"] = "networking.istio.io/v1".into();
    let routes = json!({"hosts": ["*"], "gateways": ["edge"], protocol: [{"route": [{"destination": {"host": "web"}}]}]});
    mesh.cluster
        .extend([gateway, resource("VirtualService", "web", routes)]);

    NodeMeta {
        pod_ips: Some(listen.ip().to_string()),
        gateway: true,
        namespace: "isthmus-system".parse().ok(),
        service_account: Some("istio-ingressgateway-service-account".to_owned()),
        ..workload()
    }
}
