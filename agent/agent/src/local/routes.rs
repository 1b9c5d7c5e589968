//! `/routes/NAMESPACE/SERVICE`: the rules for the requests to a service, and where the sidecars of the cluster connect to.
//! With [parameters](request) for a request: what happens to it. [`gateway`] answers this for Gateways, and [`access`] says who may
//! call.

mod access;
mod enforcement;
mod evaluation;
mod external;
mod gateway;
mod plain_text;
mod request;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_inject::gateway::resource_name;
use agent_policy::{Domain, PortRoute, PortRoutes};
use agent_xds::build::Endpoints;
use agent_xds::config::PublishedConfig;
use agent_xds::{ConfigReceiver, MeshConfig, MeshReceiver, PlainTextClients};
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use federation_model::data_plane::{AppProtocol, EgressListener, ExpectedPeer, ServicePortId, Target, Via};
use federation_model::measurements::{MAX_RULES, RouteRule};
use federation_model::{ClusterId, ServiceId, TrustDomain};
use serde_json::{Value, json};

use self::enforcement::Traffic;
use self::request::ClientRequest;

/// Maximum length of a text in reported rules, in characters.
const MAX_TEXT: usize = 300;

/// The last configurations.
struct Current {
    mesh: Arc<MeshConfig>,
    imports: Option<PublishedConfig>,
}

impl Current {
    fn new(mesh: &MeshReceiver, imports: &ConfigReceiver) -> Self {
        Self { mesh: mesh.borrow().clone().unwrap_or_default(), imports: imports.current() }
    }

    /// The trust domain of the cluster, and the clusters of all trust domains.
    fn trust(&self) -> Option<(&TrustDomain, &BTreeMap<TrustDomain, ClusterId>)> {
        let config = &self.imports.as_ref()?.config;
        Some((&config.trust_domain, &config.cluster_domains))
    }

    fn endpoints(&self) -> Endpoints<'_> {
        static NONE: BTreeMap<ServicePortId, EgressListener> = BTreeMap::new();
        let imports = self.imports.as_ref().map_or(&NONE, |imports| &imports.config.egress);
        Endpoints { mesh: &self.mesh, imports }
    }
}

/// The pages. `mesh` has the services of the cluster, `imports` those of the clusterset.
pub fn pages(mesh: MeshReceiver, imports: ConfigReceiver, clients: PlainTextClients) -> Router {
    let (mesh_of_plain_text, imports_of_plain_text) = (mesh.clone(), imports.clone());
    let plain_text = async move || {
        let current = Current::new(&mesh_of_plain_text, &imports_of_plain_text);
        Json(plain_text::render(&current, &clients))
    };
    let (mesh_of_gateways, imports_of_gateways) = (mesh.clone(), imports.clone());
    let gateway = async move |Path((namespace, name)): Path<(String, String)>,
                              Query(parameters): Query<Vec<(String, String)>>| {
        let current = Current::new(&mesh_of_gateways, &imports_of_gateways);
        let request = ClientRequest::parse(&parameters, &current.mesh.pods);
        let request = request.map_err(|problem| (StatusCode::BAD_REQUEST, problem))?.unwrap_or_default();
        let host = request.host().ok_or_else(|| {
            (StatusCode::BAD_REQUEST, "add the host of the request: header=host: NAME".to_owned())
        })?;
        // The Envoys of Istio's Gateways are known by the name of their Deployment.
        let of = |name: &str| current.mesh.ingresses.get(&format!("{namespace}/{name}"));
        let missing =
            || (StatusCode::NOT_FOUND, format!("there is no Gateway {namespace}/{name} of Isthmus"));
        let ingress = of(&resource_name(&name)).or_else(|| of(&name)).ok_or_else(missing)?;
        Ok::<_, (StatusCode, String)>(Json(gateway::render(current.endpoints(), ingress, &host, &request)))
    };
    let (mesh_of_clients, imports_of_clients) = (mesh.clone(), imports.clone());
    let access = async move |Path((namespace, name)): Path<(String, String)>,
                             Query(mut parameters): Query<Vec<(String, String)>>| {
        let current = Current::new(&mesh_of_clients, &imports_of_clients);
        let invalid = |problem: String| (StatusCode::BAD_REQUEST, problem);
        let service = format!("{namespace}/{name}");
        let service: ServiceId = service.parse().map_err(|_| invalid(format!("{service} is no service")))?;
        let clients = take(&mut parameters, "client");
        let [client] = clients.as_slice() else {
            return Err(invalid("add the client: client=NAME".to_owned()));
        };
        let source = take(&mut parameters, "address").pop().map(|address| address.parse()).transpose();
        let source = source.map_err(|_| invalid("address is not an IP address".to_owned()))?;
        let is_tcp = !take(&mut parameters, "tcp").is_empty();
        let request = ClientRequest::parse(&parameters, &current.mesh.pods).map_err(invalid)?;
        access::check(&current, &service, client, Traffic { request: request.as_ref(), source, is_tcp })
            .map(Json)
            .map_err(invalid)
    };
    let (mesh_of_matrix, imports_of_matrix) = (mesh.clone(), imports.clone());
    let matrix = async move |Query(mut parameters): Query<Vec<(String, String)>>| {
        let current = Current::new(&mesh_of_matrix, &imports_of_matrix);
        let clients = take(&mut parameters, "client");
        let matrix = access::matrix(&current, &clients);
        matrix.map(Json).map_err(|problem| (StatusCode::BAD_REQUEST, problem))
    };
    let render = async move |Path((namespace, name)): Path<(String, String)>,
                             Query(parameters): Query<Vec<(String, String)>>| {
        let service: Option<ServiceId> = format!("{namespace}/{name}").parse().ok();
        let current = Current::new(&mesh, &imports);
        let request = ClientRequest::parse(&parameters, &current.mesh.pods);
        let request = request.map_err(|problem| (StatusCode::BAD_REQUEST, problem))?;
        let endpoints = current.endpoints();
        let ports = endpoints.ports().filter(|(_, id, _)| Some(&id.service) == service.as_ref());
        let ports = ports.map(|(domain, id, port)| render(endpoints, (domain, id), port, request.as_ref()));
        let hosts = service.iter().flat_map(|id| external::render(endpoints, id, request.as_ref()));
        Ok::<_, (StatusCode, String)>(Json(ports.chain(hosts).collect::<Vec<_>>()))
    };
    Router::new()
        .route("/routes/{namespace}/{name}", get(render))
        .route("/gateways/{namespace}/{name}", get(gateway))
        .route("/access/{namespace}/{name}", get(access))
        .route("/access", get(matrix))
        .route("/plain-text", get(plain_text))
}

/// Removes the parameters with this name, and returns their values.
fn take(parameters: &mut Vec<(String, String)>, name: &str) -> Vec<String> {
    parameters.extract_if(.., |(other, _)| other == name).map(|(_, value)| value).collect()
}

/// The rules about who may call the pods of exported services, for the federation servers.
pub fn reported_access(mesh: &MeshReceiver, imports: &ConfigReceiver) -> BTreeMap<ServiceId, Vec<RouteRule>> {
    access::reported(&Current::new(mesh, imports))
}

/// The rules for requests to the services of the clusterset, for the federation servers. Long lists and texts are cut.
pub fn reported(
    mesh: &MeshReceiver,
    imports: &ConfigReceiver,
) -> BTreeMap<(ServiceId, NonZeroU16), Vec<RouteRule>> {
    let current = Current::new(mesh, imports);
    let endpoints = current.endpoints();
    let text = |text: &dyn Display| text.to_string().chars().take(MAX_TEXT).collect();
    let mut room = MAX_RULES;
    let mut reported = BTreeMap::new();
    for (domain, id, port) in endpoints.ports().filter(|(domain, ..)| *domain == Domain::Clusterset) {
        let rules = rules(endpoints, (domain, id), port).0;
        let rules: Vec<_> = rules.iter().take(room).collect();
        room -= rules.len();
        let rules = rules.into_iter().map(|rule| RouteRule {
            source: text(&rule.source),
            clients: text(&rule.clients),
            conditions: text(&rule.matching),
            action: text(&rule.action),
        });
        let rules: Vec<_> = rules.collect();
        if !rules.is_empty() {
            reported.insert((id.service.clone(), id.port), rules);
        }
    }
    reported
}

fn rules(
    endpoints: Endpoints<'_>,
    (domain, id): (Domain, &ServicePortId),
    port: &EgressListener,
) -> PortRoutes {
    match endpoints.mesh.routing.http.get(&(domain, id.service.clone())) {
        Some(documents) if port.app != AppProtocol::Tcp => PortRoutes::merge(documents, id.port),
        _ => PortRoutes::default(),
    }
}

fn render(
    endpoints: Endpoints<'_>,
    (domain, id): (Domain, &ServicePortId),
    port: &EgressListener,
    request: Option<&ClientRequest>,
) -> Value {
    let rules = rules(endpoints, (domain, id), port);
    let host = domain.host(&id.service);
    let evaluate = |request: &ClientRequest| {
        let (client, request) = (request.client(), request.to(&host, id.port));
        evaluation::evaluate(endpoints, Some((domain, id)), &rules, client, &request)
    };
    json!({
        "host": host,
        "port": id.port,
        "addresses": port.vip,
        "protocol": port.app.to_string(),
        "targets": endpoints.called(domain, id).map(|port| render_targets(&port)),
        "rules": rules.0.iter().map(render_rule).collect::<Vec<_>>(),
        "request": request.map(evaluate),
    })
}

fn render_rule(rule: &PortRoute) -> Value {
    json!({
        "source": rule.source,
        "clients": rule.clients.to_string(),
        "conditions": rule.matching.to_string(),
        "action": rule.action.to_string(),
    })
}

fn render_targets(port: &EgressListener) -> Vec<Value> {
    let groups = port.groups.iter().enumerate();
    groups
        .flat_map(|(priority, group)| group.targets.iter().map(move |target| render_target(priority, target)))
        .collect()
}

fn render_target(priority: usize, Target { address, weight, cluster, via }: &Target) -> Value {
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
