//! Newtypes for names and numbers, so that they cannot be confused.
//!
//! Text ids are validated when they are parsed or deserialized. Short ones are stored inline, which
//! makes cloning and map lookups fast. They are serialized as plain strings.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// Longest RFC 1123 label, in bytes.
pub const MAX_LABEL: usize = 63;

/// An error in the text of an id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidId {
    /// The text is empty.
    #[error("{kind} is empty")]
    Empty {
        /// The kind of id.
        kind: &'static str,
    },
    /// The text is too long.
    #[error("{kind} has {len} bytes, more than {max}")]
    TooLong {
        /// The kind of id.
        kind: &'static str,
        /// Its length in bytes.
        len: usize,
        /// The longest allowed length in bytes.
        max: usize,
    },
    /// A character is not allowed.
    #[error("{kind} has the character {found:?} at byte {at}; {allowed} are allowed")]
    Character {
        /// The kind of id.
        kind: &'static str,
        /// The first such character.
        found: char,
        /// Its byte offset.
        at: usize,
        /// A description of the allowed characters.
        allowed: &'static str,
    },
    /// The first or last character is not a letter or digit.
    #[error("{kind} must start and end with a letter or digit")]
    Edge {
        /// The kind of id.
        kind: &'static str,
    },
}

/// Checks an RFC 1123 label: 1 to 63 of `[a-z0-9-]`, starting and ending with a letter or digit.
pub fn check_label(kind: &'static str, text: &str) -> Result<(), InvalidId> {
    check_chars(
        kind,
        text,
        MAX_LABEL,
        "lower-case letters, digits and '-'",
        |c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-',
    )?;

    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    if edge(text.chars().next()) && edge(text.chars().next_back()) {
        Ok(())
    } else {
        Err(InvalidId::Edge { kind })
    }
}

pub(crate) fn check_chars(
    kind: &'static str,
    text: &str,
    max: usize,
    allowed: &'static str,
    accept: impl Fn(char) -> bool,
) -> Result<(), InvalidId> {
    if text.is_empty() {
        return Err(InvalidId::Empty { kind });
    }

    if text.len() > max {
        return Err(InvalidId::TooLong {
            kind,
            len: text.len(),
            max,
        });
    }

    match text.char_indices().find(|(_, c)| !accept(*c)) {
        Some((at, found)) => Err(InvalidId::Character {
            kind,
            found,
            at,
            allowed,
        }),
        None => Ok(()),
    }
}

/// Checks a zone or region: 1 to 63 of `[A-Za-z0-9._-]`, like Kubernetes label values.
fn check_topology(kind: &'static str, text: &str) -> Result<(), InvalidId> {
    check_chars(
        kind,
        text,
        MAX_LABEL,
        "letters, digits, '-', '_' and '.'",
        |c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'),
    )
}

/// Checks a host name: 1 to 254 of `[A-Za-z0-9._-]`, which leaves room for a final dot.
fn check_host(kind: &'static str, text: &str) -> Result<(), InvalidId> {
    check_chars(kind, text, 254, "letters, digits, '-', '_' and '.'", |c| {
        c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
    })
}

/// Checks an instance id: 32 lower-case hex digits.
fn check_instance(kind: &'static str, text: &str) -> Result<(), InvalidId> {
    check_chars(
        kind,
        text,
        32,
        "hex digits",
        |c| matches!(c, '0'..='9' | 'a'..='f'),
    )?;

    if text.len() == 32 {
        Ok(())
    } else {
        Err(InvalidId::Edge { kind })
    }
}

macro_rules! text_id {
    ($(#[$meta:meta])* $name:ident, $kind:literal, $check:path) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "SmolStr", into = "SmolStr")]
        pub struct $name(SmolStr);

        impl $name {
            /// The id as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = InvalidId;
            fn from_str(text: &str) -> Result<Self, InvalidId> {
                $check($kind, text)?;
                Ok(Self(text.into()))
            }
        }

        impl TryFrom<String> for $name {
            type Error = InvalidId;
            fn try_from(text: String) -> Result<Self, InvalidId> {
                text.parse()
            }
        }

        impl TryFrom<SmolStr> for $name {
            type Error = InvalidId;
            fn try_from(text: SmolStr) -> Result<Self, InvalidId> {
                $check($kind, &text)?;
                Ok(Self(text))
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.0.into()
            }
        }

        impl From<$name> for SmolStr {
            fn from(id: $name) -> Self {
                id.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }
    };
}

text_id!(
    /// A cluster id: an RFC 1123 label, because it is used in DNS names and Kubernetes labels.
    ClusterId, "cluster id", check_label
);
text_id!(
    /// A network. Endpoints in the same network can connect without a gateway.
    NetworkId, "network id", check_label
);
text_id!(
    /// The DNS name of east-west gateways, or of their load balancer.
    GatewayHost, "host name", check_host
);
text_id!(
    /// A Kubernetes namespace.
    Namespace, "namespace", check_label
);
text_id!(
    /// The name of a Kubernetes Service.
    ServiceName, "service name", check_label
);

impl ServiceName {
    /// Whether it has the form `pod-HOSTNAME-HASH`, which names the export of a single pod of a
    /// headless service.
    pub fn is_of_pod(&self) -> bool {
        let parts = self.as_str().strip_prefix("pod-");
        let Some((_, hash)) = parts.and_then(|parts| parts.rsplit_once('-')) else {
            return false;
        };
        hash.len() == 12 && hash.bytes().all(|digit| digit.is_ascii_hexdigit())
    }

    /// Whether it names the export that the pods without a hostname share.
    pub fn is_of_unnamed_pods(&self) -> bool {
        self.is_of_pod() && self.as_str().starts_with("pod--")
    }
}

text_id!(
    /// The name of a Service port.
    PortName, "port name", check_label
);
text_id!(
    /// A region (`topology.kubernetes.io/region`).
    Region, "region", check_topology
);
text_id!(
    /// A zone (`topology.kubernetes.io/zone`).
    Zone, "zone", check_topology
);
text_id!(
    /// An installation of an agent: 32 lower-case hex digits. Stays the same over restarts; a
    /// reinstalled agent gets another one.
    InstanceId, "instance id", check_instance
);

/// A service of the clusterset. Services with the same namespace and name are the same service in
/// all clusters (KEP-1645, namespace sameness). Written as `namespace/name`, also when serialized,
/// so that it can be a map key in every format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ServiceId {
    pub namespace: Namespace,
    /// The name in the namespace.
    pub name: ServiceName,
}

impl ServiceId {
    /// The DNS name of the service: `<name>.<namespace>.svc.clusterset.local`.
    pub fn host(&self) -> String {
        format!("{}.{}.svc.clusterset.local", self.name, self.namespace)
    }
}

impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// An error in a text that should be `namespace/name`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidServiceId {
    /// There is no `/`.
    #[error("a service is written as namespace/name, and {0:?} has no '/'")]
    NoSlash(String),
    /// The namespace or the name is invalid.
    #[error(transparent)]
    Part(#[from] InvalidId),
}

impl FromStr for ServiceId {
    type Err = InvalidServiceId;
    fn from_str(text: &str) -> Result<Self, InvalidServiceId> {
        let Some((namespace, name)) = text.split_once('/') else {
            return Err(InvalidServiceId::NoSlash(
                text.chars().take(MAX_LABEL).collect(),
            ));
        };

        Ok(Self {
            namespace: namespace.parse()?,
            name: name.parse()?,
        })
    }
}

impl TryFrom<String> for ServiceId {
    type Error = InvalidServiceId;
    fn try_from(text: String) -> Result<Self, InvalidServiceId> {
        text.parse()
    }
}

impl From<ServiceId> for String {
    fn from(id: ServiceId) -> Self {
        id.to_string()
    }
}

macro_rules! number_id {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(
            Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number_id!(
    /// A Raft log index: the version of the state after that entry. Zero is the empty state.
    Revision
);
number_id!(
    /// Identifies a history of revisions. It increases when servers start empty, from a backup or
    /// from an old copy of their data. Zero in data from before incarnations existed.
    Incarnation
);
number_id!(
    /// Identifies the log entries of one Raft leader. Zero if unknown.
    TimelineId
);
number_id!(
    /// An exporter's version counter of an export. A lower generation never replaces a higher one.
    Generation
);
number_id!(
    /// The number of a publish session of a cluster. Zero for commands from before sessions
    /// existed.
    SessionNumber
);
number_id!(
    /// A random id that distinguishes publish streams which request the same session number.
    /// Retries keep it.
    StreamId
);
number_id!(ServerId);
number_id!(
    /// Milliseconds since the Unix epoch, by the Raft leader's clock unless stated otherwise.
    UnixMillis
);

impl SessionNumber {
    /// The next number.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl UnixMillis {
    /// The time that is `millis` later, or earlier if that is negative.
    #[must_use]
    pub fn shifted(self, millis: i64) -> Self {
        Self(self.0.saturating_add_signed(millis))
    }

    /// Milliseconds by which this time is ahead of `other`; negative if it is behind.
    pub fn offset_from(self, other: Self) -> i64 {
        let distance = i64::try_from(self.0.abs_diff(other.0)).unwrap_or(i64::MAX);
        if self < other { -distance } else { distance }
    }

    /// Converts a reading of the wall clock.
    pub fn of(time: impl Into<time::OffsetDateTime>) -> Self {
        let millis = time.into().unix_timestamp_nanos() / 1_000_000;
        Self(u64::try_from(millis).unwrap_or(0))
    }

    /// Adds `millis`, saturating.
    #[must_use]
    pub fn plus(self, millis: u64) -> Self {
        Self(self.0.saturating_add(millis))
    }

    /// The time to the second, such as `2026-12-22T04:05:06Z` (RFC 3339).
    pub fn to_rfc3339(self) -> String {
        format_unix_seconds(i64::try_from(self.0 / 1_000).unwrap_or(i64::MAX))
    }

    /// Milliseconds from `earlier` to this time; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// Formats seconds since the Unix epoch as in RFC 3339.
pub fn format_unix_seconds(seconds: i64) -> String {
    let time = time::OffsetDateTime::from_unix_timestamp(seconds).ok();
    let text = time.and_then(|time| {
        time.format(&time::format_description::well_known::Rfc3339)
            .ok()
    });
    text.unwrap_or_else(|| seconds.to_string())
}

/// Maximum length of the name of a workload, in bytes, as in Kubernetes.
pub const MAX_WORKLOAD_NAME: usize = 253;

/// Whether the name of a workload can contain the character.
pub fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-".contains(character)
}

#[cfg(test)]
mod tests;
