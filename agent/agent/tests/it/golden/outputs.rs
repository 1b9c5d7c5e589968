//! Everything that the agent derives from some resources.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_plan::ingress::{self, Input, backend_tls, istio};
use agent_plan::mcs::{ObservedObjects, parse};
use agent_plan::mesh::{self, KnownServices, PeerPolicies, Peers, RouteStatuses, RoutingRules, route_checks};
use agent_plan::source_state::Problem;
use agent_xds::{MeshConfig, NodeInfo, ResourceType, XdsServer};
use federation_model::data_plane::{AppProtocol, GatewayConfig};
use federation_model::{FederationView, testing};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::render::unpack;
use crate::support::resources::Resources;
use crate::support::routes_page::RoutesPage;
use crate::support::{Ca, egress, gateway_target, plain_target, port, trust_domain};

pub(super) type Outputs = BTreeMap<String, Value>;

/// The clusters `east` and `west` export `demo/web`.
pub(super) fn federation() -> GatewayConfig {
    let id = port("demo/web", 80);
    let local = ["10.1.0.1:8080", "10.1.0.2:8080"].map(|address| plain_target(address.parse().unwrap()));
    let west = gateway_target("192.0.2.2:15443".parse().unwrap(), "west", &id);
    GatewayConfig {
        egress: [(id.clone(), egress("240.0.0.1", AppProtocol::Http, [local.into(), vec![west]]))].into(),
        ingress: [(id, crate::routes_page::exported())].into(),
        cluster_domains: ["east", "west"].map(|name| (trust_domain(name), name.parse().unwrap())).into(),
        ..testing::gateway_config("east")
    }
}

/// One Envoy of each kind.
pub(super) fn nodes() -> [(&'static str, NodeInfo); 4] {
    let node = |namespace, account, mut meta: Value| {
        (meta["namespace"], meta["service_account"]) = (json!(namespace), json!(account));
        NodeInfo { id: "demo/web-1".to_owned(), version: None, meta: serde_json::from_value(meta).unwrap() }
    };
    let inbound = json!({"service": "web", "namespace": "demo", "port": 80, "listen": "10.1.0.1:8080", "backend": "127.0.0.1:80"});
    let gateway = json!({"pod_ips": "10.1.0.9", "gateway": true});
    [
        ("sidecar", node("demo", "web", json!({"pod_ips": "10.1.0.1"}))),
        ("ingress", node("demo", "edge-isthmus", gateway.clone())),
        ("istio ingress", node("isthmus-system", "istio-ingressgateway", gateway)),
        ("standalone", node("demo", "web", json!({"outbound": "127.0.0.1:15001", "inbound": [inbound]}))),
    ]
}

/// What `isthmus explain` and `isthmus authz check` show.
async fn explain(page: RoutesPage, outputs: &mut Outputs) {
    for path in ["routes/demo/web", "gateways/demo/edge", "gateways/isthmus-system/istio-ingressgateway"] {
        let (status, text) =
            page.send_to(path, &[("header", "host: www.example.com"), ("pod", "10.1.0.1")]).await;
        let ports: Vec<Value> = if status == 200 { serde_json::from_str(&text).unwrap() } else { Vec::new() };
        for port in ports {
            outputs.insert(
                format!("explain {}:{}", port["host"].as_str().unwrap(), port["port"]),
                port["request"]["destinations"].clone(),
            );
        }
    }
    let (_, text) = page.send_to("access/demo/web", &[("client", "shop/cart"), ("path", "/")]).await;
    outputs.insert("authz".to_owned(), serde_json::from_str::<Value>(&text).unwrap()["ports"].clone());
}

pub(super) async fn outputs(resources: &[Value]) -> Outputs {
    let Resources { objects, mesh, contents } = &Resources::decode(resources);
    let (config, root) = (federation(), "isthmus-system".parse().unwrap());
    let ports = &backend_tls::target_ports(objects, mesh);
    let mut planned = ingress::plan(Input {
        objects,
        namespaces: &mesh.namespaces,
        ports,
        contents,
        states: &BTreeMap::new(),
    });
    planned.gateways.extend(istio::plan(objects, contents, &"isthmus-system".parse().unwrap()).envoys);
    let policies = PeerPolicies::new(&objects.peer_authentications, &root);
    let peers = Peers::new(mesh, &policies, &config.trust_domain);
    let mut local = MeshConfig {
        ports: mesh::ports(mesh, &peers, &config.cluster),
        pods: peers.0,
        sidecars: mesh::sidecar_pods(mesh, &policies),
        routing: RoutingRules::default().update(objects, &root),
        access: mesh::access_policies(objects, &root).into(),
        udp: mesh::udp_ports(mesh),
        ..MeshConfig::default()
    };
    for (key, gateway) in &planned.gateways {
        let account = format!("{}/{}", key.namespace, agent_inject::gateway::resource_name(&key.name));
        let (target, ingress) =
            mesh::gateway_with_policies(key, gateway, &local.access, &config.trust_domain);
        local.gateway_targets.insert(account.clone(), target);
        local.ingresses.insert(account, ingress);
    }
    let local = watch::channel(Some(Arc::new(local))).1;
    let (sender, receiver) = agent_xds::config::channel();
    sender.set(config.clone());
    let server = XdsServer::new(
        receiver,
        Ca::new("east").issuer(),
        Default::default(),
        Default::default(),
        &mut Default::default(),
    )
    .with_mesh(local.clone());
    let mut outputs = Outputs::new();
    for (proxy, node) in nodes() {
        let snapshot = server.preview(node).unwrap();
        for kind in ResourceType::ALL {
            for (name, resource) in snapshot.resources(kind).iter() {
                outputs.insert(
                    format!("{proxy} {} {name}", kind.short_name()),
                    unpack(&resource.body.type_url, &resource.body.value),
                );
            }
        }
    }
    let import = json!({
        "metadata": { "namespace": "demo", "name": "web", "uid": "u", "resourceVersion": "1" },
        "spec": { "type": "ClusterSetIP", "ips": ["240.0.0.1"], "sessionAffinity": "None", "ports": [{ "port": 80, "protocol": "TCP" }] },
    });
    let imports = parse::import(&serde_json::from_value(import).unwrap()).into_iter().collect();
    let observed = ObservedObjects { imports, ..ObservedObjects::default() };
    let statuses = RouteStatuses::new(mesh, &observed, &planned);
    let now = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    let routes = mesh.routes.iter().map(|(key, route)| (key, statuses.entries(key, route, &[], &now).into()));
    let others =
        planned.statuses.iter().chain(&planned.policies).map(|(key, planned)| (key, planned.status.clone()));
    outputs.extend(
        routes.chain(others).map(|((kind, key), status)| (format!("status {} {key}", kind.kind), status)),
    );
    let mut view = FederationView::default();
    Arc::make_mut(view.exports.get_or_insert_with(&"demo/web".parse().unwrap(), Default::default))
        .insert("west".parse().unwrap(), testing::export("west", "demo/web").into());
    let findings = route_checks::check(objects, &KnownServices::in_cluster(mesh, Some(&view)), &root);
    outputs.insert(
        "analyze".to_owned(),
        findings
            .into_iter()
            .map(|finding| format!("{:?}: {}", finding.severity, Problem::from(finding.clone())))
            .collect(),
    );
    explain(RoutesPage::start_with(local, Some(config)).await, &mut outputs).await;
    outputs
}
