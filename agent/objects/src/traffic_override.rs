//! `TrafficOverride` of `isthmus.dev/v1alpha1`: a drain, or the end of one, without the federation
//! servers.

use federation_model::traffic_override::TrafficOverride;
use federation_model::{ClusterId, DrainScope, ServiceId, Traffic, UnixMillis, Zone};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize;

use crate::{Document, FieldPath, Finding, GLOBAL_NAMESPACE, Kind, Resource};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Spec {
    cluster: ClusterId,
    service: Option<String>,
    zone: Option<Zone>,
    percent: u8,
    #[serde(default)]
    fence: bool,
    expires: Option<Time>,
}

impl Kind for TrafficOverride {
    const RESOURCE: Resource = Resource {
        kind: "TrafficOverride",
        plural: "TrafficOverrides",
        group: "isthmus.dev",
        versions: &["v1alpha1"],
        namespaced: true,
        without_crd: None,
    };

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        // It moves the traffic of all namespaces.
        if document.namespace()?.as_str() != GLOBAL_NAMESPACE {
            let field = FieldPath::of(&["metadata", "namespace"]);
            return Err(Finding::new(field, format!("must be {GLOBAL_NAMESPACE}")));
        }

        let spec: Spec = document.spec()?;
        if spec.percent > 100 {
            return Err(invalid("percent", "must be 0 to 100"));
        }

        let scope = match (spec.service, spec.zone) {
            (None, None) => DrainScope::Cluster,
            (None, Some(zone)) => DrainScope::Zone(zone),
            (Some(service), None) => {
                let service = service.parse::<ServiceId>();
                DrainScope::Service(service.map_err(|error| invalid("service", error.to_string()))?)
            }
            (Some(_), Some(_)) => return Err(invalid("zone", "set only one of service and zone")),
        };
        let millis = |time: Time| UnixMillis(time.0.as_millisecond().try_into().unwrap_or(0));

        Ok(Self {
            cluster: spec.cluster,
            scope,
            traffic: Traffic::percent(spec.percent),
            is_fence: spec.fence,
            expires: spec.expires.map(millis),
        })
    }
}

fn invalid(field: &'static str, message: impl Into<String>) -> Finding {
    Finding::new(FieldPath::of(&["spec", field]), message)
}
