//! CPU and memory of the injected containers.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::options::{PodOptions, amount};

/// The name of a resource with its request and its limit.
pub(crate) type Requirement<'a> = (&'static str, &'a str, &'a str);

/// The CPU request of a sidecar. With less, requests can time out on a busy node.
const SIDECAR_CPU: &str = "50m";
/// The CPU request of a gateway. Its Envoy is alone in its pod, so this is all its share of a busy
/// node.
const GATEWAY_CPU: &str = "100m";

/// What a cluster configures for its sidecars.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DefaultResources {
    /// What a sidecar needs. Default: 50m and 48Mi. `cpu` also replaces the default of gateways,
    /// 100m.
    pub requests: Quantities,
    /// What a sidecar gets at most. Default: 2 and 512Mi.
    pub limits: Quantities,
}

/// Amounts of CPU and memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Quantities {
    /// Such as `100m`.
    cpu: Option<Quantity>,
    /// Such as `128Mi`.
    memory: Option<Quantity>,
}

/// A valid quantity. An invalid one would make the API server reject every pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value")]
struct Quantity(String);

impl TryFrom<Value> for Quantity {
    type Error = String;

    /// YAML reads `cpu: 2` as a number.
    fn try_from(value: Value) -> Result<Self, String> {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), String::from);
        match amount(&text) {
            Some(_) => Ok(Self(text)),
            None => Err(format!("{text:?} is not a quantity like 100m or 128Mi")),
        }
    }
}

impl DefaultResources {
    /// The requirements of a sidecar: those of its pod, then these, then the built-in ones.
    pub(crate) fn of_sidecar(&self, options: &PodOptions) -> ResourceRequirements {
        self.resolve(SIDECAR_CPU, options)
    }

    /// The same for a gateway. Of the settings for `sidecars`, only the CPU request applies,
    /// because their limits may be too low.
    pub(crate) fn of_gateway(&self, sidecars: &Self, options: &PodOptions) -> ResourceRequirements {
        let cpu = text(&sidecars.requests.cpu).unwrap_or(GATEWAY_CPU);
        self.resolve(cpu, options)
    }

    fn resolve(&self, cpu_request: &str, options: &PodOptions) -> ResourceRequirements {
        let Self { requests, limits } = self;
        let cpu = replace(("cpu", "0", "2"), Some(cpu_request), None);
        let defaults = [
            replace(cpu, text(&requests.cpu), text(&limits.cpu)),
            replace(
                ("memory", "48Mi", "512Mi"),
                text(&requests.memory),
                text(&limits.memory),
            ),
        ];

        requirements(defaults.map(|default| {
            let request = options.requests.get(default.0);
            let limit = options.limits.get(default.0);
            replace(
                default,
                request.map(String::as_str),
                limit.map(String::as_str),
            )
        }))
    }
}

/// [`DefaultResources`] in the file for `isthmus inject`. Release 0.5 writes the further key
/// `default_cpu` there, and requests only 10m without it.
pub(crate) mod published {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{DefaultResources, Quantities, SIDECAR_CPU};

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Published {
        requests: Quantities,
        limits: Quantities,
        default_cpu: String,
    }

    pub(crate) fn serialize<S: Serializer>(
        resources: &DefaultResources,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let published = Published {
            requests: resources.requests.clone(),
            limits: resources.limits.clone(),
            default_cpu: SIDECAR_CPU.to_owned(),
        };
        published.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<DefaultResources, D::Error> {
        let Published {
            requests, limits, ..
        } = Published::deserialize(deserializer)?;
        Ok(DefaultResources { requests, limits })
    }
}

fn text(quantity: &Option<Quantity>) -> Option<&str> {
    quantity.as_ref().map(|quantity| quantity.0.as_str())
}

/// A default gives way if the request would be larger than the limit, which Kubernetes rejects.
fn replace<'a>(
    default: Requirement<'a>,
    request: Option<&'a str>,
    limit: Option<&'a str>,
) -> Requirement<'a> {
    let (name, default_request, default_limit) = default;
    let exceeds = |request, limit| amount(request) > amount(limit);
    let default_request = limit
        .filter(|limit| exceeds(default_request, limit))
        .unwrap_or(default_request);
    let default_limit = request
        .filter(|request| exceeds(request, default_limit))
        .unwrap_or(default_limit);

    (
        name,
        request.unwrap_or(default_request),
        limit.unwrap_or(default_limit),
    )
}

/// Requests and limits are always set, because the quota of a namespace can require them.
pub(crate) fn requirements(all: [Requirement<'_>; 2]) -> ResourceRequirements {
    let mut requests = BTreeMap::new();
    let mut limits = BTreeMap::new();
    for (name, request, limit) in all {
        requests.insert(name.into(), resource::Quantity(request.into()));
        limits.insert(name.into(), resource::Quantity(limit.into()));
    }

    ResourceRequirements {
        requests: Some(requests),
        limits: Some(limits),
        claims: None,
    }
}
