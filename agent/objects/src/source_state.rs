//! The state of a source of objects: what it has read, and what is wrong with it.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Serialize, Serializer};

use crate::{FieldPath, LocalObjects, ObjectKey, Resource};

/// The last valid objects and the current problems.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SourceState {
    /// The objects in use. While a file is invalid, the objects of its last valid version stay.
    pub objects: LocalObjects,
    /// Current problems, by file and line, or by object.
    pub problems: Vec<Problem>,
    /// Whether the source has been read since the start. Until then, empty `objects` mean
    /// "unknown".
    pub loaded: bool,
}

impl SourceState {
    /// Whether the source was read and has no errors. Warnings are allowed.
    pub fn ok(&self) -> bool {
        self.loaded
            && self
                .problems
                .iter()
                .all(|problem| problem.severity == Severity::Warning)
    }
}

/// A problem and its location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// Whether the input is rejected or ignored.
    pub severity: Severity,
    /// The category.
    pub reason: Reason,
    /// File name in the directory, or the directory itself. Empty if the source is an API server.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub file: String,
    /// What it is about, if the source is an API server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<Subject>,
    /// Line in the file, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// Column in characters, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<u64>,
    /// Path of the field: `spec.ports[0].port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<FieldPath>,
    /// What is wrong.
    pub message: String,
}

/// What a problem in an API server is about. As text, `ServiceExport demo/echo` or `Nodes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// One object.
    Object(&'static Resource, ObjectKey),
    /// For example all objects of a kind.
    Other(String),
}

/// How severe a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The input is invalid and its last valid state stays in use, or requests fail because of it.
    Error,
    /// The input is ignored on purpose, or the problem has no effect yet.
    Warning,
}

/// Categories of problems, also used as metric labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The directory or the file cannot be read.
    Unreadable,
    /// More files, or more bytes in one, than are allowed.
    TooLarge,
    /// Not UTF-8.
    NotText,
    /// Invalid YAML or a duplicate key.
    Syntax,
    /// Too deeply nested, too many nodes, or too many expanded anchors.
    TooComplex,
    /// A field has an invalid value.
    Field,
    /// Another document already defines the object.
    Duplicate,
    /// A kind that the source does not need.
    NotRead,
    /// A kind of another service mesh or of the Gateway API that Isthmus does not support.
    NotSupported,
    /// A field has no effect. The rest of its resource applies.
    FieldIgnored,
    /// File notifications do not work; the directory is polled.
    NotWatched,
    /// The API server does not serve the kind; its CRD is missing.
    NotServed,
    /// The agent's role lacks a rule.
    Forbidden,
    /// The API server cannot be reached or fails.
    Unreachable,
    /// The objects are from a snapshot of an earlier run.
    Stale,
    /// A routing resource names a Service that does not exist.
    UnknownService,
    /// A routing resource names a port that the Service does not have.
    UnknownPort,
    /// A routing resource names a subset that no DestinationRule defines.
    UnknownSubset,
    /// A route refers to a backend that is neither a Service nor a ServiceImport.
    UnsupportedBackend,
    /// A VirtualService delegates to one that cannot be used.
    InvalidDelegate,
    /// No endpoint has the labels of a subset.
    EmptySubset,
    /// A rule never applies, because earlier ones match all of its requests.
    HiddenRule,
    /// HTTP routes or policies belong to a port on which no proxy reads HTTP.
    NotHttp,
    /// HTTP policies or a waypoint apply to a port without a declared protocol.
    UndeclaredProtocol,
    /// The weights of a VirtualService do not add up to 100.
    Weights,
    /// An older DestinationRule has the same host, so that this one is ignored.
    SameHost,
    /// A DestinationRule is ignored, because it is for a Service in another namespace.
    OtherNamespace,
    /// A VirtualService names an Istio Gateway that does not exist.
    UnknownGateway,
    /// No server of its Gateways has a host of a VirtualService.
    UnusedHost,
    /// Another server of a Gateway uses the port or the host.
    ServerConflict,
    /// A certificate of a Gateway is missing or invalid.
    InvalidCertificate,
    /// No pod has the labels of a policy.
    SelectsNothing,
    /// A policy names a client that does not exist.
    UnknownClient,
    /// A rule allows only what another policy denies.
    ContradictingRules,
    /// A policy denies an identity, but pods accept clients without one.
    PlainText,
    /// A client sends plaintext, which a PeerAuthentication would deny.
    RefusedClient,
    /// Tokens are checked, but none is required.
    TokenNotRequired,
    /// A security policy needs a root namespace to reach its workloads.
    NotRootNamespace,
    /// No policy applies to a Service, although its namespace has some.
    OpenService,
    /// A `CUSTOM` policy or a Telemetry names a provider that is not configured.
    UnknownProvider,
    /// A `CUSTOM` policy denies without asking its authorizer.
    AuthorizerNotAsked,
    /// An older Telemetry applies to the same workloads, so that this one is ignored.
    SameWorkloads,
    /// An Envoy rejects what the agent generates from the resource.
    RejectedByProxy,
    /// A ServiceEntry or an EndpointSlice names an address that has another owner.
    AddressInUse,
    /// The ServiceEntries, DestinationRules or routes of a namespace are too large together.
    QuotaExceeded,
    /// An Istio Gateway no longer gets pods outside of its namespace.
    GatewayMoved,
    /// A DestinationRule names files that the proxies of other namespaces do not load.
    FileNotAllowed,
    /// A Gateway cannot publish a global host, or has an invalid annotation for it.
    GlobalHostIgnored,
}

impl Problem {
    /// Whether a security policy is not enforced as written.
    pub fn concerns_security(&self) -> bool {
        matches!(&self.object, Some(Subject::Object(kind, _)) if crate::is_security_policy(kind))
            && (self.severity == Severity::Error || self.reason == Reason::NotRootNamespace)
    }

    /// Those of `current` that are not in `last`.
    pub fn added<'a>(
        current: &'a [Self],
        last: &[Self],
    ) -> impl Iterator<Item = &'a Self> + use<'a> {
        let known: BTreeSet<String> = last.iter().map(Self::to_string).collect();
        current
            .iter()
            .filter(move |problem| !known.contains(&problem.to_string()))
    }

    /// A problem in a field of a resource.
    pub fn in_field(
        severity: Severity,
        reason: Reason,
        kind: &'static Resource,
        key: ObjectKey,
        field: FieldPath,
        message: String,
    ) -> Self {
        Self {
            field: Some(field),
            ..Self::of_object(severity, reason, Subject::Object(kind, key), message)
        }
    }

    /// The kind and key of its resource. `None` for a problem of a file or of a whole kind.
    pub fn resource(&self) -> Option<(&'static Resource, &ObjectKey)> {
        match self.object.as_ref()? {
            Subject::Object(kind, key) => Some((kind, key)),
            Subject::Other(_) => None,
        }
    }

    /// A problem of an object or a whole kind in an API server.
    pub fn of_object(
        severity: Severity,
        reason: Reason,
        object: impl Into<Subject>,
        message: impl Into<String>,
    ) -> Self {
        Self {
            severity,
            reason,
            file: String::new(),
            object: Some(object.into()),
            line: None,
            column: None,
            field: None,
            message: message.into(),
        }
    }
}

impl Reason {
    /// Every reason of a problem in a [`SourceState`].
    pub const OF_SOURCES: [Self; 15] = [
        Self::Unreadable,
        Self::TooLarge,
        Self::NotText,
        Self::Syntax,
        Self::TooComplex,
        Self::Field,
        Self::Duplicate,
        Self::NotRead,
        Self::NotSupported,
        Self::FieldIgnored,
        Self::NotWatched,
        Self::NotServed,
        Self::Forbidden,
        Self::Unreachable,
        Self::Stale,
    ];

    /// Every reason of a problem that [`Analyzer`](agent_translate::analysis::Analyzer) find.
    pub const OF_ROUTES: [Self; 32] = [
        Self::NotRootNamespace,
        Self::UnknownService,
        Self::UnknownPort,
        Self::UnknownSubset,
        Self::UnsupportedBackend,
        Self::InvalidDelegate,
        Self::EmptySubset,
        Self::HiddenRule,
        Self::NotHttp,
        Self::UndeclaredProtocol,
        Self::Weights,
        Self::SameHost,
        Self::OtherNamespace,
        Self::UnknownGateway,
        Self::UnusedHost,
        Self::ServerConflict,
        Self::InvalidCertificate,
        Self::SelectsNothing,
        Self::UnknownClient,
        Self::ContradictingRules,
        Self::PlainText,
        Self::TokenNotRequired,
        Self::OpenService,
        Self::UnknownProvider,
        Self::AuthorizerNotAsked,
        Self::SameWorkloads,
        Self::RejectedByProxy,
        Self::AddressInUse,
        Self::QuotaExceeded,
        Self::GatewayMoved,
        Self::FileNotAllowed,
        Self::GlobalHostIgnored,
    ];

    /// The name of the variant, as the reason of Events and conditions: `UnknownService`.
    pub fn camel_case(self) -> String {
        format!("{self:?}")
    }

    /// The value of metric labels and JSON fields.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unreadable => "unreadable",
            Self::TooLarge => "too_large",
            Self::NotText => "not_text",
            Self::Syntax => "syntax",
            Self::TooComplex => "too_complex",
            Self::Field => "field",
            Self::Duplicate => "duplicate",
            Self::NotRead => "not_read",
            Self::NotSupported => "not_supported",
            Self::FieldIgnored => "field_ignored",
            Self::NotWatched => "not_watched",
            Self::NotServed => "not_served",
            Self::Forbidden => "forbidden",
            Self::Unreachable => "unreachable",
            Self::Stale => "stale",
            Self::UnknownService => "unknown_service",
            Self::UnknownPort => "unknown_port",
            Self::UnknownSubset => "unknown_subset",
            Self::UnsupportedBackend => "unsupported_backend",
            Self::InvalidDelegate => "invalid_delegate",
            Self::EmptySubset => "empty_subset",
            Self::HiddenRule => "hidden_rule",
            Self::NotHttp => "not_http",
            Self::UndeclaredProtocol => "undeclared_protocol",
            Self::Weights => "weights",
            Self::SameHost => "same_host",
            Self::OtherNamespace => "other_namespace",
            Self::UnknownGateway => "unknown_gateway",
            Self::UnusedHost => "unused_host",
            Self::ServerConflict => "server_conflict",
            Self::InvalidCertificate => "invalid_certificate",
            Self::SelectsNothing => "selects_nothing",
            Self::UnknownClient => "unknown_client",
            Self::ContradictingRules => "contradicting_rules",
            Self::PlainText => "plain_text",
            Self::RefusedClient => "refused_client",
            Self::TokenNotRequired => "token_not_required",
            Self::OpenService => "open_service",
            Self::UnknownProvider => "unknown_provider",
            Self::AuthorizerNotAsked => "authorizer_not_asked",
            Self::SameWorkloads => "same_workloads",
            Self::RejectedByProxy => "rejected_by_proxy",
            Self::AddressInUse => "address_in_use",
            Self::QuotaExceeded => "quota_exceeded",
            Self::GatewayMoved => "gateway_moved",
            Self::FileNotAllowed => "file_not_allowed",
            Self::GlobalHostIgnored => "global_host_ignored",
            Self::NotRootNamespace => "not_root_namespace",
        }
    }
}

impl From<&str> for Subject {
    fn from(text: &str) -> Self {
        Self::Other(text.to_owned())
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(kind, key) => write!(f, "{} {key}", kind.title()),
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for Problem {
    /// `demo.yaml:12:9: spec.ports[0].port: 0 is not a port number`, or the object in place of file
    /// and line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            Some(object) => write!(f, "{object}")?,
            None => f.write_str(&self.file)?,
        }

        for position in [self.line, self.column].into_iter().flatten() {
            write!(f, ":{position}")?;
        }

        match &self.field {
            Some(field) => write!(f, ": {field}: {}", self.message),
            None => write!(f, ": {}", self.message),
        }
    }
}
