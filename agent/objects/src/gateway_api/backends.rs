//! Where requests and their copies go.
//!
//! Services of all namespaces are allowed without a ReferenceGrant: in a mesh, a route does not
//! make services reachable that clients could not call themselves (GEP-1294).

use std::num::NonZeroU16;

use agent_policy::{Destination, Domain, HeaderChanges, Share, WeightedDestination};
use federation_model::Namespace;
use serde::Deserialize;

use super::filters::{Filters, HeaderModifier};
use super::parents::{BackendName, backend};

/// Highest weight of a backend.
const MAX_WEIGHT: u32 = 1_000_000;

/// `HTTPBackendRef` or `GRPCBackendRef`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "BackendFields")]
pub(super) struct RouteBackendRef {
    target: BackendObjectReference,
    weight: u32,
    request: HeaderChanges,
    response: HeaderChanges,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BackendFields {
    group: Option<String>,
    kind: Option<String>,
    name: String,
    namespace: Option<Namespace>,
    port: Option<NonZeroU16>,
    weight: Option<u32>,
    #[serde(default)]
    filters: Filters,
}

/// The object that a backend or a mirror refers to.
#[derive(Debug, Deserialize)]
#[serde(try_from = "TargetFields")]
struct BackendObjectReference {
    /// `None`: the kind is not supported. The status reports that.
    name: Option<BackendName>,
    namespace: Option<Namespace>,
    port: Option<NonZeroU16>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TargetFields {
    group: Option<String>,
    kind: Option<String>,
    name: String,
    namespace: Option<Namespace>,
    port: Option<NonZeroU16>,
}

/// `BackendRef`, for connections and datagrams.
#[derive(Debug, Deserialize)]
#[serde(try_from = "StreamBackendFields")]
pub(super) struct StreamBackend {
    target: BackendObjectReference,
    weight: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StreamBackendFields {
    group: Option<String>,
    kind: Option<String>,
    name: String,
    namespace: Option<Namespace>,
    port: Option<NonZeroU16>,
    weight: Option<u32>,
}

/// `HTTPRequestMirrorFilter`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "MirrorFields")]
pub(super) struct Mirror {
    target: BackendObjectReference,
    share: Share,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct MirrorFields {
    backend_ref: BackendObjectReference,
    percent: Option<u32>,
    fraction: Option<Fraction>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fraction {
    numerator: u32,
    denominator: Option<u32>,
}

impl TryFrom<TargetFields> for BackendObjectReference {
    type Error = String;

    fn try_from(fields: TargetFields) -> Result<Self, String> {
        let group = fields.group.unwrap_or_default();
        let kind = fields.kind.as_deref().unwrap_or("Service");
        let name = backend(&group, kind, &fields.name)?;
        if matches!(name, Some(BackendName::Service(Domain::Cluster, _))) && fields.port.is_none() {
            return Err("port is required for a Service".to_owned());
        }

        Ok(Self {
            name,
            namespace: fields.namespace,
            port: fields.port,
        })
    }
}

impl TryFrom<StreamBackendFields> for StreamBackend {
    type Error = String;

    fn try_from(fields: StreamBackendFields) -> Result<Self, String> {
        let StreamBackendFields {
            group,
            kind,
            name,
            namespace,
            port,
            weight,
        } = fields;

        Ok(Self {
            target: TargetFields {
                group,
                kind,
                name,
                namespace,
                port,
            }
            .try_into()?,
            weight: checked(weight)?,
        })
    }
}

impl StreamBackend {
    pub(super) fn resolve(self, own: &Namespace) -> (Option<Destination>, u32) {
        (self.target.resolve(own), self.weight)
    }
}

fn checked(weight: Option<u32>) -> Result<u32, String> {
    match weight.unwrap_or(1) {
        weight if weight > MAX_WEIGHT => Err(format!("weight {weight} is more than {MAX_WEIGHT}")),
        weight => Ok(weight),
    }
}

impl TryFrom<BackendFields> for RouteBackendRef {
    type Error = String;

    fn try_from(fields: BackendFields) -> Result<Self, String> {
        let BackendFields {
            group,
            kind,
            name,
            namespace,
            port,
            weight,
            filters,
        } = fields;

        let target = BackendObjectReference::try_from(TargetFields {
            group,
            kind,
            name,
            namespace,
            port,
        })?;

        let weight = checked(weight)?;

        let Filters {
            request,
            response,
            redirect: None,
            rewrite: None,
            cors: None,
            mirrors,
        } = filters
        else {
            return Err(ONLY_HEADERS.to_owned());
        };

        if !mirrors.is_empty() {
            return Err(ONLY_HEADERS.to_owned());
        }

        let changes =
            |filter: Option<HeaderModifier>| filter.map(|filter| filter.0).unwrap_or_default();
        Ok(Self {
            target,
            weight,
            request: changes(request),
            response: changes(response),
        })
    }
}

const ONLY_HEADERS: &str =
    "supports only filters that change headers; use the filters of the rule for others";

impl TryFrom<MirrorFields> for Mirror {
    type Error = &'static str;

    fn try_from(fields: MirrorFields) -> Result<Self, &'static str> {
        let (part, whole) = match (fields.percent, fields.fraction) {
            (None, None) => (1, 1),
            (Some(percent), None) => (percent, 100),
            (
                None,
                Some(Fraction {
                    numerator,
                    denominator,
                }),
            ) => (numerator, denominator.unwrap_or(100)),
            (Some(_), Some(_)) => return Err("must not have both percent and fraction"),
        };

        let millionths = (u64::from(part) * 1_000_000).checked_div(whole.into());
        match millionths.and_then(|millionths| u32::try_from(millionths).ok()) {
            Some(millionths) if part <= whole => Ok(Self {
                target: fields.backend_ref,
                share: Share { millionths },
            }),
            _ => Err("must mirror between 0 and 100 percent of the requests"),
        }
    }
}

impl BackendObjectReference {
    fn resolve(self, own: &Namespace) -> Option<Destination> {
        let service = self
            .name?
            .in_namespace(self.namespace.unwrap_or_else(|| own.clone()));

        Some(Destination {
            service,
            port: self.port,
            subset: None,
            route_namespace: Some(own.clone()),
        })
    }
}

impl RouteBackendRef {
    pub(super) fn resolve(self, own: &Namespace) -> WeightedDestination {
        let Self {
            target,
            weight,
            request,
            response,
        } = self;

        WeightedDestination {
            to: target.resolve(own),
            weight,
            request,
            response,
            host: None,
        }
    }
}

impl Mirror {
    /// `None` if the kind of the destination is not supported.
    pub(super) fn resolve(self, own: &Namespace) -> Option<agent_policy::Mirror> {
        Some(agent_policy::Mirror {
            to: self.target.resolve(own)?,
            share: self.share,
        })
    }
}
