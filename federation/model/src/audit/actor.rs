//! The authors of changes.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::ids::ClusterId;

/// Longest operator name, in bytes.
const MAX_NAME: usize = 128;

/// A user of any role, as the server has seen the call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredOperator", into = "StoredOperator")]
pub struct Operator {
    name: String,
    origin: Origin,
}

/// Where a call comes from. Since [`ROLES_COMMAND_SET`](crate::command::ROLES_COMMAND_SET).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Origin {
    /// The address of the connection.
    pub source: Option<IpAddr>,
    /// The cluster through which the user has logged in.
    pub via: Option<ClusterId>,
}

/// Releases before 0.4 read only the name.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredOperator {
    Name(String),
    WithOrigin {
        name: String,
        source: Option<String>,
        via: Option<ClusterId>,
    },
}

impl Operator {
    /// Takes the name from a verified certificate, truncated to 128 bytes.
    pub fn from_certificate(name: &str) -> Self {
        let name = name
            .get(..name.floor_char_boundary(MAX_NAME))
            .unwrap_or_default();

        Self {
            name: name.to_owned(),
            origin: Origin::default(),
        }
    }

    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Self {
        Self { origin, ..self }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.name
    }

    pub fn origin(&self) -> &Origin {
        &self.origin
    }
}

impl From<Operator> for StoredOperator {
    fn from(Operator { name, origin }: Operator) -> Self {
        if origin == Origin::default() {
            return Self::Name(name);
        }

        Self::WithOrigin {
            name,
            // As text, because an untagged enum cannot read the binary form of an address.
            source: origin.source.map(|address| address.to_string()),
            via: origin.via,
        }
    }
}

impl From<StoredOperator> for Operator {
    fn from(stored: StoredOperator) -> Self {
        match stored {
            StoredOperator::Name(name) => Self {
                name,
                origin: Origin::default(),
            },
            StoredOperator::WithOrigin { name, source, via } => {
                let source = source.and_then(|address| address.parse().ok());
                Self {
                    name,
                    origin: Origin { source, via },
                }
            }
        }
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// The author of a change, from the client certificate of the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// The agent of this cluster, or a client that joined as this cluster.
    Agent(ClusterId),
    Operator(Operator),
    Servers,
    /// The log entry comes from a version that did not record the author.
    NotRecorded,
}

impl Actor {
    /// The name in JSON and on the dashboard.
    pub fn name(&self) -> String {
        match self {
            Self::Agent(cluster) => format!("agent of {cluster}"),
            Self::Operator(name) => format!("operator {name}"),
            Self::Servers => "the servers".to_owned(),
            Self::NotRecorded => "not recorded".to_owned(),
        }
    }
}
