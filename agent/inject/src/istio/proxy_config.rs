//! Istio's `ProxyConfig`, in an annotation or in `meshConfig.defaultConfig`.

use std::num::NonZeroU8;

use serde::Deserialize;
use serde_json::Value;

use crate::fields::{Fields, parse_yaml};
use crate::options::{Annotations, InvalidAnnotation, invalid};

pub(super) const ANNOTATION: &str = "proxy.istio.io/config";

/// The supported fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyConfig {
    /// The number of Envoy's worker threads.
    pub concurrency: Option<NonZeroU8>,
    /// Only for gateways.
    pub topology: Topology,
    /// The paths of the other fields.
    pub unsupported: Vec<String>,
}

/// How a gateway learns the address of a client behind a load balancer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Topology {
    /// The number of proxies before the gateway that append to `X-Forwarded-For`.
    pub trusted_proxies: Option<u32>,
    /// Whether each connection must begin with a PROXY protocol header.
    pub proxy_protocol: Option<bool>,
}

impl ProxyConfig {
    /// Reads the annotation.
    ///
    /// # Errors
    /// If it is not YAML, or far larger than a real one.
    pub fn from_annotations(annotations: &Annotations) -> Result<Self, InvalidAnnotation> {
        let Some(text) = annotations
            .get(ANNOTATION)
            .filter(|text| !text.trim().is_empty())
        else {
            return Ok(Self::default());
        };

        let config = parse_yaml(text).filter(Value::is_object);
        config.map(Self::from).ok_or_else(|| {
            invalid(
                ANNOTATION,
                text,
                "a YAML map of at most 1,000 values and 64 KiB",
            )
        })
    }
}

impl From<Value> for ProxyConfig {
    fn from(config: Value) -> Self {
        let mut fields = Fields(config);

        // A sidecar always starts before the application and stops after it. A gateway serves until
        // its grace period ends.
        for needless in [
            "/holdApplicationUntilProxyStarts",
            "/terminationDrainDuration",
            "/proxyMetadata/EXIT_ON_ZERO_ACTIVE_CONNECTIONS",
        ] {
            fields.take::<Value>(needless);
        }

        let topology = Topology {
            trusted_proxies: fields.take("/gatewayTopology/numTrustedProxies"),
            proxy_protocol: fields
                .take::<Value>("/gatewayTopology/proxyProtocol")
                .map(|_| true),
        };

        Self {
            concurrency: fields.take("/concurrency"),
            topology,
            unsupported: fields.rest(),
        }
    }
}
