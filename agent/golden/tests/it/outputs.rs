//! Everything that the agent derives from the resources of a case.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use agent_ambient::{Changes, NodeConfig};
use agent_ir::{GatewayEncoder, Ir};
use agent_policy::Semantics;
use agent_testkit::node_stream::NodeStream;
use agent_testkit::routes_page::RoutesPage;
use agent_translate::Translation;
use agent_translate::analysis::{self, Inventory};
use agent_translate::status::RouteStatuses;
use agent_xds::encoder::Encoder;
use agent_xds::session::Acknowledgement;
use agent_xds::{EnvoyState, MeshSender, NodeInfo, ResourceType, Snapshot};
use serde_json::{Value, json};

use super::agent::{Agent, Results};
use super::render::resource;
use super::source::Source;

pub(super) type Outputs = BTreeMap<String, Arc<Value>>;
type Output = (String, Value);

/// One Envoy of each kind. Only `client` has telemetry, and `imports` is outside of the mesh.
pub(super) fn nodes() -> [(&'static str, NodeInfo); 7] {
    let node = |pod: &str, account, mut meta: Value| {
        meta["namespace"] = json!(pod.split('/').next());
        meta["service_account"] = json!(account);

        let meta = serde_json::from_value(meta).unwrap();
        NodeInfo {
            id: pod.to_owned(),
            version: None,
            has_telemetry: account == "cart",
            keeps_client_address: false,
            scrape_targets: Vec::new(),
            meta,
        }
    };

    let inbound = json!({"service": "web", "namespace": "demo", "port": 80, "listen": "127.0.0.1:8443", "backend": "127.0.0.1:80"});
    let standalone =
        json!({"outbound": "127.0.0.1:15001", "inbound": [inbound], "labels": {"app": "web"}});
    let gateway = json!({"pod_ips": "10.1.0.9", "gateway": true});

    [
        (
            "sidecar",
            node("demo/web-1", "web", json!({"pod_ips": "10.1.0.1"})),
        ),
        (
            "client",
            node("shop/cart", "cart", json!({"pod_ips": "10.1.0.5"})),
        ),
        (
            "ingress",
            node("demo/edge", "edge-isthmus", gateway.clone()),
        ),
        (
            "istio-ingress",
            node(
                "isthmus-system/edge",
                "istio-ingressgateway",
                gateway.clone(),
            ),
        ),
        ("waypoint", node("demo/way", "way-isthmus", gateway)),
        ("standalone", node("demo/vm", "web", standalone.clone())),
        ("imports", node("demo/vm", "web", standalone)),
    ]
}

/// The resources of an Envoy that has accepted its EnvoyFilters.
pub(super) fn encode(
    encoder: &mut Encoder,
    results: &Results,
    name: &str,
    mut envoy: EnvoyState,
) -> Snapshot {
    let mut ir = Arc::clone(&results.translation.ir);
    if name == "imports" {
        ir = Ir::without_mesh(Arc::clone(&ir.clusterset), &mut Default::default()).into();
    }

    let mut snapshot = encoder.encode(&ir, &mut envoy);
    envoy.customize(&ir, &mut snapshot.clone());

    envoy.acknowledge_listeners(
        &Acknowledgement::Ack {
            kind: ResourceType::Listener,
            version: String::new(),
        },
        Some(true),
    );

    envoy.customize(&ir, &mut snapshot);
    snapshot
}

/// The same without cached resources.
pub(super) fn encode_fresh(results: &Results, name: &str, node: &NodeInfo) -> Snapshot {
    let mut encoder = Encoder::default();
    let envoy = encoder.connect(node.clone());
    encode(&mut encoder, results, name, envoy)
}

pub(super) async fn outputs(case: &str, semantics: Semantics) -> Outputs {
    let resources = super::resources(case);
    let mut agent = Agent::new(&resources, semantics);
    let results = agent.apply(&resources);
    let translation = &results.translation;

    let findings = analysis::check(
        &Source::new().decode(&resources, "east").objects,
        &Inventory::new(translation),
        &agent.settings,
    );

    let findings = findings
        .into_iter()
        .map(|finding| format!("{:?}: {finding}", finding.severity));

    let others = [
        vec![("analyze".to_owned(), findings.collect())],
        clusterset(&results),
        node_proxies(translation),
        statuses(translation),
        explain(translation).await,
    ];

    others
        .into_iter()
        .flatten()
        .map(|(name, value)| (name, value.into()))
        .chain(envoys(&results))
        .collect()
}

/// Gateways that do not exist in a case have no listeners, and are left out.
fn envoys(results: &Results) -> Outputs {
    let mut outputs = Outputs::new();
    for (proxy, node) in nodes() {
        let snapshot = encode_fresh(results, proxy, &node);
        if snapshot
            .resources(ResourceType::Listener)
            .iter()
            .next()
            .is_none()
        {
            continue;
        }

        for kind in ResourceType::ALL {
            for (name, encoded) in snapshot.resources(kind).iter() {
                outputs.insert(
                    format!("{proxy} {} {name}", kind.short_name()),
                    resource(encoded),
                );
            }
        }
    }

    outputs
}

/// The exports, DNS records and the configuration of east-west gateways.
fn clusterset(
    Results {
        exports, desired, ..
    }: &Results,
) -> Vec<Output> {
    let mut outputs = vec![(
        "east-west gateway".to_owned(),
        json!(GatewayEncoder::default().encode(&desired.clusterset)),
    )];

    outputs.extend(
        exports
            .exports
            .iter()
            .map(|(id, own)| (format!("published export {id}"), json!(own.export))),
    );

    outputs.extend(
        exports
            .invalid
            .iter()
            .map(|(id, error)| (format!("invalid export {id}"), json!(error.to_string()))),
    );

    outputs.extend(
        exports
            .warnings
            .iter()
            .map(|(id, warning)| (format!("export warning {id}"), json!(warning))),
    );

    let notes = exports.route_notes.iter();
    outputs.extend(notes.map(|(id, note)| (format!("export note {id}"), json!(note))));

    for (id, service) in &desired.dns.services {
        let ports = service
            .ports
            .iter()
            .map(|port| json!([port.name, port.protocol, port.port]));

        let addresses = format!("{:?}", service.kind)
            .replace('"', "")
            .replace(", ", ",");
        outputs.push((
            format!("dns {}", id.host()),
            json!({"addresses": addresses, "ports": Value::from_iter(ports)}),
        ));
    }

    outputs
}

pub(super) const NODE_PROXIES: [&str; 2] = ["node-a", "demo/machine:vm"];

/// The entries of the first message to each node proxy.
fn node_proxies(Translation { ir, .. }: &Translation) -> Vec<Output> {
    let mut outputs = Vec::new();
    for proxy in NODE_PROXIES {
        let Some(message) = NodeStream::new(proxy).message(ir) else {
            continue;
        };

        // The message has equal rules only once. The outputs show them in each pod.
        let mut config = NodeConfig::default();
        let changes: Changes = serde_json::from_str(&message).unwrap();
        changes.apply(&mut config);

        let mut message: serde_json::Map<String, Value> = serde_json::from_str(&message).unwrap();
        message.remove("rules");
        message.insert("pods".to_owned(), json!(Vec::from_iter(&config.pods)));

        for (field, value) in message {
            let Value::Array(entries) = value else {
                outputs.push((format!("{proxy} {field}"), value));
                continue;
            };

            let name =
                |key: &Value| format!("{proxy} {field} {}", key.to_string().replace('"', ""));
            outputs.extend(
                entries
                    .iter()
                    .map(|entry| (name(&entry[0]), entry[1].clone())),
            );
        }
    }

    outputs
}

fn statuses(translation: &Translation) -> Vec<Output> {
    let Translation {
        mesh,
        ingresses: planned,
        ..
    } = translation;

    let statuses = RouteStatuses::new(translation);
    let now = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    let routes = mesh
        .routes
        .iter()
        .map(|(key, route)| (key, statuses.entries(key, route, &[], &now).into()));

    let others = planned
        .statuses
        .iter()
        .chain(&planned.policies)
        .map(|(key, planned)| (key, planned.status.clone()));

    routes
        .chain(others)
        .map(|((kind, key), status)| (format!("status {} {key}", kind.kind), status))
        .collect()
}

pub(super) async fn pages(translation: &Translation) -> RoutesPage {
    let sender = MeshSender::default();
    sender.set(Arc::clone(&translation.ir), 1, Instant::now());
    RoutesPage::start(sender.subscribe()).await
}

/// What `isthmus explain` and `isthmus authz check` show.
async fn explain(translation: &Translation) -> Vec<Output> {
    let page = pages(translation).await;

    let mut outputs = Vec::new();
    for path in [
        "routes/demo/web",
        "gateways/demo/edge",
        "gateways/isthmus-system/istio-ingressgateway",
    ] {
        let (status, text) = page
            .send_to(
                path,
                &[("header", "host: www.example.com"), ("pod", "10.1.0.5")],
            )
            .await;

        let ports: Vec<Value> = if status == 200 {
            serde_json::from_str(&text).unwrap()
        } else {
            Vec::new()
        };

        for port in ports {
            let name = format!(
                "explain {}:{}",
                port["host"].as_str().unwrap(),
                port["port"]
            );
            outputs.push((name, port["request"]["destinations"].clone()));
        }
    }

    for service in ["demo/web", "demo/db"] {
        for client in ["shop/cart", "west/shop/cart", "none"] {
            let (_, text) = page
                .send_to(
                    &format!("access/{service}"),
                    &[("client", client), ("path", "/")],
                )
                .await;

            outputs.push((
                format!("authz {service} from {client}"),
                text.parse::<Value>().unwrap()["ports"].take(),
            ));
        }
    }

    outputs
}
