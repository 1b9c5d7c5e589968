//! `PeerAuthentication` of `security.istio.io`: whether workloads accept connections without mTLS.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::istio::{Selector, security_resource};
use crate::{Document, FieldPath, Finding, Kind, Resource};

/// Whether a workload accepts connections without mTLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum PeerMode {
    /// Only connections without mTLS.
    Disable,
    /// Both.
    Permissive,
    /// Only mTLS.
    Strict,
}

/// A valid PeerAuthentication.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAuthentication {
    /// Labels of the pods that it applies to. Empty: all pods of its scope.
    pub selector: BTreeMap<String, String>,
    /// `None` inherits the mode of the next larger scope.
    pub mode: Option<PeerMode>,
    /// Ports of the pods with another mode.
    pub ports: BTreeMap<u16, Option<PeerMode>>,
    /// When it was created, in RFC 3339. The oldest of several in the same scope applies.
    pub created: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    selector: Option<Selector>,
    mtls: Option<Mtls>,
    port_level_mtls: BTreeMap<String, Mtls>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Mtls {
    #[serde(default)]
    mode: Mode,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Mode {
    #[default]
    Unset,
    Disable,
    Permissive,
    Strict,
}

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
    #[serde(default)]
    spec: Spec,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[serde(default)]
    creation_timestamp: Option<String>,
}

impl From<Mtls> for Option<PeerMode> {
    fn from(mtls: Mtls) -> Self {
        match mtls.mode {
            Mode::Unset => None,
            Mode::Disable => Some(PeerMode::Disable),
            Mode::Permissive => Some(PeerMode::Permissive),
            Mode::Strict => Some(PeerMode::Strict),
        }
    }
}

impl Kind for PeerAuthentication {
    const RESOURCE: Resource = security_resource("PeerAuthentication", "PeerAuthentications");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest { metadata, spec } = document.parse()?;
        let selector = spec.selector.unwrap_or_default().match_labels;
        let field = FieldPath::of(&["spec", "portLevelMtls"]);

        if selector.is_empty() && !spec.port_level_mtls.is_empty() {
            return Err(Finding::new(
                field,
                "requires a selector, because ports belong to workloads",
            ));
        }

        let port = |(port, mtls): (String, Mtls)| match port.parse() {
            Ok(number) if number != 0 => Ok((number, mtls.into())),
            _ => Err(Finding::new(
                field.clone().key(&port),
                "is not a port from 1 to 65535",
            )),
        };

        let ports = spec
            .port_level_mtls
            .into_iter()
            .map(port)
            .collect::<Result<_, _>>()?;

        let created = metadata.creation_timestamp.unwrap_or_default();
        Ok(Self {
            selector,
            mode: spec.mtls.and_then(Into::into),
            ports,
            created,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::{Value, json};

    use super::*;

    fn decode(spec: &Value) -> Result<PeerAuthentication, String> {
        let object = json!({ "metadata": { "namespace": "demo", "name": "a" }, "spec": spec });
        let document = Document::from_value(&object).unwrap();
        crate::decode::<PeerAuthentication>(&document).map_err(|finding| finding.to_string())
    }

    #[test]
    fn modes_of_workloads_and_ports_are_read() {
        let spec = json!({
            "selector": { "matchLabels": { "app": "web" } },
            "mtls": { "mode": "STRICT" },
            "portLevelMtls": { "8080": { "mode": "DISABLE" }, "9090": { "mode": "UNSET" } },
        });

        let policy = decode(&spec).unwrap();
        assert_eq!(policy.mode, Some(PeerMode::Strict));
        assert_eq!(
            policy.ports,
            [(8080, Some(PeerMode::Disable)), (9090, None)].into()
        );

        let inherited = decode(&json!({ "mtls": {} })).unwrap();
        assert_eq!((inherited.mode, inherited.selector.len()), (None, 0));
    }

    #[test]
    fn errors_name_the_field() {
        for (spec, expected) in [
            (
                json!({ "mtls": { "mode": "STRCT" } }),
                "expected one of `UNSET`, `DISABLE`, `PERMISSIVE`, `STRICT`",
            ),
            (json!({ "mtsl": { "mode": "STRICT" } }), "mtsl"),
            (
                json!({ "portLevelMtls": { "80": { "mode": "STRICT" } } }),
                "requires a selector",
            ),
            (
                json!({ "selector": { "matchLabels": { "a": "b" } }, "portLevelMtls": { "http": {} } }),
                "is not a port",
            ),
        ] {
            let error = decode(&spec).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
