//! Virtual machines in the mesh: what the CLI, the agent, the east-west gateway and the machine
//! agree on. See `docs/internals/ambient.md`.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The SNI that an east-west gateway forwards to the agent.
pub const AGENT_NAME: &str = "agent.machines.isthmus.internal";
/// The SNI of a tunnel to an endpoint. `docs/internals/protocols.md` has its header.
pub const TUNNEL_NAME: &str = "tunnel.machines.isthmus.internal";
/// Precedes the name of a machine where pods are listed too. No pod has such a name.
pub const NAME_PREFIX: &str = "machine:";

/// The label of a WorkloadEntry with the name of its WorkloadGroup.
pub const GROUP_LABEL: &str = "machines.isthmus.dev/group";
/// Its annotation with the hash of the token's secret.
pub const TOKEN_HASH: &str = "machines.isthmus.dev/token-hash";
/// Its annotation with the hash of the key that the machine has generated. It uses up the token.
pub const KEY_HASH: &str = "machines.isthmus.dev/key-hash";
/// Its annotation with the result of the probe: `true` or `false`.
pub const READY: &str = "machines.isthmus.dev/ready";
/// Its annotation that changes while the machine is connected to an agent.
pub const HEARTBEAT: &str = "machines.isthmus.dev/heartbeat";
/// The key of the [`Grant`] in its Secret.
pub const GRANT_KEY: &str = "grant.json";

/// The SHA-256 of a random secret, in hex.
pub fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

/// The name of the Secret with the [`Grant`] of a machine, in its namespace.
pub fn secret_name(machine: &str) -> String {
    format!("isthmus-machine-{machine}")
}

/// What the WorkloadEntry of a machine says beside its endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The UID of the entry.
    pub uid: String,
    /// See [`TOKEN_HASH`].
    pub token_hash: String,
    /// See [`KEY_HASH`].
    pub key_hash: Option<String>,
    /// Whether the machine has ever reported that its connections are redirected.
    pub has_reported: bool,
    /// The ports that are redirected.
    pub ports: BTreeSet<u16>,
}

/// Allows a token to use a service account. It is in a Secret, so that the permission to write
/// WorkloadEntries gives no identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// See [`TOKEN_HASH`].
    pub token_hash: String,
    pub service_account: String,
    /// The end of the time to join, in seconds since 1970.
    pub expires: u64,
}

/// The file that `isthmus machine token` prints.
#[derive(Serialize, Deserialize)]
#[expect(missing_debug_implementations, reason = "it contains a secret")]
pub struct Token {
    /// `namespace/name` of the WorkloadEntry.
    pub machine: String,
    /// Random. The bearer token of the machine is `<machine>/<secret>/<key>`.
    pub secret: String,
    /// `host:port` of the cluster's east-west gateways.
    pub gateways: Vec<String>,
    /// The CA certificates of the cluster, in PEM.
    pub ca: String,
    /// The probe is fixed here, so that a cluster cannot run other commands on the machine later.
    pub probe: Option<Probe>,
}

/// The readiness probe of a WorkloadGroup. Zero selects the default, and all present checks must
/// pass.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[expect(missing_docs, reason = "the fields are those of a probe in Kubernetes")]
pub struct Probe {
    pub initial_delay_seconds: u32,
    pub timeout_seconds: u32,
    pub period_seconds: u32,
    pub success_threshold: u32,
    pub failure_threshold: u32,
    pub http_get: Option<ProbeTarget>,
    pub tcp_socket: Option<ProbeTarget>,
    pub exec: Option<ProbeCommand>,
}

/// Where a probe connects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(missing_docs, reason = "the fields are those of a probe in Kubernetes")]
pub struct ProbeTarget {
    pub host: Option<String>,
    pub port: NonZeroU16,
    pub scheme: Option<String>,
    #[serde(default)]
    pub path: String,
    #[serde(default)]
    pub http_headers: Vec<ProbeHeader>,
}

/// A header of a probe's request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeHeader {
    pub name: String,
    pub value: String,
}

/// What a probe runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeCommand {
    /// The program and its arguments.
    pub command: Vec<String>,
}
