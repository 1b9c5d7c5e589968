//! `TLSRoute`, `TCPRoute` and `UDPRoute`: where connections and datagrams of a Gateway go.

use agent_policy::{Hostname, Targets};
use serde::{Deserialize, Serialize};

use super::backends::StreamBackend;
use super::fields::WithoutEffect;
use super::{Metadata, ParentRef, resource};
use crate::list::List;
use crate::{Document, FieldPath, Finding, Kind, Resource, Verdict};

/// A route for connections or datagrams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRoute {
    /// The Gateways and ListenerSets, as written.
    pub parents: Vec<ParentRef>,
    /// The parents that are ServiceEntries.
    #[serde(default)]
    pub service_entries: Vec<ParentRef>,
    /// The names in the SNI, for a TLSRoute; empty: all.
    pub hostnames: Vec<Hostname>,
    /// Where they go.
    pub to: Targets,
    /// When the route was created, in RFC 3339. Older ones take precedence.
    pub created: String,
}

/// A TLSRoute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsRoute(pub StreamRoute);

/// A TCPRoute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TcpRoute(pub StreamRoute);

/// A UDPRoute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UdpRoute(pub StreamRoute);

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    parent_refs: List<ParentRef, 32>,
    hostnames: List<Hostname, 1_024>,
    rules: List<Rule, 16>,
    #[serde(rename = "useDefaultGateways")]
    _use_default_gateways: WithoutEffect,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Rule {
    #[serde(rename = "name")]
    _name: Option<String>,
    #[serde(default)]
    backend_refs: List<StreamBackend, 16>,
}

/// The Gateways can belong to another controller.
fn decode(document: &Document<'_>) -> Result<StreamRoute, Finding> {
    read(document).map_err(|finding| Finding {
        verdict: Verdict::Unsupported,
        ..finding
    })
}

fn read(document: &Document<'_>) -> Result<StreamRoute, Finding> {
    let Manifest { metadata, spec } = document.parse()?;
    let namespace = document.namespace()?;
    let mut rules = spec.rules.0.into_iter();
    let backends = rules
        .next()
        .map(|rule| rule.backend_refs.0)
        .unwrap_or_default();

    if rules.next().is_some() {
        let message = "has several rules, which match the same connections; keep one";
        return Err(Finding::new(FieldPath::of(&["spec", "rules"]), message));
    }

    Ok(StreamRoute {
        service_entries: spec
            .parent_refs
            .0
            .iter()
            .filter(|parent| parent.is_service_entry())
            .cloned()
            .collect(),
        parents: spec
            .parent_refs
            .0
            .into_iter()
            .filter(ParentRef::is_gateway)
            .collect(),
        hostnames: spec.hostnames.0,
        to: backends
            .into_iter()
            .map(|backend| backend.resolve(&namespace))
            .collect(),
        created: metadata.creation_timestamp.unwrap_or_default(),
    })
}

impl Kind for TlsRoute {
    const RESOURCE: Resource = resource("TLSRoute", "TLSRoutes", &["v1", "v1alpha3", "v1alpha2"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        decode(document).map(Self)
    }
}

impl Kind for TcpRoute {
    const RESOURCE: Resource = resource("TCPRoute", "TCPRoutes", &["v1", "v1alpha2"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        decode(document).map(Self)
    }
}

impl Kind for UdpRoute {
    const RESOURCE: Resource = resource("UDPRoute", "UDPRoutes", &["v1", "v1alpha2"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        decode(document).map(Self)
    }
}
