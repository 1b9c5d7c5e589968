//! The `isthmus.dev/` annotations of a ServiceExport.
//!
//! The letter case of modes and clusters does not matter. Misspelled annotations, and these names
//! as labels or on the Service, are errors: a misspelled or misplaced scope must not export a
//! service to all clusters. Only the scope can stand on the Service too. A wrong capacity is only
//! a warning.

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::names::{self, Place};
use agent_objects::service_labels::{CLUSTER_LOCAL, Labels};
use agent_objects::{Finding, ServiceExport};
use agent_policy::health_check::HealthCheck;
use federation_model::export::{MAX_NAMES, Protocol};
use federation_model::{
    ClusterId, ExportKind, ExportScope, MtlsMode, ServicePort, SpiffeId, TrustDomain,
};
use k8s_openapi::api::core::v1::Service;
use serde::{Deserialize, Serialize};

use super::{invalid_field, shorten};
use crate::local::{EndpointCheck, InvalidExport};

const MTLS: &str = ServiceExport::MTLS;
const FAILOVER: &str = ServiceExport::FAILOVER;
/// The clusters that import the service, separated by commas, or `*` for all. Default: all. On the
/// Service, it limits each export of that Service.
pub(crate) const SCOPE: &str = "isthmus.dev/scope";
/// The SPIFFE ids that clients accept from the endpoints, with `EndToEnd`. Default: any workload of
/// the namespace.
const IDENTITIES: &str = "isthmus.dev/identities";
/// `v2`: endpoints receive the address and identity of each client in a PROXY protocol header.
/// Implies the mTLS mode `Gateway`.
const PROXY_PROTOCOL: &str = "isthmus.dev/proxy-protocol";
/// The labels of pods that other clusters receive, separated by commas, or `-` for none. Default:
/// all.
const ENDPOINT_LABELS: &str = "isthmus.dev/endpoint-labels";
/// The load that one ready endpoint can take, such as `100rps`. Above 85 % of it, traffic spills
/// over to other clusters.
pub(crate) const CAPACITY: &str = "isthmus.dev/capacity";
/// With `Manual`, the exporter with the highest term is active. `isthmus promote` sets it.
const TERM: &str = "isthmus.dev/term";
/// A path such as `/healthz`, or `8080/healthz` with a port of the Service. Endpoints that respond
/// with a status of 500 or more, or not in time, are not ready.
const HEALTH_CHECK: &str = "isthmus.dev/health-check";

/// What the annotations set. The agent stores it, so new fields need a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExportOptions {
    pub(crate) scope: ExportScope,
    pub(super) mtls: MtlsMode,
    pub(super) is_mtls_automatic: bool,
    pub(super) proxy_protocol: bool,
    pub(super) listed_labels: Option<BTreeSet<String>>,
    /// Set if the service fails over manually.
    pub(super) term: Option<u64>,
    pub(super) health_check: Option<EndpointCheck>,
}

/// What the annotations are checked against. `None`: it is unknown, as before they are applied.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Context<'a> {
    pub(crate) trust_domain: Option<&'a TrustDomain>,
    pub(crate) service: Option<&'a Service>,
    pub(crate) kind: Option<ExportKind>,
    pub(crate) ports: Option<&'a [ServicePort]>,
}

pub(crate) fn parse(
    export: &ServiceExport,
    context: Context<'_>,
) -> Result<ExportOptions, InvalidExport> {
    check_names(export, context.service)?;
    let mut options = parse_values(&export.annotations, context)?;
    if let Some(service) = context.service {
        if Labels::of_service(service).may_be_regional() {
            let field = format!("Service: {}", Place::Label.field(CLUSTER_LOCAL));
            return Err(invalid_field(
                field,
                "has a wrong name or value; correct it",
            ));
        }
        options.scope = limit_by_service(options.scope, service)?;
    }
    Ok(options)
}

/// Both scopes apply. That of the Service holds from its creation, also if its export comes later.
fn limit_by_service(
    of_export: ExportScope,
    service: &Service,
) -> Result<ExportScope, InvalidExport> {
    let annotations = service.metadata.annotations.as_ref();
    let field = format!("Service: {}", Place::Annotation.field(SCOPE));
    let of_service = match scope(annotations.and_then(|it| it.get(SCOPE))) {
        Ok(scope) => scope,
        Err(InvalidExport::Metadata(finding)) => return Err(invalid_field(field, finding.message)),
        Err(other) => return Err(other),
    };

    match (of_export, of_service) {
        (ExportScope::All, scope) | (scope, ExportScope::All) => Ok(scope),
        (ExportScope::Clusters(first), ExportScope::Clusters(second)) => {
            if first.is_disjoint(&second) {
                let problem = "has no cluster in common with the scope of the ServiceExport";
                return Err(invalid_field(field, problem));
            }
            Ok(ExportScope::Clusters(&first & &second))
        }
    }
}

/// Reads the known annotations, and ignores all others.
pub(super) fn parse_values(
    annotations: &BTreeMap<String, String>,
    context: Context<'_>,
) -> Result<ExportOptions, InvalidExport> {
    let mtls = mtls(annotations, context.trust_domain)?;
    let proxy_protocol = proxy_protocol(annotations.get(PROXY_PROTOCOL), &mtls)?;
    let labels = annotations
        .get(ENDPOINT_LABELS)
        .map(|text| parse_list(ENDPOINT_LABELS, text))
        .transpose()?;

    Ok(ExportOptions {
        scope: scope(annotations.get(SCOPE))?,
        term: term(annotations, context.kind)?,
        health_check: annotations
            .get(HEALTH_CHECK)
            .map(|text| health_check(text, context.ports))
            .transpose()?
            .flatten(),
        mtls,
        // Only a gateway that terminates mTLS writes the PROXY header. Otherwise, the client could
        // write its own.
        is_mtls_automatic: !annotations.contains_key(MTLS) && !proxy_protocol,
        proxy_protocol,
        // No label has the name `-`.
        listed_labels: labels.map(|names| names.into_iter().map(str::to_owned).collect()),
    })
}

/// Rejects misspelled settings, and settings in places where they have no effect.
fn check_names(export: &ServiceExport, service: Option<&Service>) -> Result<(), InvalidExport> {
    let annotations = export
        .annotations
        .keys()
        .map(|key| (Place::Annotation, key));
    let labels = export.own_labels.iter().map(|key| (Place::Label, key));
    let mut own = annotations
        .chain(labels)
        .filter(|(_, key)| *key != CAPACITY);
    if let Some(finding) =
        own.find_map(|(place, key)| names::check_name("ServiceExport", place, key))
    {
        return Err(InvalidExport::Metadata(finding));
    }

    let mut of_service = service
        .into_iter()
        .flat_map(metadata_keys)
        .filter(|(place, key)| (*place, key.as_str()) != (Place::Annotation, SCOPE));
    match of_service.find(|(_, key)| *key != CAPACITY && names::is_for_export(key)) {
        Some((place, key)) => Err(invalid_field(
            format!("Service: {}", place.field(key)),
            "must be an annotation of the ServiceExport",
        )),
        None => Ok(()),
    }
}

pub(super) fn metadata_keys(service: &Service) -> impl Iterator<Item = (Place, &String)> {
    let metadata = &service.metadata;
    let annotations = metadata.annotations.iter().flat_map(BTreeMap::keys);
    let labels = metadata.labels.iter().flat_map(BTreeMap::keys);

    annotations
        .map(|key| (Place::Annotation, key))
        .chain(labels.map(|key| (Place::Label, key)))
}

fn term(
    annotations: &BTreeMap<String, String>,
    kind: Option<ExportKind>,
) -> Result<Option<u64>, InvalidExport> {
    let mode = annotations
        .get(FAILOVER)
        .map(|mode| mode.trim().to_lowercase());

    match mode.as_deref() {
        None | Some("automatic") => Ok(None),
        Some("manual") if kind == Some(ExportKind::Headless) => Err(invalid_annotation(
            FAILOVER,
            "requires a Service with a cluster IP, because clients of a headless one select pods",
        )),
        Some("manual") => {
            let term = annotations
                .get(TERM)
                .map_or(Ok(0), |term| term.trim().parse());
            term.map(Some)
                .map_err(|_| invalid_annotation(TERM, "must be a whole number"))
        }
        Some(other) => Err(invalid_annotation(
            FAILOVER,
            format!("{:?} is neither Automatic nor Manual", shorten(other)),
        )),
    }
}

/// The default port is the first TCP port. `None` if the ports are unknown.
fn health_check(
    text: &str,
    ports: Option<&[ServicePort]>,
) -> Result<Option<EndpointCheck>, InvalidExport> {
    let check: HealthCheck = text
        .parse()
        .map_err(|error| invalid_annotation(HEALTH_CHECK, error))?;
    let Some(ports) = ports else {
        return Ok(None);
    };

    let port = ports
        .iter()
        .find(|it| it.protocol == Protocol::Tcp && check.port.is_none_or(|port| port == it.port))
        .ok_or_else(|| invalid_annotation(HEALTH_CHECK, "the Service has no such TCP port"))?;

    Ok(Some(EndpointCheck {
        port: port.port,
        path: check.path,
    }))
}

fn scope(value: Option<&String>) -> Result<ExportScope, InvalidExport> {
    let Some(text) = value else {
        return Ok(ExportScope::All);
    };
    if text.trim() == "*" {
        return Ok(ExportScope::All);
    }

    let mut clusters = BTreeSet::new();
    for name in parse_list(SCOPE, text)? {
        clusters.insert(
            name.to_lowercase()
                .parse::<ClusterId>()
                .map_err(|problem| {
                    let advice = "list the names of clusters, separated by commas";
                    invalid_annotation(SCOPE, format!("{problem}; {advice}"))
                })?,
        );
    }

    Ok(ExportScope::Clusters(clusters))
}

fn mtls(
    annotations: &BTreeMap<String, String>,
    trust_domain: Option<&TrustDomain>,
) -> Result<MtlsMode, InvalidExport> {
    let identities = annotations.get(IDENTITIES);

    match annotations
        .get(MTLS)
        .map(|mode| mode.trim().to_lowercase())
        .as_deref()
    {
        None | Some("gateway") if identities.is_some() => Err(invalid_annotation(
            IDENTITIES,
            format!("requires {MTLS}: EndToEnd"),
        )),
        None | Some("gateway") => Ok(MtlsMode::Gateway),
        Some("endtoend") => Ok(MtlsMode::EndToEnd {
            identities: parse_identities(identities, trust_domain)?,
        }),
        Some(other) => Err(invalid_annotation(
            MTLS,
            format!("{:?} is neither Gateway nor EndToEnd", shorten(other)),
        )),
    }
}

fn proxy_protocol(value: Option<&String>, mtls: &MtlsMode) -> Result<bool, InvalidExport> {
    let Some(version) = value else {
        return Ok(false);
    };

    if !version.trim().eq_ignore_ascii_case("v2") {
        return Err(invalid_annotation(
            PROXY_PROTOCOL,
            format!("{:?} is not v2", shorten(version)),
        ));
    }

    if mtls.is_end_to_end() {
        return Err(invalid_annotation(
            PROXY_PROTOCOL,
            format!("requires {MTLS}: Gateway"),
        ));
    }

    Ok(true)
}

/// Identities of other trust domains are rejected: clients also check the trust domain, so they
/// could never match.
fn parse_identities(
    value: Option<&String>,
    trust_domain: Option<&TrustDomain>,
) -> Result<BTreeSet<SpiffeId>, InvalidExport> {
    let Some(text) = value else {
        return Ok(BTreeSet::new());
    };

    let mut identities = BTreeSet::new();
    for name in parse_list(IDENTITIES, text)? {
        let id: SpiffeId = name.parse().map_err(|problem| {
            invalid_annotation(IDENTITIES, format!("{:?}: {problem}", shorten(name)))
        })?;
        if let Some(own) = trust_domain
            && id.trust_domain() != own
        {
            let problem = format!("{id} is not in this cluster's trust domain {own}");
            return Err(invalid_annotation(IDENTITIES, problem));
        }

        identities.insert(id);
    }

    Ok(identities)
}

/// Splits a comma-separated list. An empty list is rejected, because it could mean "none" as well
/// as "all".
fn parse_list<'a>(annotation: &str, text: &'a str) -> Result<Vec<&'a str>, InvalidExport> {
    let names: Vec<&str> = text.split(',').map(str::trim).take(MAX_NAMES + 1).collect();
    if names.len() > MAX_NAMES {
        return Err(invalid_annotation(
            annotation,
            format!("has more than {MAX_NAMES} entries"),
        ));
    }

    if names.iter().any(|name| name.is_empty()) {
        let problem = "has an empty entry; remove the annotation to use the default";
        return Err(invalid_annotation(annotation, problem));
    }

    Ok(names)
}

fn invalid_annotation(annotation: &str, problem: impl ToString) -> InvalidExport {
    let field = Place::Annotation.field(annotation);
    InvalidExport::Metadata(Finding::new(field, problem.to_string()))
}
