//! Derived Services.

use std::num::NonZeroU16;
use std::sync::Arc;

use federation_model::export::SessionAffinity;
use federation_model::{ServiceId, ServicePort};
use k8s_openapi::api::core::v1::{Service, ServicePort as KubePort, ServiceSpec};

use super::import::protocol;
use super::meta;
use crate::content::{DerivedContent, DerivedKind};
use crate::names;
use crate::names::{
    DIRECT, MANAGED_BY, MANAGED_BY_VALUE, MCS_SERVICE_NAME, TOPOLOGY_MODE, VIP_CLASS,
};
use crate::observed::{ObjectName, ObservedObject};

/// Parses a Service. It has content only if its name is that of a derived Service.
pub fn derived(object: &Service) -> Option<(ObjectName, Arc<ObservedObject<DerivedContent>>)> {
    let name = meta::object_name(&object.metadata)?;
    let content = content(&name, object);
    Some((
        name,
        meta::observed_object(&object.metadata, (MANAGED_BY, MANAGED_BY_VALUE), content),
    ))
}

fn content(name: &ObjectName, object: &Service) -> Option<DerivedContent> {
    let service = meta::label(&object.metadata, MCS_SERVICE_NAME)?
        .parse()
        .ok()?;
    let import = ServiceId {
        namespace: name.namespace.clone(),
        name: service,
    };

    let spec = object.spec.as_ref()?;
    let has_name = names::derived_name(&import) == *name
        || names::readable_name(&import).as_ref() == Some(name);
    let is_derived = has_name && spec.ip_family_policy.as_deref() == Some("PreferDualStack");
    let kind = kind(spec)?;

    let mut ports: Vec<ServicePort> = spec
        .ports
        .iter()
        .flatten()
        .map(port)
        .collect::<Option<_>>()?;

    ports.sort_by_key(|port| (port.port, port.protocol));

    is_derived.then(|| DerivedContent {
        import,
        kind,
        ports,
        is_direct: meta::label(&object.metadata, DIRECT).is_some(),
        session_affinity: session_affinity(spec),
        prefers_zone: meta::annotation(&object.metadata, TOPOLOGY_MODE) == Some("Auto"),
        selector: spec
            .selector
            .as_ref()
            .is_some_and(|selector| !selector.is_empty()),
    })
}

fn kind(spec: &ServiceSpec) -> Option<DerivedKind> {
    let has_vips = spec.load_balancer_class.as_deref() == Some(VIP_CLASS);
    match spec.type_.as_deref()? {
        "ClusterIP" if spec.cluster_ip.as_deref() == Some("None") => Some(DerivedKind::Headless),
        "ClusterIP" => Some(DerivedKind::ClusterIp),
        "LoadBalancer" if has_vips => Some(DerivedKind::LoadBalancer),
        _ => None,
    }
}

fn session_affinity(spec: &ServiceSpec) -> SessionAffinity {
    let config = spec
        .session_affinity_config
        .as_ref()
        .and_then(|config| config.client_ip.as_ref());

    let seconds = config.and_then(|config| u32::try_from(config.timeout_seconds?).ok());
    match (spec.session_affinity.as_deref(), seconds) {
        (Some("ClientIP"), Some(timeout_seconds)) => SessionAffinity::ClientIp { timeout_seconds },
        _ => SessionAffinity::None,
    }
}

fn port(given: &KubePort) -> Option<ServicePort> {
    Some(ServicePort {
        name: given.name.as_deref().map(str::parse).transpose().ok()?,
        protocol: protocol(given.protocol.as_deref())?,
        app_protocol: given.app_protocol.clone(),
        port: u16::try_from(given.port).ok().and_then(NonZeroU16::new)?,
    })
}
