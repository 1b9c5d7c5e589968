//! `BackendTLSPolicy`: which services expect TLS from a Gateway.

use agent_policy::{Hostname, SubjectName};
use serde::{Deserialize, Serialize};

use super::fields::WithoutEffect;
use super::listener::ObjectRef;
use super::resource;
use crate::list::vec;
use crate::{Document, Finding, Kind, ObjectState, Resource};

/// A BackendTLSPolicy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BackendTlsPolicy {
    /// What its author wants.
    pub spec: BackendTlsSpec,
    /// For its status.
    pub state: ObjectState,
}

/// `BackendTLSPolicySpec`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BackendTlsSpec {
    /// The services.
    #[serde(deserialize_with = "vec::<_, _, 16>")]
    pub target_refs: Vec<PolicyTarget>,
    /// How their certificates are verified.
    pub validation: BackendValidation,
    /// Settings of other implementations.
    #[serde(default, skip_serializing)]
    options: WithoutEffect,
}

/// A service that a policy is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PolicyTarget {
    /// The API group; empty for the core group.
    pub group: String,
    pub kind: String,
    pub name: String,
    /// The name of a port; `None`: all ports.
    pub section_name: Option<String>,
}

/// `BackendTLSPolicyValidation`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BackendValidation {
    /// ConfigMaps with CA certificates.
    #[serde(default, deserialize_with = "vec::<_, _, 8>")]
    pub ca_certificate_refs: Vec<ObjectRef>,
    /// `System`: the CA certificates of the system.
    #[serde(rename = "wellKnownCACertificates")]
    pub well_known_ca_certificates: Option<String>,
    /// The name that is sent, and that the certificate must have.
    pub hostname: Hostname,
    /// Names that replace it in the certificate.
    #[serde(default, deserialize_with = "vec::<_, _, 5>")]
    pub subject_alt_names: Vec<AltName>,
}

/// `SubjectAltName`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", deny_unknown_fields)]
pub enum AltName {
    /// A DNS name.
    Hostname {
        /// The name.
        hostname: String,
    },
    #[serde(rename = "URI")]
    Uri { uri: String },
}

impl From<&AltName> for SubjectName {
    fn from(name: &AltName) -> Self {
        match name {
            AltName::Hostname { hostname } => Self::Dns(hostname.clone()),
            AltName::Uri { uri } => Self::Uri(uri.clone()),
        }
    }
}

impl Kind for BackendTlsPolicy {
    const RESOURCE: Resource = resource(
        "BackendTLSPolicy",
        "BackendTLSPolicies",
        &["v1", "v1alpha3"],
    );

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        Ok(Self {
            spec: document.spec()?,
            state: ObjectState::read(document)?,
        })
    }
}
