//! The pages behind `isthmus explain` and `isthmus authz`. They read the same IR as the proxies.
//!
//! Reading order: `request` (the parameters) → `service` and `gateway` (routes and endpoints) →
//! `access` and `enforcement` (authorization).

mod access;
mod enforcement;
mod evaluation;
mod gateway;
mod plaintext;
mod request;
mod service;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_inject::gateway::resource_name;
use agent_ir::Ir;
use agent_policy::{Client, Domain};
use agent_xds::{MeshReceiver, PlaintextClients};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use federation_health::measurements::{MAX_RULES, RouteRule, group_rules};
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

pub fn pages(mesh: MeshReceiver, clients: PlaintextClients) -> Router {
    let plaintext =
        async move |mesh| current(&mesh).map(|ir| Json(plaintext::render(&ir, &clients)));
    Router::new()
        .route("/routes/{namespace}/{name}", get(service_page))
        .route("/gateways/{namespace}/{name}", get(gateway_page))
        .route("/plain-text", get(plaintext))
        .with_state(mesh.clone())
        .merge(access_pages(mesh))
}

/// The pages about authorization, which an agent without proxies has too.
pub fn access_pages(mesh: MeshReceiver) -> Router {
    Router::new()
        .route("/access/{namespace}/{name}", get(access_page))
        .route("/access", get(matrix_page))
        .route("/client", get(client_page))
        .with_state(mesh)
}

fn current(mesh: &State<MeshReceiver>) -> Result<Arc<Ir>, Error> {
    let ir = mesh
        .borrow()
        .as_ref()
        .map(|published| Arc::clone(&published.ir));

    ir.ok_or_else(|| {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "the agent has no configuration yet".to_owned(),
        )
    })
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
    let request = ClientRequest::parse(&parameters, &ir.workloads).map_err(invalid)?;
    let Ok(service) = format!("{namespace}/{name}").parse::<ServiceId>() else {
        return Ok(Json(json!([])));
    };
    Ok(Json(service::render(ir, &service, request.as_ref()).into()))
}

async fn gateway_page(
    mesh: State<MeshReceiver>,
    Path((namespace, name)): Name,
    Query(parameters): Parameters,
) -> Page {
    let ir = current(&mesh)?;
    let request = ClientRequest::parse(&parameters, &ir.workloads)
        .map_err(invalid)?
        .unwrap_or_default();
    let host = request
        .host()
        .ok_or_else(|| invalid("add the host of the request: header=host: NAME"))?;

    // The Envoys of Istio Gateways are known by the name of their Deployment.
    let gateway = [&resource_name(&name), &name, &format!("{name}-istio")]
        .into_iter()
        .find_map(|name| ir.ingress(&format!("{namespace}/{name}")));

    let gateway = gateway.ok_or_else(|| {
        (
            StatusCode::NOT_FOUND,
            format!("Isthmus manages no Gateway {namespace}/{name}"),
        )
    })?;
    Ok(Json(
        gateway::render(gateway, &host, &request, ir.cluster_domain()).into(),
    ))
}

async fn access_page(
    mesh: State<MeshReceiver>,
    Path((namespace, name)): Name,
    Query(mut parameters): Parameters,
) -> Page {
    let ir = current(&mesh)?;
    let service = format!("{namespace}/{name}");
    let service: ServiceId = service
        .parse()
        .map_err(|_| invalid(format!("{service} is no service")))?;
    let client = take_client(&mut parameters)?;

    let source = take(&mut parameters, "address")
        .pop()
        .map(|address| address.parse())
        .transpose();
    let source = source.map_err(|_| invalid("address is not an IP address"))?;
    let is_tcp = !take(&mut parameters, "tcp").is_empty();
    let request = ClientRequest::parse(&parameters, &ir.workloads).map_err(invalid)?;

    access::check(
        &ir,
        &service,
        &client,
        Traffic {
            request: request.as_ref(),
            source,
            is_tcp,
        },
    )
    .map(Json)
    .map_err(invalid)
}

async fn matrix_page(mesh: State<MeshReceiver>, Query(mut parameters): Parameters) -> Page {
    access::matrix(&*current(&mesh)?, &take(&mut parameters, "client"))
        .map(Json)
        .map_err(invalid)
}

async fn client_page(mesh: State<MeshReceiver>, Query(mut parameters): Parameters) -> Page {
    let name = take_client(&mut parameters)?;
    access::proxies(&*current(&mesh)?, &name)
        .map(Json)
        .map_err(invalid)
}

fn take_client(parameters: &mut Vec<(String, String)>) -> Result<String, Error> {
    let [client] = take(parameters, "client")
        .try_into()
        .map_err(|_| invalid("add the client: client=NAME"))?;
    Ok(client)
}

/// Removes the parameters with this name, and returns their values.
fn take(parameters: &mut Vec<(String, String)>, name: &str) -> Vec<String> {
    parameters
        .extract_if(.., |(other, _)| other == name)
        .map(|(_, value)| value)
        .collect()
}

/// The HTTP routes of imported services, for the federation servers. Long lists and texts are cut.
pub fn reported(ir: &Ir) -> BTreeMap<(ServiceId, NonZeroU16), Vec<RouteRule>> {
    if !ir.has_mesh {
        return BTreeMap::new();
    }

    let text = |text: &dyn Display| text.to_string().chars().take(MAX_TEXT).collect();
    let routes = ir.for_client(Client::UNKNOWN).routes();
    let ports = ir
        .catalog
        .ports()
        .filter(|(id, app, _)| id.domain == Domain::Clusterset && *app != AppProtocol::Tcp);

    let rules = ports
        .filter_map(|(id, ..)| routes.get_key_value(&id))
        .flat_map(|(id, routes)| {
            let rules = routes.rules.0.iter().take(MAX_RULES);
            rules.map(move |rule| (&id.port.service.namespace, (&id.port, rule)))
        });

    let mut reported = BTreeMap::new();

    for (id, rules) in group_rules(rules) {
        let rules = rules.into_iter().map(|rule| RouteRule {
            source: text(&rule.source),
            clients: text(&rule.clients),
            conditions: text(&rule.matching),
            action: text(&rule.action.describe(ir.cluster_domain())),
        });
        reported.insert((id.service.clone(), id.port), rules.collect());
    }

    reported
}
