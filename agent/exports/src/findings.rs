//! What is wrong with ServiceExports, in the form of all other validation errors.

use agent_objects::names::Place;
use agent_objects::source_state::{Problem, Reason, Severity, Subject};
use agent_objects::{FieldPath, Kind, LocalObjects, ServiceExport};
use federation_model::spelling::{nearest_service, suggestion};
use federation_model::{FederationView, ServiceId, TrustDomain};
use k8s_openapi::api::core::v1::Service;

use crate::derive::annotations::{self, CAPACITY, Context, ExportOptions, SCOPE};
use crate::derive::{capacity, export_kind, forwardable_ports};
use crate::local::{InvalidExport, LocalView, unknown_clusters};

/// What the agent knows about its cluster while it reviews a resource.
#[derive(Debug, Clone, Copy)]
pub struct Cluster<'a> {
    pub trust_domain: &'a TrustDomain,
    pub view: &'a FederationView,
}

/// The findings for the exports of a running agent.
pub fn of_view(local: &LocalView, view: &FederationView) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (id, error) in &local.invalid {
        let effect = if local.exports.contains_key(id) {
            "the last valid settings stay in use"
        } else {
            "the service is not exported"
        };

        let mut problem = invalid(id, error);
        problem.message = format!("{} ({effect})", problem.message);
        problems.push(problem);
    }

    for (id, warning) in &local.warnings {
        problems.push(problem(
            id,
            Severity::Warning,
            Reason::ExportLimited,
            warning.clone(),
        ));
    }

    // The export of a single pod has the scope of its Service.
    for (id, own) in local.exports.iter().filter(|(id, own)| own.source == **id) {
        problems.extend(unknown_clusters(&own.export.scope, view).map(|it| in_scope(id, it)));
    }

    problems
}

/// The findings for resources that are not applied yet. Their Services can be elsewhere.
pub fn of_resources(objects: &LocalObjects, cluster: Option<Cluster<'_>>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (id, export) in &objects.exports {
        let service = objects.services.get(id).map(AsRef::as_ref);
        match parse(export, service, cluster.map(|cluster| cluster.trust_domain)) {
            Ok(options) => {
                let unknown = cluster.and_then(|it| unknown_clusters(&options.scope, it.view));
                problems.extend(unknown.map(|message| in_scope(id, message)));
            }
            Err(error) => problems.push(with_field(invalid(id, &error))),
        }

        if let Err(message) = capacity::declared(export, service) {
            problems.push(Problem {
                field: Some(Place::Annotation.field(CAPACITY)),
                ..problem(id, Severity::Warning, Reason::ExportLimited, message)
            });
        }

        if service.is_none() && !objects.services.is_empty() {
            let similar = suggestion(nearest_service(id, objects.services.keys()));
            let message = format!("there is no Service {id} among the resources{similar}");
            problems.push(with_field(problem(
                id,
                Severity::Warning,
                Reason::UnknownService,
                message,
            )));
        }
    }

    problems
}

fn parse(
    export: &ServiceExport,
    service: Option<&Service>,
    trust_domain: Option<&TrustDomain>,
) -> Result<ExportOptions, InvalidExport> {
    let mut context = Context {
        trust_domain,
        service,
        ..Context::default()
    };
    let Some(spec) = service.and_then(|service| service.spec.as_ref()) else {
        return annotations::parse(export, context);
    };

    let kind = export_kind(spec)?;
    let ports = forwardable_ports(spec, kind)?;
    context.kind = Some(kind);
    context.ports = Some(&ports);
    annotations::parse(export, context)
}

fn invalid(id: &ServiceId, error: &InvalidExport) -> Problem {
    match error {
        InvalidExport::Metadata(finding) => Problem {
            field: Some(finding.field.clone()),
            ..problem(
                id,
                Severity::Error,
                Reason::InvalidExport,
                finding.message.clone(),
            )
        },
        InvalidExport::NoService => problem(
            id,
            Severity::Error,
            Reason::UnknownService,
            error.to_string(),
        ),
        InvalidExport::InvalidServiceType | InvalidExport::Field { .. } => problem(
            id,
            Severity::Error,
            Reason::InvalidExport,
            error.to_string(),
        ),
    }
}

fn in_scope(id: &ServiceId, message: String) -> Problem {
    Problem {
        field: Some(Place::Annotation.field(SCOPE)),
        ..problem(id, Severity::Warning, Reason::UnknownCluster, message)
    }
}

/// In a file, a finding about the Service stands at the name of the ServiceExport.
fn with_field(mut problem: Problem) -> Problem {
    problem
        .field
        .get_or_insert_with(|| FieldPath::of(&["metadata", "name"]));
    problem
}

fn problem(id: &ServiceId, severity: Severity, reason: Reason, message: String) -> Problem {
    let subject = Subject::Object(&ServiceExport::RESOURCE, id.into());
    Problem::of_object(severity, reason, subject, message)
}
