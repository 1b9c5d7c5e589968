//! EndpointSlices.

use serde_json::{Value, json};

use super::{object, owned_metadata, put};
use crate::action::Owner;
use crate::content::{SliceContent, SliceEndpoint, SlicePort, SliceRole};
use crate::names::{
    DIRECT, FAILOVER_ENDPOINTS, MANAGED_BY_VALUE, MCS_SERVICE_NAME, MCS_SOURCE_CLUSTER, PROXY_NAME,
    SERVICE_NAME, SLICE_MANAGED_BY, SLICE_MANAGED_BY_VALUE,
};
use crate::observed::{McsVersion, ObjectName};

pub(super) fn body(
    version: McsVersion,
    name: &ObjectName,
    owner: &Owner,
    content: &SliceContent,
) -> Value {
    let metadata = owned_metadata(version, name, owner);
    object(
        "discovery.k8s.io/v1",
        "EndpointSlice",
        labels_and_endpoints(content),
        metadata,
    )
}

fn labels_and_endpoints(content: &SliceContent) -> Value {
    let labels = match &content.role {
        SliceRole::Derived { service } => {
            json!({ SLICE_MANAGED_BY: SLICE_MANAGED_BY_VALUE, SERVICE_NAME: service })
        }
        SliceRole::Direct { service } => {
            json!({ SLICE_MANAGED_BY: SLICE_MANAGED_BY_VALUE, SERVICE_NAME: service, DIRECT: "true" })
        }
        SliceRole::Failover { service } => json!({
            SLICE_MANAGED_BY: SLICE_MANAGED_BY_VALUE,
            SERVICE_NAME: service.name.as_str(),
            FAILOVER_ENDPOINTS: "true",
        }),
        SliceRole::Mcs { service, source } => json!({
            SLICE_MANAGED_BY: SLICE_MANAGED_BY_VALUE,
            MCS_SERVICE_NAME: service.name.as_str(),
            MCS_SOURCE_CLUSTER: source.as_str(),
            PROXY_NAME: MANAGED_BY_VALUE,
        }),
    };

    json!({
        "metadata": { "labels": labels },
        "addressType": content.family.as_str(),
        "ports": content.ports.iter().map(port).collect::<Vec<_>>(),
        "endpoints": content.endpoints.iter().map(endpoint).collect::<Vec<_>>(),
    })
}

fn port(port: &SlicePort) -> Value {
    let name = port
        .name
        .as_ref()
        .map(|name| name.as_str())
        .unwrap_or_default();
    let mut body = json!({ "name": name, "port": port.port, "protocol": port.protocol.as_str() });
    put(&mut body, "appProtocol", port.app_protocol.clone());
    body
}

fn endpoint(endpoint: &SliceEndpoint) -> Value {
    let mut body = json!({
        "addresses": [endpoint.address.to_string()],
        "conditions": { "ready": endpoint.ready },
    });
    put(&mut body, "hostname", endpoint.hostname.clone());

    put(
        &mut body,
        "zone",
        endpoint.zone.as_ref().map(|zone| zone.as_str()),
    );

    if let Some(zone) = &endpoint.zone
        && endpoint.has_zone_hint
    {
        put(
            &mut body,
            "hints",
            Some(json!({ "forZones": [{ "name": zone.as_str() }] })),
        );
    }
    body
}
