//! `/routes/NAMESPACE/SERVICE`: the HTTP routes for a service, and where the sidecars of the cluster connect to.
//! With [parameters](request) for a request: what happens to it. [`gateway`] answers this for Gateways, and [`access`] evaluates
//! authorization policies.

mod access;
mod enforcement;
mod evaluation;
mod gateway;
mod plaintext;
mod request;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::{ExpectedPeer, ServicePortId, Target, Via};
use agent_inject::gateway::resource_name;
use agent_ir::{Backend, BackendId, Discovery, ExternalPort, Ir, Routes};
use agent_policy::{Client, Domain, PortRoute};
use agent_xds::{MeshReceiver, PlainTextClients};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use federation_model::measurements::{MAX_RULES, RouteRule};
use federation_model::{AppProtocol, ServiceId};
use serde_json::{Value, json};

use self::enforcement::Traffic;
use self::request::ClientRequest;

pub use self::access::reported_access;

/// Maximum length of a text in reported rules, in characters.
const MAX_TEXT: usize = 300;

type Error = (StatusCode, String);
type Page = Result<Json<Value>, Error>;
type Name = Path<(String, String)>;
type Parameters = Query<Vec<(String, String)>>;

/// The pages.
pub fn pages(mesh: MeshReceiver, clients: PlainTextClients) -> Router {
    let plaintext = async move |mesh| current(&mesh).map(|ir| Json(plaintext::render(&ir, &clients)));
    Router::new()
        .route("/routes/{namespace}/{name}", get(service_page))
        .route("/gateways/{namespace}/{name}", get(gateway_page))
        .route("/access/{namespace}/{name}", get(access_page))
        .route("/access", get(matrix_page))
        .route("/plain-text", get(plaintext))
        .with_state(mesh)
}

fn current(mesh: &State<MeshReceiver>) -> Result<Arc<Ir>, Error> {
    let ir = mesh.borrow().as_ref().map(|published| Arc::clone(&published.ir));
    ir.ok_or_else(|| (StatusCode::SERVICE_UNAVAILABLE, "the agent has no configuration yet".to_owned()))
}

fn invalid(problem: impl Into<String>) -> Error {
    (StatusCode::BAD_REQUEST, problem.into())
}

async fn service_page(
    mesh: State<MeshReceiver>,
    Path((namespace, name)): Name,
    Query(parameters): Parameters,
) -> Page {
    let ir = &current(&mesh)?;
    let request = ClientRequest::parse(&parameters, &ir.pods).map_err(invalid)?;
    let Ok(service) = format!("{namespace}/{name}").parse::<ServiceId>() else { return Ok(Json(json!([]))) };
    let client = request.as_ref().and_then(|request| request.client().namespace);
    // Local ports come before imported ones.
    let mut ports: Vec<_> = ir.catalog.ports().filter(|(id, ..)| id.port.service == service).collect();
    ports.sort_by_key(|(id, ..)| id.domain != Domain::Cluster);
    let ports = ports.into_iter().map(|(id, app, entry)| {
        let routes = ir.routes.get(&id).filter(|_| app != AppProtocol::Tcp);
        render_port(ir, &id, (json!(entry.addresses), app.to_string()), routes, request.as_ref())
    });
    let external = ir.catalog.get(Domain::External, &service).into_iter().flat_map(|entry| entry.tcp.keys());
    let external = external.filter_map(|&port| {
        let ExternalPort { id, host, port, routes, .. } =
            ir.external_port(&ServicePortId { service: service.clone(), port }, client)?.as_ref();
        let addresses =
            host.entry.addresses.iter().map(|(address, length)| format!("{address}/{length}")).collect();
        let protocol = if port.tls { "TLS".to_owned() } else { port.app.to_string() };
        Some(render_port(ir, id, (addresses, protocol), routes.as_ref(), request.as_ref()))
    });
    Ok(Json(ports.chain(external).collect()))
}

async fn gateway_page(
    mesh: State<MeshReceiver>,
    Path((namespace, name)): Name,
    Query(parameters): Parameters,
) -> Page {
    let ir = current(&mesh)?;
    let request = ClientRequest::parse(&parameters, &ir.pods).map_err(invalid)?.unwrap_or_default();
    let host = request.host().ok_or_else(|| invalid("add the host of the request: header=host: NAME"))?;
    // The Envoys of Istio Gateways are known by the name of their Deployment.
    let gateway = [&resource_name(&name), &name, &format!("{name}-istio")]
        .into_iter()
        .find_map(|name| ir.ingress(&format!("{namespace}/{name}")));
    let gateway = gateway
        .ok_or_else(|| (StatusCode::NOT_FOUND, format!("Isthmus manages no Gateway {namespace}/{name}")))?;
    Ok(Json(gateway::render(gateway, &host, &request).into()))
}

async fn access_page(
    mesh: State<MeshReceiver>,
    Path((namespace, name)): Name,
    Query(mut parameters): Parameters,
) -> Page {
    let (ir, service) = (current(&mesh)?, format!("{namespace}/{name}"));
    let service: ServiceId = service.parse().map_err(|_| invalid(format!("{service} is no service")))?;
    let [client] =
        take(&mut parameters, "client").try_into().map_err(|_| invalid("add the client: client=NAME"))?;
    let source = take(&mut parameters, "address").pop().map(|address| address.parse()).transpose();
    let source = source.map_err(|_| invalid("address is not an IP address"))?;
    let is_tcp = !take(&mut parameters, "tcp").is_empty();
    let request = ClientRequest::parse(&parameters, &ir.pods).map_err(invalid)?;
    access::check(&ir, &service, &client, Traffic { request: request.as_ref(), source, is_tcp })
        .map(Json)
        .map_err(invalid)
}

async fn matrix_page(mesh: State<MeshReceiver>, Query(mut parameters): Parameters) -> Page {
    access::matrix(&*current(&mesh)?, &take(&mut parameters, "client")).map(Json).map_err(invalid)
}

/// Removes the parameters with this name, and returns their values.
fn take(parameters: &mut Vec<(String, String)>, name: &str) -> Vec<String> {
    parameters.extract_if(.., |(other, _)| other == name).map(|(_, value)| value).collect()
}

/// The HTTP routes of imported services, for the federation servers. Long lists and texts are cut.
pub fn reported(ir: &Ir) -> BTreeMap<(ServiceId, NonZeroU16), Vec<RouteRule>> {
    let text = |text: &dyn Display| text.to_string().chars().take(MAX_TEXT).collect();
    let mut room = MAX_RULES;
    let mut reported = BTreeMap::new();
    for (id, ..) in
        ir.catalog.ports().filter(|(id, app, _)| id.domain == Domain::Clusterset && *app != AppProtocol::Tcp)
    {
        let Some(routes) = ir.routes.get(&id) else { continue };
        let rules: Vec<_> = routes.rules.0.iter().take(room).collect();
        room -= rules.len();
        let rules = rules.into_iter().map(|rule| RouteRule {
            source: text(&rule.source),
            clients: text(&rule.clients),
            conditions: text(&rule.matching),
            action: text(&rule.action),
        });
        let rules: Vec<_> = rules.collect();
        if !rules.is_empty() {
            reported.insert((id.port.service, id.port.port), rules);
        }
    }
    reported
}

fn render_port(
    ir: &Ir,
    id: &BackendId,
    (addresses, protocol): (Value, String),
    routes: Option<&Arc<Routes>>,
    request: Option<&ClientRequest>,
) -> Value {
    let (routes, host) = (routes.cloned().unwrap_or_default(), id.host());
    let backend = |id: &BackendId| {
        ir.backend(id, request.map_or(Client::UNKNOWN, ClientRequest::client)).map(AsRef::as_ref)
    };
    let evaluate = |request: &ClientRequest| {
        evaluation::evaluate(
            &routes.rules,
            request.client(),
            &request.to(&host, id.port.port),
            backend(id),
            |to, _| backend(routes.backend(to)?),
        )
    };
    let mut page = json!({
        "host": host,
        "port": id.port.port,
        "addresses": addresses,
        "protocol": protocol,
        "targets": backend(id).map(render_targets),
        "rules": routes.rules.0.iter().map(render_rule).collect::<Vec<_>>(),
        "request": request.map(evaluate),
    });
    if let Some((page, waypoint)) =
        page.as_object_mut().zip(backend(id).and_then(|backend| ir.routing_waypoint(backend)))
    {
        page.insert("waypoint".to_owned(), waypoint.deployment.clone().into());
    }
    page
}

fn render_rule(rule: &PortRoute) -> Value {
    json!({
        "source": rule.source,
        "clients": rule.clients.to_string(),
        "conditions": rule.matching.to_string(),
        "action": rule.action.to_string(),
    })
}

fn render_targets(backend @ Backend { id, discovery, .. }: &Backend) -> Vec<Value> {
    let port = backend.preferring(None);
    let hosts = match discovery {
        Discovery::Static => &[],
        Discovery::Socket(path) => {
            return vec![render_target(0, &format!("unix://{path}"), 1, "outside", &Via::Plain)];
        }
        Discovery::Dns { hosts, .. } => hosts.as_slice(),
        Discovery::OriginalDestination(port) => {
            return vec![render_target(
                0,
                &format!("ORIGINAL-DESTINATION:{port}"),
                1,
                "outside",
                &Via::Plain,
            )];
        }
    };
    let targets = port
        .groups
        .iter()
        .enumerate()
        .flat_map(|(priority, group)| group.targets.iter().map(move |target| (priority, target)));
    let targets = targets.enumerate().map(
        |(index, (priority, Target { address, weight, cluster, via, remote, .. }))| {
            let address = match (hosts.get(index), remote) {
                (Some(host), _) => format!("{host}:{}", address.port()),
                (None, Some(remote)) => remote.to_string(),
                (None, None) => address.to_string(),
            };
            let cluster = if id.domain == Domain::External { "outside" } else { cluster.as_str() };
            render_target(priority, &address, *weight, cluster, via)
        },
    );
    targets.collect()
}

fn render_target(priority: usize, address: &str, weight: u32, cluster: &str, via: &Via) -> Value {
    let accepts = match via {
        Via::Plain => None,
        Via::Mtls { expect: ExpectedPeer::OneOf(ids), .. } => {
            Some(ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
        }
        Via::Mtls { trust_domain, expect: ExpectedPeer::AnyOfNamespace(namespace), .. } => {
            Some(format!("spiffe://{trust_domain}/ns/{namespace}/*"))
        }
    };
    json!({ "priority": priority, "address": address, "weight": weight, "cluster": cluster, "mtls": accepts })
}
