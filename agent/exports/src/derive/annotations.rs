//! The `isthmus.dev/` annotations of a ServiceExport.
//!
//! The letter case of modes and clusters does not matter. Unknown annotations with this prefix, and
//! these names as labels or on the Service, are errors: a misspelt or misplaced scope must not
//! export a service to all clusters. A wrong capacity is only a warning.

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::ServiceExport;
use agent_policy::health_check::HealthCheck;
use federation_model::export::{MAX_NAMES, Protocol};
use federation_model::{
    ClusterId, Export, ExportKind, ExportScope, MtlsMode, Rate, ServicePort, SpiffeId,
};
use k8s_openapi::api::core::v1::Service;

use super::{ClusterFacts, invalid_field, shorten};
use crate::local::{EndpointCheck, InvalidExport};

const PREFIX: &str = "isthmus.dev/";
/// What terminates mTLS from other clusters: `Gateway` or `EndToEnd`. Default: the sidecar of each
/// endpoint that has one, else the gateway.
const MTLS: &str = "isthmus.dev/mtls";
/// The clusters that import the service, separated by commas. Default: all.
const SCOPE: &str = "isthmus.dev/scope";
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
const CAPACITY: &str = "isthmus.dev/capacity";
/// `Manual`: one cluster receives all traffic, until `isthmus promote` selects another. Default:
/// `Automatic`.
const FAILOVER: &str = "isthmus.dev/failover";
/// With `Manual`, the exporter with the highest term is active. `isthmus promote` sets it.
const TERM: &str = "isthmus.dev/term";
/// A path such as `/healthz`, or `8080/healthz` with a port of the Service. Endpoints that respond
/// with a status of 500 or more, or not in time, are not ready.
const HEALTH_CHECK: &str = "isthmus.dev/health-check";

const KNOWN: [&str; 8] = [
    MTLS,
    SCOPE,
    IDENTITIES,
    PROXY_PROTOCOL,
    ENDPOINT_LABELS,
    FAILOVER,
    TERM,
    HEALTH_CHECK,
];

/// What the annotations set.
#[derive(Debug, Clone)]
pub(super) struct ExportOptions {
    pub(super) scope: ExportScope,
    pub(super) mtls: MtlsMode,
    pub(super) is_mtls_automatic: bool,
    pub(super) proxy_protocol: bool,
    pub(super) listed_labels: Option<BTreeSet<String>>,
    /// Set if the service fails over manually.
    pub(super) term: Option<u64>,
    pub(super) health_check: Option<EndpointCheck>,
}

pub(super) fn parse(
    export: &ServiceExport,
    service: &Service,
    facts: &ClusterFacts,
    kind: ExportKind,
    ports: &[ServicePort],
) -> Result<ExportOptions, InvalidExport> {
    check_places(export, service)?;
    let annotations = &export.annotations;
    let unknown = |key: &&String| {
        key.starts_with(PREFIX) && !KNOWN.contains(&key.as_str()) && *key != CAPACITY
    };
    if let Some(other) = annotations.keys().find(unknown) {
        let problem = format!("unknown annotation; use {}, {CAPACITY}", KNOWN.join(", "));
        return Err(invalid_annotation(&shorten(other), problem));
    }

    let mtls = mtls(annotations, facts)?;
    let proxy_protocol = proxy_protocol(annotations.get(PROXY_PROTOCOL), &mtls)?;
    let labels = annotations
        .get(ENDPOINT_LABELS)
        .map(|text| parse_list(ENDPOINT_LABELS, text))
        .transpose()?;

    Ok(ExportOptions {
        scope: scope(annotations.get(SCOPE))?,
        term: term(annotations, kind)?,
        health_check: annotations
            .get(HEALTH_CHECK)
            .map(|text| health_check(text, ports))
            .transpose()?,
        mtls,
        // Only a gateway that terminates mTLS writes the PROXY header. Otherwise, the client could
        // write its own.
        is_mtls_automatic: !annotations.contains_key(MTLS) && !proxy_protocol,
        proxy_protocol,
        // No label has the name `-`.
        listed_labels: labels.map(|names| names.into_iter().map(str::to_owned).collect()),
    })
}

/// The capacity of one endpoint of `derived`, or a warning that says why the annotation has no
/// effect.
pub(super) fn capacity(
    export: &ServiceExport,
    service: &Service,
    derived: &Export,
) -> Result<Option<Rate>, String> {
    let ignored = |cause: &str| format!("{CAPACITY} has no effect: {cause}");
    let Some(text) = export.annotations.get(CAPACITY) else {
        let mut of_service = [&service.metadata.annotations, &service.metadata.labels]
            .into_iter()
            .flatten();
        if export.own_labels.contains(CAPACITY)
            || of_service.any(|entries| entries.contains_key(CAPACITY))
        {
            return Err(ignored("it must be an annotation of the ServiceExport"));
        }

        return Ok(None);
    };

    let rate = text
        .parse()
        .map_err(|error| ignored(&format!("{:?} is invalid, {error}", shorten(text))))?;

    if derived.kind == ExportKind::Headless {
        return Err(ignored(
            "the clients of a headless service select its endpoints themselves",
        ));
    }

    if derived.session_affinity.is_client_ip() {
        return Err(ignored(
            "with sessionAffinity ClientIP, clients keep their endpoints",
        ));
    }

    Ok(Some(rate))
}

/// Rejects settings in places where they have no effect.
fn check_places(export: &ServiceExport, service: &Service) -> Result<(), InvalidExport> {
    if let Some(label) = KNOWN.iter().find(|name| export.own_labels.contains(**name)) {
        return Err(invalid_field(
            format!("metadata.labels[{label}]"),
            "must be an annotation",
        ));
    }

    let metadata = &service.metadata;
    for (kind, entries) in [
        ("annotations", &metadata.annotations),
        ("labels", &metadata.labels),
    ] {
        let entries = entries.iter().flatten();
        if let Some((name, _)) = entries
            .into_iter()
            .find(|(name, _)| KNOWN.contains(&name.as_str()))
        {
            let field = format!("Service: metadata.{kind}[{name}]");
            return Err(invalid_field(
                field,
                "must be an annotation of the ServiceExport",
            ));
        }
    }

    Ok(())
}

fn term(
    annotations: &BTreeMap<String, String>,
    kind: ExportKind,
) -> Result<Option<u64>, InvalidExport> {
    let mode = annotations
        .get(FAILOVER)
        .map(|mode| mode.trim().to_lowercase());

    match mode.as_deref() {
        None | Some("automatic") => Ok(None),
        Some("manual") if kind == ExportKind::Headless => Err(invalid_annotation(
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

/// The default port is the first TCP port.
fn health_check(text: &str, ports: &[ServicePort]) -> Result<EndpointCheck, InvalidExport> {
    let check: HealthCheck = text
        .parse()
        .map_err(|error| invalid_annotation(HEALTH_CHECK, error))?;
    let port = ports
        .iter()
        .find(|it| it.protocol == Protocol::Tcp && check.port.is_none_or(|port| port == it.port))
        .ok_or_else(|| invalid_annotation(HEALTH_CHECK, "the Service has no such TCP port"))?;

    Ok(EndpointCheck {
        port: port.port,
        path: check.path,
    })
}

fn scope(value: Option<&String>) -> Result<ExportScope, InvalidExport> {
    let Some(text) = value else {
        return Ok(ExportScope::All);
    };

    let mut clusters = BTreeSet::new();
    for name in parse_list(SCOPE, text)? {
        clusters.insert(
            name.to_lowercase()
                .parse::<ClusterId>()
                .map_err(|problem| invalid_annotation(SCOPE, problem))?,
        );
    }

    Ok(ExportScope::Clusters(clusters))
}

fn mtls(
    annotations: &BTreeMap<String, String>,
    facts: &ClusterFacts,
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
            identities: parse_identities(identities, facts)?,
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
    facts: &ClusterFacts,
) -> Result<BTreeSet<SpiffeId>, InvalidExport> {
    let Some(text) = value else {
        return Ok(BTreeSet::new());
    };

    let mut identities = BTreeSet::new();
    for name in parse_list(IDENTITIES, text)? {
        let id: SpiffeId = name.parse().map_err(|problem| {
            invalid_annotation(IDENTITIES, format!("{:?}: {problem}", shorten(name)))
        })?;
        if id.trust_domain() != &facts.trust_domain {
            let problem = format!(
                "{id} is not in this cluster's trust domain {}",
                facts.trust_domain
            );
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
    invalid_field(format!("metadata.annotations[{annotation}]"), problem)
}
