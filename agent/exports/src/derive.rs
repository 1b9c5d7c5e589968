//! Derives the exports of this cluster from its objects: for each ServiceExport a [`LocalExport`]
//! or the reason why it is invalid. An invalid Service or EndpointSlice affects only its own
//! export.

pub(crate) mod annotations;
mod behavior;
mod builder;
pub(crate) mod capacity;
mod endpoints;
mod pod_counts;
mod pod_exports;
mod ports;
mod saved;
mod warnings;
mod zone_drains;

use std::collections::{BTreeMap, BTreeSet};

use agent_objects::names::Place;
use agent_objects::service_labels::{CLUSTER_LOCAL, Labels};
use agent_objects::{LocalObjects, Slices};
use federation_model::active_cluster::ActiveCluster;
use federation_model::export::{MAX_METADATA, Protocol};
use federation_model::{
    ClusterId, Export, ExportKind, Generation, Recovery, ServiceId, ServicePort, TrustDomain,
    UnixMillis, Zone,
};
use k8s_openapi::api::core::v1::ServiceSpec;

use self::annotations::{Context, ExportOptions};
use self::builder::ExportObjects;
use self::endpoints::{Exclusions, ServiceEndpoints, Usable};
use self::pod_counts::{PodCounter, PodState};
use self::pod_exports::PodExports;
use self::saved::LastValid;
use crate::local::{InvalidExport, LocalEndpoint, LocalExport, LocalView};

pub use behavior::session_affinity;
pub use builder::LocalViewBuilder;

pub use saved::SavedSettings;
pub use zone_drains::DrainedZones;

/// Maximum size of a service's exported labels, keys and values together, in bytes. The same limit
/// holds for annotations.
pub const MAX_METADATA_BYTES: usize = 64 * 1024;

/// Settings of this cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterFacts {
    pub cluster: ClusterId,
    /// The trust domain of its workloads.
    pub trust_domain: TrustDomain,
    /// The zone of endpoints that have none, if the cluster has only one zone.
    pub zone: Option<Zone>,
    /// Whether the pods of headless exports get addresses for clients in other networks.
    pub pod_vips: bool,
}

/// Derives the view from scratch. For repeated calls use a [`LocalViewBuilder`], which caches.
pub fn derive_local_view(objects: &LocalObjects, facts: &ClusterFacts) -> LocalView {
    LocalViewBuilder::new(facts.clone()).build(objects, UnixMillis(0))
}

/// An export and the settings that it was derived with.
struct DerivedExport {
    export: LocalExport,
    /// The exports of its single pods.
    pods: PodExports,
    options: ExportOptions,
    /// What is wrong with the present settings, if the last valid ones are used.
    error: Option<InvalidExport>,
    /// What an operator should know about it.
    warning: Option<String>,
}

/// Derives one export. Its last valid settings stay in use while the present ones have an error.
fn derive_export(
    id: &ServiceId,
    objects: &ExportObjects,
    facts: &ClusterFacts,
    last_valid: LastValid<'_>,
    counter: &mut PodCounter,
    previous: Option<&Export>,
    now: UnixMillis,
) -> Result<DerivedExport, InvalidExport> {
    let ExportObjects {
        export: service_export,
        namespace_exists,
        service,
        drained,
        ..
    } = objects;
    if !namespace_exists {
        let problem = format!("there is no Namespace {}", id.namespace);
        return Err(invalid_field("metadata.namespace", problem));
    }

    let service = service.as_ref().ok_or(InvalidExport::NoService)?;
    if Labels::of_service(service).is_regional() {
        let field = format!("Service: {}", Place::Label.field(CLUSTER_LOCAL));
        let problem = "is only, which forbids an export; remove the label or the ServiceExport";
        return Err(invalid_field(field, problem));
    }

    let default_spec = ServiceSpec::default();
    let spec = service.spec.as_ref().unwrap_or(&default_spec);
    let kind = export_kind(spec)?;
    let ports = forwardable_ports(spec, kind)?;

    let context = Context {
        trust_domain: Some(&facts.trust_domain),
        service: Some(service),
        kind: Some(kind),
        ports: Some(&ports),
    };
    let (options, error) = match annotations::parse(service_export, context) {
        Ok(options) => (options, None),
        Err(error) => match last_valid.options(service_export, context) {
            Some(last) => (last, Some(error)),
            None => return Err(error),
        },
    };

    check_metadata("spec.exportedLabels", &service_export.exported_labels)?;
    check_metadata(
        "spec.exportedAnnotations",
        &service_export.exported_annotations,
    )?;

    let tcp = parse_endpoints(objects, facts, &ports, usable(spec, kind), Protocol::Tcp)?;
    let udp = parse_endpoints(objects, facts, &ports, usable(spec, kind), Protocol::Udp)?;

    let mut export = Export {
        cluster: facts.cluster.clone(),
        service: id.clone(),
        first_seen: UnixMillis(0),
        generation: Generation(0),
        kind,
        ports,
        session_affinity: session_affinity(spec)?,
        internal_traffic_policy: behavior::internal_traffic_policy(spec)?,
        traffic_distribution: behavior::traffic_distribution(spec)?,
        recovery: Recovery::Stable,
        policies: Vec::new(),
        routes: Vec::new(),
        ip_families: behavior::ip_families(spec)?,
        labels: service_export.exported_labels.clone(),
        annotations: service_export.exported_annotations.clone(),
        scope: options.scope.clone(),
        mtls: options.mtls.clone(),
        localities: counter.count(&tcp.pods, now),
        is_terminating: tcp.pods.values().any(|state| *state == PodState::Serving),
        endpoints: match kind {
            ExportKind::Headless => tcp.endpoints,
            ExportKind::ClusterSetIp => Vec::new(),
        },
        endpoint_list: None,
        capacity: None,
        active: options.term.map(|term| ActiveCluster {
            term,
            cluster: facts.cluster.clone(),
        }),
    };

    let capacity = capacity::effective(service_export, service, &export);
    export.capacity = capacity.clone().unwrap_or_default();

    let known = [
        tcp.unused,
        capacity.err(),
        warnings::failover_label(service, &export),
    ];
    let warning = warnings::warning(&export, &facts.trust_domain, known);

    let mut export = LocalExport {
        backends: tcp.backends,
        udp_backends: udp.backends,
        withheld_udp_backends: udp.withheld,
        is_mtls_automatic: options.is_mtls_automatic,
        listed_labels: options.listed_labels.clone(),
        proxy_protocol: options.proxy_protocol,
        health_check: options.health_check.clone(),
        ..LocalExport::new(export)
    };

    let pods = if facts.pod_vips {
        let versions = objects.published.as_deref().into_iter().chain(previous);
        let earlier: Vec<_> = versions.flat_map(|it| &it.endpoints).collect();
        pod_exports::split(&mut export, drained, &earlier)
    } else {
        PodExports::default()
    };

    Ok(DerivedExport {
        export,
        pods,
        options,
        error,
        warning,
    })
}

pub(crate) fn forwardable_ports(
    spec: &ServiceSpec,
    kind: ExportKind,
) -> Result<Vec<ServicePort>, InvalidExport> {
    let ports = ports::ports(spec, kind)?;
    if kind == ExportKind::ClusterSetIp && ports.iter().all(|port| port.protocol == Protocol::Sctp)
    {
        let problem = "gateways do not forward SCTP, and the Service has no other port";
        return Err(invalid_field("spec.ports", problem));
    }

    Ok(ports)
}

fn parse_endpoints(
    objects: &ExportObjects,
    facts: &ClusterFacts,
    ports: &[ServicePort],
    usable: Usable,
    protocol: Protocol,
) -> Result<ServiceEndpoints, InvalidExport> {
    if protocol == Protocol::Udp && ports.iter().all(|port| port.protocol != protocol) {
        return Ok(ServiceEndpoints::default());
    }

    endpoints::parse(
        objects.slices.as_deref(),
        ports,
        facts.zone.as_ref(),
        usable,
        Exclusions {
            drained: &objects.drained,
            failing: &objects.failing,
        },
        protocol,
    )
}

/// The ports of a Service with a cluster IP.
pub fn cluster_ip_ports(spec: &ServiceSpec) -> Result<Vec<ServicePort>, InvalidExport> {
    ports::ports(spec, ExportKind::ClusterSetIp)
}

/// The endpoints of a Service, by port.
pub fn service_backends(
    spec: &ServiceSpec,
    ports: &[ServicePort],
    slices: &Slices,
    protocol: Protocol,
) -> Result<Vec<LocalEndpoint>, InvalidExport> {
    let usable = usable(spec, ExportKind::ClusterSetIp);
    let endpoints = endpoints::parse(
        Some(slices),
        ports,
        None,
        usable,
        Exclusions {
            drained: &DrainedZones::default(),
            failing: &BTreeSet::new(),
        },
        protocol,
    )?;

    Ok(endpoints.backends)
}

fn usable(spec: &ServiceSpec, kind: ExportKind) -> Usable {
    if spec.publish_not_ready_addresses == Some(true) {
        return Usable::All;
    }

    match kind {
        ExportKind::ClusterSetIp => Usable::ReadyOrServing,
        ExportKind::Headless => Usable::Ready,
    }
}

/// ClusterIP, NodePort and LoadBalancer Services differ only in how clients outside the cluster
/// reach them.
pub(crate) fn export_kind(spec: &ServiceSpec) -> Result<ExportKind, InvalidExport> {
    match spec.type_.as_deref() {
        None | Some("" | "ClusterIP" | "NodePort" | "LoadBalancer") => {}
        Some("ExternalName") => return Err(InvalidExport::InvalidServiceType),
        Some(other) => {
            let problem = format!("{:?} is not a Service type", shorten(other));
            return Err(invalid_field("spec.type", problem));
        }
    }

    let first_address = spec.cluster_ips.iter().flatten().next();
    let is_headless = spec
        .cluster_ip
        .iter()
        .chain(first_address)
        .any(|address| address == "None");

    Ok(if is_headless {
        ExportKind::Headless
    } else {
        ExportKind::ClusterSetIp
    })
}

fn check_metadata(path: &str, map: &BTreeMap<String, String>) -> Result<(), InvalidExport> {
    if map.len() > MAX_METADATA {
        return Err(invalid_field(
            path,
            format!("{} entries, at most {MAX_METADATA} are allowed", map.len()),
        ));
    }

    let bytes: usize = map
        .iter()
        .map(|(key, value)| key.len().saturating_add(value.len()))
        .sum();
    if bytes > MAX_METADATA_BYTES {
        return Err(invalid_field(
            path,
            format!("{bytes} bytes in all, at most {MAX_METADATA_BYTES} are allowed"),
        ));
    }

    Ok(())
}

fn invalid_field(path: impl Into<String>, problem: impl ToString) -> InvalidExport {
    InvalidExport::Field {
        field: path.into(),
        problem: problem.to_string(),
    }
}

/// At most 64 characters of `text`, for messages.
fn shorten(text: &str) -> String {
    let mut short: String = text.chars().take(64).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    short
}

#[cfg(test)]
mod tests;
