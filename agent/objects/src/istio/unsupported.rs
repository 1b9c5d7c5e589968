//! Kinds of Istio that have no effect. The agent reads them only to report each resource.

use serde::{Deserialize, Serialize};

use super::resource;
use crate::{Document, FieldPath, Finding, Kind, Resource, Verdict, fields};

macro_rules! unsupported {
    ($kind:ident, $resource:expr) => {
        #[doc = concat!("Istio's `", stringify!($kind), "`, which is never valid.")]
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $kind {}

        impl Kind for $kind {
            const RESOURCE: Resource = $resource;

            fn decode(_: &Document<'_>) -> Result<Self, Finding> {
                let kind = Self::RESOURCE.kind;
                let message = format!(
                    "{kind} is not supported, and has no effect. {}",
                    fields::instead_of(kind)
                );
                Err(Finding {
                    field: FieldPath::of(&["kind"]),
                    message,
                    verdict: Verdict::Unsupported,
                })
            }
        }
    };
}

const fn extension(kind: &'static str, plural: &'static str) -> Resource {
    Resource::namespaced("extensions.istio.io", &["v1alpha1"], kind, plural)
}

unsupported!(WasmPlugin, extension("WasmPlugin", "WasmPlugins"));
unsupported!(
    TrafficExtension,
    extension("TrafficExtension", "TrafficExtensions")
);
unsupported!(ProxyConfig, resource("ProxyConfig", "ProxyConfigs"));
