//! Everything that the agent derives from some resources.

use std::collections::BTreeMap;

use agent_plan::mesh::{Inventory, RouteStatuses, route_checks};
use agent_plan::source_state::Problem;
use agent_plan::translate::Translation;
use agent_xds::build::{Encoder, PodDestinations};
use agent_xds::{MeshSender, NodeInfo, ResourceType};
use federation_model::data_plane::{AppProtocol, GatewayConfig};
use federation_model::testing;
use serde_json::{Value, json};

use super::render::unpack;
use crate::support::resources::{Resources, publish, settings};
use crate::support::routes_page::RoutesPage;
use crate::support::{egress, gateway_target, plain_target, port, trust_domain};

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
        NodeInfo {
            id: "demo/web-1".to_owned(),
            version: None,
            has_telemetry: false,
            meta: serde_json::from_value(meta).unwrap(),
        }
    };
    let inbound = json!({"service": "web", "namespace": "demo", "port": 80, "listen": "10.1.0.1:8080", "backend": "127.0.0.1:80"});
    let gateway = json!({"pod_ips": "10.1.0.9", "gateway": true});
    [
        ("sidecar", node("demo", "web", json!({"pod_ips": "10.1.0.1"}))),
        ("ingress", node("demo", "edge-isthmus", gateway.clone())),
        ("istio ingress", node("isthmus-system", "istio-ingressgateway", gateway)),
        (
            "standalone",
            node(
                "demo",
                "web",
                json!({"outbound": "127.0.0.1:15001", "inbound": [inbound], "labels": {"app": "web"}}),
            ),
        ),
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
    let sender = MeshSender::default();
    let translation = publish(&sender, resources, federation());
    let Translation { ir, mesh, ingresses: planned, .. } = &translation;
    let mut outputs = Outputs::new();
    for (proxy, node) in nodes() {
        let snapshot = Encoder::default().encode(ir, &node, &mut PodDestinations::default());
        for kind in ResourceType::ALL {
            for (name, resource) in snapshot.resources(kind).iter() {
                outputs.insert(
                    format!("{proxy} {} {name}", kind.short_name()),
                    unpack(&resource.body.type_url, &resource.body.value),
                );
            }
        }
    }
    let statuses = RouteStatuses::new(&translation);
    let now = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    let routes = mesh.routes.iter().map(|(key, route)| (key, statuses.entries(key, route, &[], &now).into()));
    let others =
        planned.statuses.iter().chain(&planned.policies).map(|(key, planned)| (key, planned.status.clone()));
    outputs.extend(
        routes.chain(others).map(|((kind, key), status)| (format!("status {} {key}", kind.kind), status)),
    );
    let findings = route_checks::check(
        &Resources::decode(resources).objects,
        &Inventory::new(&translation),
        &settings(),
    );
    outputs.insert(
        "analyze".to_owned(),
        findings
            .into_iter()
            .map(|finding| format!("{:?}: {}", finding.severity, Problem::from(finding.clone())))
            .collect(),
    );
    explain(RoutesPage::start(sender.subscribe()).await, &mut outputs).await;
    outputs
}
