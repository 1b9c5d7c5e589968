//! Kinds of Istio that have no effect. The agent reads them only to report each resource.

use serde::{Deserialize, Serialize};

use super::resource;
use crate::{Document, FieldPath, Finding, Kind, Resource, Verdict};

macro_rules! unsupported {
    ($kind:ident, $resource:expr, $instead:expr) => {
        #[doc = concat!("Istio's `", stringify!($kind), "`, which is never valid.")]
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $kind {}

        impl Kind for $kind {
            const RESOURCE: Resource = $resource;

            fn decode(_: &Document<'_>) -> Result<Self, Finding> {
                let message =
                    format!("{} is not supported, and has no effect: {}", stringify!($kind), $instead);
                Err(Finding { field: FieldPath::of(&["kind"]), message, verdict: Verdict::Unsupported })
            }
        }
    };
}

pub(super) const INSTEAD_OF_WASM: &str =
    "use a Lua filter in an EnvoyFilter, or an AuthorizationPolicy with the action CUSTOM";

const fn extension(kind: &'static str, plural: &'static str) -> Resource {
    Resource::namespaced("extensions.istio.io", &["v1alpha1"], kind, plural)
}

unsupported!(WasmPlugin, extension("WasmPlugin", "WasmPlugins"), INSTEAD_OF_WASM);
unsupported!(TrafficExtension, extension("TrafficExtension", "TrafficExtensions"), INSTEAD_OF_WASM);
unsupported!(
    ProxyConfig,
    resource("ProxyConfig", "ProxyConfigs"),
    "set concurrency in the pod annotation proxy.istio.io/config"
);
