//! What the agents know about an unexpected result, and the next step. `check` refers to `explain`,
//! so no step here refers to `check`.

use federation_health::diagnostics::{ExportNote, PortMapping};
use federation_health::ignored::FILE;
use federation_health::{CallHealth, Cause, IgnoredResource};
use federation_model::spelling::nearest_service;
use federation_model::{ClusterId, ServiceId};
use serde::Serialize;

use super::Outcome;
use crate::catalog::CatalogView;

/// The parts of an explanation that exist only if something is wrong.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Causes {
    /// The resources that concern the service, and do not apply as written.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignored: Vec<IgnoredRow>,
    /// Further facts, such as the port on which connections fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The port of the command line, if the service does not have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested_port: Option<u16>,
    /// What to do next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_step: Option<String>,
}

/// A resource of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct IgnoredRow {
    pub cluster: ClusterId,
    /// The resource and the cause.
    #[serde(flatten)]
    pub resource: IgnoredResource,
}

pub(in crate::verbs) fn lacks_namespace(
    all: &CatalogView,
    service: &ServiceId,
    from: &ClusterId,
) -> bool {
    let reported = all.diagnostics.get(from);
    reported.is_some_and(|it| it.missing_namespaces.contains(&service.namespace))
}

impl Causes {
    pub(super) fn find(
        all: &CatalogView,
        service: &ServiceId,
        from: &ClusterId,
        outcome: Outcome,
        unhealthy: Option<&CallHealth>,
    ) -> Self {
        let ignored = ignored(all, service, from);
        let invalid_export = ignored.iter().find(|it| is_export(&it.resource));

        let export_notes = export_notes(all, service, from);
        let is_failing = unhealthy.is_some() || outcome == Outcome::NoReadyEndpoints;
        let known_step = export_notes.iter().find_map(|(_, it)| it.next_step.clone());
        let has_known_cause = is_failing && known_step.is_some();

        let next_step = match outcome {
            Outcome::NoReadyEndpoints | Outcome::CallsFail if has_known_cause => known_step,
            Outcome::NotExported | Outcome::OutOfScope if let Some(export) = invalid_export => {
                let IgnoredRow { cluster, resource } = export;
                Some(format!(
                    "correct {} {} in {cluster}; see the warning above",
                    resource.kind, resource.name
                ))
            }
            Outcome::NotExported => Some(match nearest_service(service, all.view.exports.keys()) {
                Some(similar) => format!("did you mean {similar}?"),
                None => "create a ServiceExport with that name in a cluster that has the Service"
                    .to_owned(),
            }),
            Outcome::OutOfScope => Some(
                "add the cluster to the annotation isthmus.dev/scope of the ServiceExport"
                    .to_owned(),
            ),
            Outcome::NoNamespace => Some(format!(
                "in {from}, run: kubectl create namespace {}",
                service.namespace
            )),
            Outcome::NoReadyEndpoints => {
                Some("check the Service's EndpointSlices in the exporting clusters".to_owned())
            }
            Outcome::NoUsableExporter => {
                Some("the routing table above shows the reason for each exporter".to_owned())
            }
            Outcome::CallsFail
            | Outcome::Reachable
            | Outcome::NoPort
            | Outcome::NoLocalEndpoints => {
                unhealthy.and_then(|health| Some(step_for(health.cause?, service, from)))
            }
        };

        let mut notes = denials(all, service, from);
        if let Some(health) = unhealthy
            && notes.is_empty()
            && !has_known_cause
        {
            notes = target_ports(all, service, health);
        }

        let about_exports = export_notes.iter();
        notes.extend(about_exports.map(|(cluster, note)| format!("in {cluster}, {}", note.text)));

        Self {
            ignored,
            notes,
            requested_port: None,
            next_step,
        }
    }
}

fn is_export(resource: &IgnoredResource) -> bool {
    matches!(resource.kind.as_str(), "ServiceExport" | FILE)
}

fn ignored(all: &CatalogView, service: &ServiceId, from: &ClusterId) -> Vec<IgnoredRow> {
    let exporters = all.view.exports.get(service);
    let mut rows = Vec::new();

    for (cluster, reported) in &all.diagnostics {
        let is_exporter = exporters.is_some_and(|it| it.contains_key(cluster));
        let applies = |resource: &IgnoredResource| match resource.kind.as_str() {
            "FailoverPolicy" | "TrafficOverride" => cluster == from,
            _ => cluster == from || is_exporter || is_export(resource),
        };

        let concerning = reported
            .ignored
            .iter()
            .filter(|it| applies(it) && it.concerns(service));
        rows.extend(concerning.map(|resource| IgnoredRow {
            cluster: cluster.clone(),
            resource: resource.clone(),
        }));
    }

    rows
}

/// What the exporting agents say about the exports that `from` may use.
fn export_notes<'a>(
    all: &'a CatalogView,
    service: &ServiceId,
    from: &ClusterId,
) -> Vec<(&'a ClusterId, &'a ExportNote)> {
    let mut notes = Vec::new();
    for (cluster, reported) in &all.diagnostics {
        let export = all.view.exports.get(service).and_then(|it| it.get(cluster));
        if export.is_some_and(|export| export.visible_to(from)) {
            let own = reported.export_notes.iter();
            notes.extend(
                own.filter(|it| it.service == *service)
                    .map(|it| (cluster, it)),
            );
        }
    }
    notes
}

fn denials(all: &CatalogView, service: &ServiceId, from: &ClusterId) -> Vec<String> {
    let key = (service.clone(), from.clone());
    let mut notes = Vec::new();

    for (cluster, reported) in &all.diagnostics {
        let policies = match reported.denials.get(&key).map(String::as_str) {
            None => continue,
            Some("") => "an AuthorizationPolicy".to_owned(),
            Some(names) => format!("the AuthorizationPolicy {names}"),
        };
        notes.push(format!(
            "the east-west gateways of {cluster} deny connections from {from}, because of {policies}"
        ));
    }
    notes
}

/// The ports of the pods to which the failing connections or requests go.
fn target_ports(all: &CatalogView, service: &ServiceId, health: &CallHealth) -> Vec<String> {
    let failing = match health.cause {
        Some(Cause::ConnectionsFail) => "connections",
        Some(Cause::RequestsFail) => "requests",
        _ => return Vec::new(),
    };

    let mut notes = Vec::new();
    for (cluster, reported) in &all.diagnostics {
        if let Some(mappings) = reported.target_ports.get(service)
            && (health.clusters.is_empty() || health.clusters.contains(cluster))
        {
            let describe =
                |it: &PortMapping| format!("{} (the targetPort of port {})", it.target, it.port);
            let ports: Vec<String> = mappings.iter().map(describe).collect();
            notes.push(format!(
                "the endpoints in {cluster} are ready, but {failing} fail on their port {}",
                ports.join(" or ")
            ));
        }
    }

    notes
}

fn step_for(cause: Cause, service: &ServiceId, from: &ClusterId) -> String {
    let ServiceId { namespace, name } = service;
    let describe = format!("kubectl -n {namespace} describe service {name}");

    match cause {
        Cause::ConnectionsFail => format!("check that the pods listen on the targetPort, and that no policy denies the client: {describe}"),
        Cause::PolicyDenied => format!(
            "if {from} should have access, change the policy in the exporting cluster; a principal of {from} begins with its trust domain, \
             and cluster.local means only the local cluster: kubectl -n {namespace} get authorizationpolicies -o yaml"
        ),
        Cause::GatewayFull => "add gateways with the chart value gateway.replicas, or raise the limit that isthmus_gateway_refused_total names".to_owned(),
        Cause::NotExported => format!("export it again with {from} in its scope; isthmus incidents shows the change"),
        Cause::RequestsFail => format!("read the logs of the pods, and compare their port with the targetPort: {describe}"),
        Cause::NoReadyEndpoints | Cause::FewReadyEndpoints => format!("check the readiness of the pods: {describe}"),
        Cause::NoGateway | Cause::GatewaysUnreachable => {
            "check the east-west gateways of the named cluster: kubectl -n isthmus-system get pods,services".to_owned()
        }
        Cause::LinkDown | Cause::DirectLinkCut => {
            "check the routes and firewalls between the two clusters; isthmus latency shows all links".to_owned()
        }
        Cause::NoRelay | Cause::NoInternalPort => "check the chart value connectivity of both clusters".to_owned(),
        Cause::Drained => "list the drains: isthmus drains".to_owned(),
        Cause::ActiveNotExported => format!("export it from the active cluster with {from} in its scope, or run isthmus promote"),
        Cause::NotAllowed | Cause::RelayNotAllowed => format!("check allowedRegions and excludedClusters in {from}: kubectl get failoverpolicies -A"),
        Cause::ExporterDisconnected | Cause::CallerDisconnected => {
            "read the log of the disconnected agent: kubectl -n isthmus-system logs deployment/isthmus-agent".to_owned()
        }
        Cause::Other => format!("show the failures: isthmus traffic {service} --from {from}"),
    }
}
