//! EndpointSlices.

use std::num::NonZeroU16;
use std::sync::Arc;

use federation_model::{IpFamily, ServiceId};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointHints, EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::import::{family, protocol};
use super::meta;
use crate::content::{SliceContent, SliceEndpoint, SlicePort, SliceRole};
use crate::names::{
    DIRECT, FAILOVER_ENDPOINTS, MCS_SERVICE_NAME, MCS_SOURCE_CLUSTER, SERVICE_NAME,
    SLICE_MANAGED_BY, SLICE_MANAGED_BY_VALUE,
};
use crate::observed::{ObjectName, ObservedObject};

/// Parses an EndpointSlice.
pub fn slice(object: &EndpointSlice) -> Option<(ObjectName, Arc<ObservedObject<SliceContent>>)> {
    let name = meta::object_name(&object.metadata)?;
    let content = content(&name, object);
    Some((
        name,
        meta::observed_object(
            &object.metadata,
            (SLICE_MANAGED_BY, SLICE_MANAGED_BY_VALUE),
            content,
        ),
    ))
}

fn content(name: &ObjectName, object: &EndpointSlice) -> Option<SliceContent> {
    let family = family(&object.address_type)?;
    Some(SliceContent {
        role: role(name, &object.metadata)?,
        family,
        ports: object
            .ports
            .iter()
            .flatten()
            .map(port)
            .collect::<Option<_>>()?,
        endpoints: object
            .endpoints
            .iter()
            .flatten()
            .map(|given| endpoint(given, family))
            .collect::<Option<_>>()?,
    })
}

fn role(name: &ObjectName, meta: &ObjectMeta) -> Option<SliceRole> {
    match (
        meta::label(meta, MCS_SERVICE_NAME),
        meta::label(meta, MCS_SOURCE_CLUSTER),
    ) {
        (Some(service), Some(source)) => {
            let service = ServiceId {
                namespace: name.namespace.clone(),
                name: service.parse().ok()?,
            };
            Some(SliceRole::Mcs {
                service,
                source: source.parse().ok()?,
            })
        }
        _ if meta::label(meta, FAILOVER_ENDPOINTS).is_some() => {
            let service = ServiceId {
                namespace: name.namespace.clone(),
                name: meta::label(meta, SERVICE_NAME)?.parse().ok()?,
            };
            Some(SliceRole::Failover { service })
        }
        _ => {
            let service = meta::label(meta, SERVICE_NAME)?.to_owned();
            let is_direct = meta::label(meta, DIRECT).is_some();
            Some(if is_direct {
                SliceRole::Direct { service }
            } else {
                SliceRole::Derived { service }
            })
        }
    }
}

fn port(given: &EndpointPort) -> Option<SlicePort> {
    Some(SlicePort {
        // The API server returns a missing name as an empty one.
        name: match given.name.as_deref() {
            None | Some("") => None,
            Some(name) => Some(name.parse().ok()?),
        },
        protocol: protocol(given.protocol.as_deref())?,
        app_protocol: given.app_protocol.clone(),
        port: u16::try_from(given.port?).ok().and_then(NonZeroU16::new)?,
    })
}

/// `None` if the endpoint has fields that this controller does not write, such as `nodeName`,
/// `targetRef` or a hint for another zone.
fn endpoint(given: &Endpoint, family: IpFamily) -> Option<SliceEndpoint> {
    let [address] = given.addresses.as_slice() else {
        return None;
    };

    let address = address.parse().ok()?;
    let conditions = given.conditions.as_ref();
    let has_other_fields = given.node_name.is_some()
        || given.target_ref.is_some()
        || given
            .hints
            .as_ref()
            .is_some_and(|hints| !is_for_own_zone(hints, given))
        || conditions.is_some_and(|c| c.serving.is_some() || c.terminating.is_some());
    if has_other_fields || IpFamily::of(address) != family {
        return None;
    }

    Some(SliceEndpoint {
        address,
        ready: conditions.and_then(|c| c.ready)?,
        hostname: given.hostname.clone(),
        zone: given.zone.as_deref().map(str::parse).transpose().ok()?,
        has_zone_hint: given.hints.is_some(),
    })
}

fn is_for_own_zone(hints: &EndpointHints, endpoint: &Endpoint) -> bool {
    matches!(hints.for_zones.as_deref(), Some([only]) if Some(&only.name) == endpoint.zone.as_ref())
}
